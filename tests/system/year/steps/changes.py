"""The first days of the cluster, and changes of its configuration."""

from dataclasses import replace
from typing import Any

import tomlkit

from tests.hosts.network import OBSERVER
from tests.support import lab
from tests.support.debian import POSTGRESQL
from tests.system.apps import manual
from tests.system.year import outside
from tests.system.year.model import (
    ADDRESSES,
    APPS,
    FIRST_SIZE,
    GROWTH,
    HOSTS,
    MOVED_SIZE,
    UNITS,
    VOLUME,
    VOTERS,
    App,
    Model,
)
from tests.system.year.site import Site
from tests.system.year.table import each, step, when


def fence_flag(host: str) -> str:
    return f"--fence {host}=fence_year,ip={OBSERVER}"


def _address(group: str) -> dict[str, str]:
    return {"kind": "address", "address": f"{ADDRESSES[group]}/24"}


def _put(file: Any, section: str, name: str, content: dict[str, Any]) -> None:
    file.setdefault(section, tomlkit.table(is_super_table=True))[name] = content


# The first days


@step(0, released=True)
def deploy(site: Site) -> None:
    for name in VOTERS:
        site.install_system(name)
    site.boot(*VOTERS)
    places = "--node alpha=10.9.0.1 --node beta=10.9.0.2 --witness witness=10.9.0.3"
    fences = " ".join(map(fence_flag, HOSTS))
    site.desk.run(f"holdfast init --name web {places} {fences} --operator alpha")
    site.desk.describe(
        f'[notifications.channels.team]\nkind = "webhook"\nurl = "{outside.WEBHOOK}"'
    )
    site.desk.run("holdfast deploy package")
    site.applied = (site.desk.home / "cluster.toml").read_text()


@step(
    1,
    lambda model: each(group=sorted({"nginx", "wiki"} - model.protected)),
    lambda model, group: model.configured(protected=model.protected | {group}),
)
def protect(site: Site, group: str) -> None:
    alpha, unit = site.machines["alpha"], UNITS[group]
    site.machines["beta"].run(f"systemctl enable {unit}")
    started = f"systemctl enable --now {unit} 2>&-; systemctl show -p InvocationID {unit}"
    first = alpha.run(started)
    flags = f"--address {ADDRESSES[group]}/24 --nodes alpha,beta --local-data --yes"
    site.desk.run(f"ssh root@{alpha.address()} holdfast protect {unit} {flags}")
    assert alpha.run(f"systemctl show -p InvocationID {unit}") == first, f"{unit} was restarted"
    site.reread()


@step(0, after=lambda model: model.configured(size=FIRST_SIZE))
def add_database(site: Site) -> None:
    """Write the group by hand, which `move_database` leaves to `protect`."""
    alpha, data = site.machines["alpha"], "/var/lib/postgresql"
    _create_database(site)
    lab.run("mv", f"{alpha.files}{data}/{POSTGRESQL}", f"{site.folder}/data")
    # A new file system is refused on a mount point that has files.
    site.machines["beta"].run(f"mv {data}/{POSTGRESQL} {data}-{POSTGRESQL}.old")
    member = {"path": f"/var/lib/holdfast-volumes/{VOLUME}.raw", "port": 7801}
    files = {"kind": "filesystem", "volume": VOLUME, "mountpoint": data, "type": "xfs"}
    store = {"kind": "volume", "volume": VOLUME}

    def add_volume(file: Any) -> None:
        volume = {"driver": "replicated", "size": f"{FIRST_SIZE}MiB"}
        _put(file, "volumes", VOLUME, {**volume, "members": dict.fromkeys(HOSTS, member)})
        resources = {"address": _address("database"), "store": store, "files": files}
        _put(file, "groups", "database", {"nodes": HOSTS, "resources": resources})

    site.apply(add_volume)

    hosts = [one for one in HOSTS if site.machines[one].does(f"mountpoint {data}")[0] == 0]
    assert len(hosts) == 1, f"`apply` has returned, and {data} is mounted on {hosts}"
    lab.run("cp", "-a", f"{site.folder}/data", f"{site[hosts[0]].files}{data}/{POSTGRESQL}")
    unit = {"postgresql": {"kind": "systemd", "unit": UNITS["database"]}}
    site.apply(
        lambda file: file["groups"]["database"]["resources"].update(unit), "--restart database"
    )


@step(0, after=lambda model: model.configured(size=MOVED_SIZE, moved=True))
def move_database(site: Site) -> None:
    """In place of `add_database`."""
    _create_database(site)
    site.machines["alpha"].run(f"systemctl daemon-reload && systemctl start {UNITS['database']}")
    protect_database(site, "alpha")


def protect_database(site: Site, host: str) -> None:
    """With the command of docs/install.md. The other steps know the group as `database`."""
    address = {"10.0.0.10": ADDRESSES["database"]}
    command = manual.command("install.md", "holdfast protect", address)
    flags = "--group database --yes" + " --nodes alpha,beta" * site.model.third_host
    site.desk.run(f"ssh root@{site.machines[host].address()} {command} {flags}")
    site.reread()


