"""Routine work, as docs/operate.md describes it."""

import json
from dataclasses import replace

import tomlkit

from tests.system.year.model import (
    HOSTS,
    THIRD,
    WITNESS,
)
from tests.system.year.site import WITHIN, Site
from tests.system.year.steps.accidents import lose, reboot
from tests.system.year.steps.administration import DOWNLOAD
from tests.system.year.steps.changes import fence_flag, prepare_for_database
from tests.system.year.steps.evidence import acknowledge_losses, verify_backup
from tests.system.year.table import each, step, when


@step(3, lambda model: each(group=model.running), released=True)
def switchover(site: Site, group: str) -> None:
    site.disturbs(groups=[group])
    was = site.owner(group)
    site.desk.run(f"holdfast switchover {group}")
    site.check()
    assert site.owner(group) is not was, f"{group} has not moved"


@step(
    3,
    lambda model: each(group=() if model.stopped else model.running),
    lambda model, group: replace(model, stopped=model.stopped | {group}),
)
def stop(site: Site, group: str) -> None:
    site.disturbs(groups=[group])
    site.desk.run(f"holdfast stop {group}")


@step(
    4,
    lambda model: each(group=sorted(model.stopped)),
    lambda model, group: replace(model, stopped=model.stopped - {group}),
)
def start(site: Site, group: str) -> None:
    site.desk.run(f"holdfast start {group}")


@step(2, lambda model: each(host=HOSTS, rebooted=(False, True)))
def drain(site: Site, host: str, rebooted: bool) -> None:
    site.disturbs(hosts=[host])
    site.desk.run(f"holdfast node drain {host} --reason 'new power supply'")
    site.check(replace(site.model, drained=host))
    if rebooted:
        reboot(site, host, slow=False)
        site.check(replace(site.model, drained=host))
    site.desk.run(f"holdfast node ready {host}")


@step(2, lambda model: each(scope=("cluster", "network", *model.hosts, *model.running)))
def maintenance(site: Site, scope: str) -> None:
    flag = f"--node {scope}" if scope in site.model.hosts else f"--group {scope}"
    flag = {"cluster": "", "network": "--network"}.get(scope, flag)
    site.desk.run(f"holdfast maintenance on {flag} --for 10m --reason work")
    site.check()
    site.desk.run(f"holdfast maintenance off {flag}")


@step(1)
def health(site: Site) -> None:
    def answered() -> bool:
        nodes = json.loads(site.desk.run("holdfast health --json || true"))["nodes"]
        states = [one["state"] for n in nodes for one in n["layers"] if one["layer"] == "host_os"]
        return len(states) == len(site.model.hosts) and set(states) <= {"ok", "warn"}

    site.until("`holdfast health` shows the system of every host", answered)


@step(1, lambda model: when(not model.away))
def page(site: Site) -> None:
    def served() -> list[dict[str, str]]:
        found = json.loads(site.desk.run("holdfast web --json || true") or "[]")
        return [one for one in found if one["url"]]

    site.until("two places serve the page", lambda: len(served()) == 2)
    for one in served():
        assert "Holdfast" in site.machines[one["place"]].run(f"curl -fsS {one['url']}")


@step(1, lambda model: when(not model.away))
def try_channel(site: Site) -> None:
    def accepted() -> bool:
        return site.desk.run("holdfast notify test team || true").count("accepted the test") == 2

    site.until("both notifiers reach the webhook", accepted)


def _failing(said: str) -> list[tuple[str, list[str]]]:
    """Of `doctor --json`. A slow disk is this machine's."""
    lines = [one for one in json.loads(said)["lines"] if one["result"] == "fail"]
    return [(one["check"], one["places"]) for one in lines if one["check"] != "fsync"]


@step(1, lambda model: when(not model.away))
def doctor(site: Site) -> None:
    """On the witness, which lacks the operator's key."""
    witness, beta = site.machines[WITNESS], site.machines["beta"]

    def finds(*expected: tuple[str, list[str]]) -> bool:
        said = witness.run("holdfast doctor --json || true", within=WITHIN)
        (site.folder / "doctor.json").write_text(said)
        # `status` comes to name a planted mistake too.
        return [found for found in _failing(said) if found[0] != "health" or not expected] == [
            *expected
        ]

    site.until("the doctor finds nothing", finds)
    beta.run("systemctl disable holdfast@recovery 2>&-")
    site.until("the doctor finds the disabled unit", lambda: finds(("boot", ["beta"])))
    assert ("boot", ["beta"]) in _failing(
        site.desk.run("holdfast doctor --host all --json", code=1)
    )
    beta.run("systemctl enable holdfast@recovery 2>&-")

    packed = (
        "cd /run; holdfast report r.tgz || :; tar -xzOf r.tgz --wildcards '*/beta/logs/*'; rm r.tgz"
    )
    assert "recovery@beta" in witness.run(packed, within=3 * WITHIN)


@step(
    0,
    after=lambda model: replace(model, version="present"),
)
def upgrade(site: Site) -> None:
    site.use(site.model.version)
    site.disturbs(places=site.model.places)
    lines = json.loads(site.desk.run("holdfast doctor --json || true"))["lines"]
    assert [one["result"] for one in lines if one["check"] == "places"] == ["pass"], lines
    site.desk.run("holdfast audit verify --no-signed")
    site.desk.run("holdfast upgrade package")
    release = site.builds[site.model.version].release
    for place in site.model.places:
        pids = "systemctl show --value -p MainPID holdfast-bus 'holdfast@*' | grep . | paste -sd,"
        for program in site.machines[place].run(f"ps -ww -o args= -p $({pids})").splitlines():
            assert release in program, f"{place} still runs {program}"
    for host in site.model.hosts:
        assert site.machines[host].locks_memory("holdfast@recovery"), host


@step(1)
def renew(site: Site) -> None:
    site.desk.run("holdfast init --renew; holdfast deploy")
    for place in site.model.places:
        there = site.machines[place].files / "etc/holdfast/secrets/server.pem"
        assert there.read_text() == (site.desk.home / place / "server.pem").read_text(), place


@step(1, lambda model: when(not model.third_host), lambda model: model.configured(third_host=True))
def add_node(site: Site) -> None:
    site.install_system(THIRD)
    site.boot(THIRD)
    site.disturbs(places=site.model.places)
    address = site.machines[THIRD].address()
    site.desk.run(f"holdfast node add {THIRD}={address} package {fence_flag(THIRD)}")
    site.reread()
    site.apply(lambda file: file["groups"]["nginx"]["nodes"].append(THIRD))
    if "nginx" in site.model.running:
        site.check()
        site.disturbs(groups=["nginx"])
        site.desk.run(f"holdfast switchover nginx --to {THIRD}")


@step(1, lambda model: when(model.third_host), lambda model: model.configured(third_host=False))
def remove_node(site: Site) -> None:
    site.disturbs(hosts=[THIRD], places=site.before.places)
    site.desk.run(f"holdfast node drain {THIRD}; holdfast node remove {THIRD}")
    site.reread()
    site.keep_journal(THIRD)
    site.machines[THIRD].discard()


@step(2, released=True)
def backup(site: Site) -> None:
    site.desk.run(
        "rm -rf backup.tar.gz restored; holdfast backup backup.tar.gz; "
        "holdfast restore backup.tar.gz --out restored"
    )
    verify_backup(site, "restored")
    if site.model.version != "released":
        acknowledge_losses(site)
    restored = (site.folder / "restored/cluster.toml").read_text()
    assert tomlkit.parse(restored) == tomlkit.parse(site.applied), "the backup has another file"


@step(
    1,
    lambda model: each(place=("beta", WITNESS) if "database" in model.running else ()),
    planned=False,
)
def restore(site: Site, place: str) -> None:
    """A place loses its disk, and gets its files from the backup."""
    backup(site)
    lose(site, place)
    site.keep_journal(place)
    site.install_system(place)
    site.boot(place)
    machine, release = site.machines[place], site.builds[site.model.version].release
    if place in HOSTS:
        prepare_for_database(site, place)
    machine.put(site.folder / "backup.tar.gz", "/root/backup.tar.gz")
    machine.run(
        f"/opt/holdfast-releases/{release}*/bin/holdfast restore /root/backup.tar.gz "
        f"--place {place} --out /etc/holdfast"
    )
    site.desk.run("holdfast deploy package")
    if place in HOSTS:
        for action in ("remove", "add"):
            site.desk.run(f"holdfast volume members {action} {site.volume} {place}")


@step(1, lambda model: each(host=HOSTS))
def reinstall_package(site: Site, host: str) -> None:
    if host in site.view.runs["nginx"]:  # the package's own scripts restart it
        site.disturbs(groups=["nginx"])
    site.machines[host].run(f"{DOWNLOAD}; dpkg -i nginx.deb", within=WITHIN)


@step(2, lambda model: each(place=model.places))
def restart_network(site: Site, place: str) -> None:
    site.machines[place].run("systemctl restart systemd-networkd && networkctl reconfigure eth0")