def _create_database(site: Site) -> None:
    alpha = site.machines["alpha"]
    alpha.run(
        f"pg_createcluster {POSTGRESQL} main -o listen_addresses='*' -o max_wal_size=32MB"
        " -o min_wal_size=32MB -- --no-sync --wal-segsize=4"
        " && echo 'host all all 10.9.0.0/24 trust' "
        f">>/etc/postgresql/{POSTGRESQL}/main/pg_hba.conf && echo 'create table writes (n int)' | "
        f"runuser -u postgres -- /usr/lib/postgresql/{POSTGRESQL}/bin/postgres --single "
        f"-D /etc/postgresql/{POSTGRESQL}/main postgres"
    )
    lab.run("cp", "-a", f"{alpha.files}/etc/postgresql", f"{site.folder}/")
    alpha.run("systemctl enable postgresql")
    prepare_for_database(site, "beta")


def prepare_for_database(site: Site, host: str) -> None:
    """A standby has the empty database that its package makes, and alpha's configuration."""
    machine = site.machines[host]
    machine.run(f"pg_createcluster {POSTGRESQL} main -- --no-sync")
    lab.run("cp", "-a", f"{site.folder}/postgresql", f"{machine.files}/etc/")
    machine.run("systemctl enable postgresql")


# Changes of the configuration


def _write_app(site: Site, app: str, flags: str = "") -> None:
    wanted = site.model.apps[app]
    listen, pages = f"{ADDRESSES[app]}:8081", f"/srv/{app}/{wanted.edition}"
    command = ["/bin/busybox", "httpd", "-f", "-p", listen, "-h", pages]
    resources = {"address": _address(app), "server": {"kind": "process", "command": command}}
    nodes = HOSTS[::-1] if app == "app2" else HOSTS
    group = {"nodes": nodes, "max_moves": wanted.max_moves, "resources": resources}
    site.apply(lambda file: _put(file, "groups", app, group), flags)


def _changed(model: Model, app: str, **changes: int) -> Model:
    return model.with_apps({**model.apps, app: replace(model.apps[app], **changes)})


@step(
    4,
    lambda model: each(app=[one for one in APPS if one not in model.apps]),
    lambda model, app: model.with_apps({**model.apps, app: App()}),
    released=True,
)
def add_group(site: Site, app: str) -> None:
    _write_app(site, app)
    if app in site.removed:  # the manual: a name that is used again stays stopped
        site.desk.run(f"holdfast start {app}", code=None)


@step(
    3,
    lambda model: each(app=model.apps),
    lambda model, app: _changed(model, app, max_moves=model.apps[app].max_moves + 1),
)
def change_policy(site: Site, app: str) -> None:
    _write_app(site, app)


@step(
    3,
    lambda model: each(app=[one for one in model.apps if one in model.running]),
    lambda model, app: _changed(model, app, edition=3 - model.apps[app].edition),
)
def change_program(site: Site, app: str) -> None:
    site.disturbs(groups=[app])
    _write_app(site, app, f"--restart {app}")


@step(
    3,
    lambda model: each(app=model.apps if len(model.apps) > 1 else ()),
    lambda model, app: model.with_apps({k: one for k, one in model.apps.items() if k != app}),
)
def remove_group(site: Site, app: str) -> None:
    _stop_for_removal(site, app)
    site.apply(lambda file: file["groups"].pop(app))


def _stop_for_removal(site: Site, app: str) -> None:
    site.disturbs(groups=[app])
    site.removed.add(app)
    if app in site.before.running:
        site.desk.run(f"holdfast stop {app}")


@step(
    4,
    lambda model: when(model.earlier_apps is not None),
    lambda model: model.with_apps(model.earlier_apps),
)
def rollback(site: Site) -> None:
    was, now = site.before.apps, site.model.apps
    for app in was.keys() - now.keys():
        _stop_for_removal(site, app)
    site.desk.run("holdfast config rollback --yes")
    site.reread()
    for app in now.keys() - was.keys():
        site.desk.run(f"holdfast start {app}", code=None)
    for app in was.keys() & now.keys() - site.model.stopped:
        if was[app].edition != now[app].edition:  # a program changes at its next start
            site.disturbs(groups=[app])
            site.desk.run(f"holdfast stop {app}; holdfast start {app}")


@step(
    3,
    lambda model: when("database" in model.running),
    lambda model: model.configured(size=model.size + GROWTH),
)
def grow(site: Site) -> None:
    size = f"{site.model.size}MiB"
    site.apply(lambda file: file["volumes"][site.volume].update(size=size))


@step(2, after=lambda model: model.configured(fence_timeout=model.fence_timeout + 1))
def change_fence_device(site: Site) -> None:
    timeout = site.model.fence_timeout
    site.apply(lambda file: file["nodes"]["alpha"]["fence"][0].update(timeout=timeout))


@step(1, after=lambda model: model.configured(telemetry=not model.telemetry))
def change_telemetry(site: Site) -> None:
    def change(file: Any) -> None:
        if not file.pop("telemetry", None):
            file["telemetry"] = {"endpoint": outside.COLLECTOR}

    site.disturbs(places=site.model.places)
    site.apply(change)


# In no deck: it takes minutes, and `tolerant` slows down every later step.
@step(0, after=lambda model, profile: model.configured(profile=profile))
def change_profile(site: Site, profile: str) -> None:
    site.disturbs(places=site.model.places)
    site.apply(lambda file: file["cluster"].update(profile=profile))
