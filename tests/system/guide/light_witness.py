"""Clusters whose witnesses share a machine that admits no login from them, and its owner."""

import json
import re
import shlex
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.hosts import power
from tests.hosts.container import DebianContainer
from tests.hosts.network import OBSERVER, OUT
from tests.support.builds import NEXT, THIS
from tests.support.containers import docker
from tests.support.deployed_site import DeployedSite
from tests.support.documents import ROOT
from tests.support.waiting import wait_for
from tests.system.apps import manual
from tests.system.apps.site import Site

USER, SECRET = "nas", "/root/switch"
_ORDER = re.compile(r"(?:copy (\S+) to [^\n]*)?there:\n    ([^\n]+)\n")
_GROUP = """
[groups.page]
nodes = {nodes}
[groups.page.resources.server]
kind = "process"
command = ["/bin/sleep", "86400"]
"""


def save_images(target: Path) -> None:
    """Build the checkout's image, and one that differs in its version."""
    docker("build", "--quiet", "--tag", f"holdfast:{THIS}", str(ROOT), timeout=900)
    metadata = "/opt/holdfast/lib/*/site-packages/holdfast-*/METADATA"
    (context := target.with_suffix(".d")).mkdir()
    (context / "Dockerfile").write_text(
        f"FROM holdfast:{THIS}\nUSER root\nCOPY agent /usr/sbin/{power.AGENT.name}\n"
        f'ARG NEW\nRUN sed -i "s/^Version: .*/Version: $NEW/" {metadata}\nUSER 10001:10001\n'
    )
    shutil.copy(power.AGENT, context / "agent")
    tags = [f"holdfast-witness-test:{release}" for release in (THIS, NEXT)]
    for tag in tags:
        argument = f"--build-arg=NEW={tag.partition(':')[2]}"
        docker("build", "--quiet", argument, "--tag", tag, str(context), timeout=300)
    docker("save", "--output", str(target), *tags, timeout=300)


def equip(place: DebianContainer) -> None:
    """Give a blank machine what it needs to reach the fence devices."""
    place.put(power.AGENT, f"/usr/sbin/{power.AGENT.name}")
    place.run(f"umask 077; echo ip={OBSERVER} >{SECRET}")


class Owner:
    """The person who has the witnesses' machine, and types there what Holdfast prints."""

    def __init__(self, site: Site) -> None:
        self._site, self.machine = site, site.witness

    def prepare(self, *kinds: str) -> None:
        """Install what docs/witness.md asks for, and on the hosts what docs/packages.md does."""
        site, machine = self._site, self.machine
        with ThreadPoolExecutor() as threads:
            images = site.folder / "images.tar"
            saved = threads.submit(save_images, images) if "container" in kinds else None
            site.on_each(equip, site.places)
            machine.run(f"useradd --create-home --shell /bin/bash {USER}")
            machine.run(f"cp -r .ssh ~{USER}; chown -R {USER} ~{USER}/.ssh")
            site.await_archives()
            if saved:
                machine.install("--no-install-recommends", "docker.io")
                saved.result()
                shutil.move(images, machine.files / "root/images.tar")
                machine.run(f"docker load -i images.tar; rm images.tar; adduser {USER} docker")
                for release in (THIS, NEXT):
                    machine.run(f"docker tag holdfast-witness-test:{release} holdfast:{release}")
            if "user" in kinds:
                self.install(THIS, "archives")

    def close_ssh(self) -> None:
        """Refuse each login at the cluster's address. The test itself uses another."""
        rule = f"Match LocalAddress {self.machine.address()}\nDenyUsers *"
        self.machine.run(f"echo '{rule}' >>/etc/ssh/sshd_config; systemctl reload ssh")

    def install(self, release: str, folder: str) -> None:
        """Install the archive in a folder of the site for the user, with the page's commands."""
        self.receive(*(self._site.folder / folder).iterdir())
        for beginning in ("mkdir ~/holdfast-VERSION", "tar -xzf"):
            self.run(manual.command("witness.md", beginning, {"VERSION": release}))

    def does(self, command: str) -> tuple[int, str]:
        """Log in as the user, and return the exit code and the output of a command."""
        login = f"ssh -T -oBatchMode=yes {USER}@{self.machine.address(OUT)} {shlex.quote(command)}"
        said, _, code = self._site.desk.run(f"{login} && echo :0 || echo :$?").rpartition(":")
        return int(code), said

    def run(self, command: str) -> str:
        code, said = self.does(command)
        assert code == 0, f"{command}: {code}\n{said}"
        return said

    def receive(self, bundle: str | Path) -> None:
        target = f"/home/{USER}/{Path(bundle).name}"
        self.machine.put(Path(bundle), target)
        self.machine.run(f"chown {USER} {target}")

    def follow(self, bundle: str, command: str) -> None:
        if bundle:
            self.receive(bundle)
        self.run(command)
        self.run("rm -f *.tar.gz")

    def processes(self, cluster: str) -> list[str]:
        """Return the ids of the nats-server and the services of a cluster's witness."""
        script = (
            "for p in $(grep -laP 'nats-server\\0-c|-m\\0holdfast\\.(failover_d|notifier)' "
            f"/proc/[0-9]*/cmdline 2>&-); do p=${{p%/*}}; grep -qa 'name = .{cluster}.' "
            "$p/root$(tr '\\0' '\\n' <$p/environ | sed -n s/^HOLDFAST_CONFIG=//p) 2>&- "
            "&& echo ${p#/proc/}; done; :"
        )
        return sorted(self.machine.run(script).split())


def orders(said: str) -> list[tuple[str, str]]:
    """Return the bundle, if any, and the command of each order in a command's output."""
    return _ORDER.findall(said)


def attended(site: DeployedSite, command: str, follow: Callable[[str, str], object]) -> list[str]:
    """Run an operator's command, while `follow` carries out its orders. Return their commands."""
    log, typed = site.folder / "attended", []
    log.write_text("")
    with ThreadPoolExecutor() as threads:
        line = f"COLUMNS=1000 timeout 500 env {command} >{log} 2>&1"
        running = threads.submit(site.desk.run, line, code=None)

        def over() -> bool:
            for bundle, ordered in orders(log.read_text())[len(typed) :]:
                typed.append(ordered)
                follow(bundle, ordered)
            return running.done()

        try:
            wait_for(over, command, 600)
        finally:
            site.desk.run(f"cat {log}")
    assert "done: " in log.read_text(), log.read_text()
    return typed


class Pair:
    """Two hosts with one group, and the operator's commands for them."""

    def __init__(self, site: Site, owner: Owner, name: str, *hosts: DebianContainer) -> None:
        self._site, self._owner, self.name, self.hosts = site, owner, name, hosts
        self.home = site.folder / name

    def holdfast(self, arguments: str, *, code: int | None = 0) -> str:
        prefix = f"COLUMNS=1000 HOLDFAST_HOME={self.home}"
        return self._site.desk.run(f"{prefix} timeout 500 holdfast {arguments}", code=code)

    def init(self, flags: str) -> str:
        for host in self.hosts:
            flags += f" --node {host.name}={host.address()}"
            flags += f" --fence {host.name}=fence_year,secret_file={SECRET}"
        witness = f"--witness witness={self._owner.machine.address()}"
        return self.holdfast(f"init --name {self.name} --profile tolerant {witness} {flags}")

    def add_secret(self) -> str:
        """Do what `init` asks for. Return what it says then."""
        (self.home / "witness" / Path(SECRET).name).write_text(f"ip={OBSERVER}\n")
        return self.holdfast(f"init --out {self.home}")

    def attended(self, arguments: str) -> list[str]:
        """Run a command, while the owner follows its orders. Return the commands that he typed."""
        command = f"HOLDFAST_HOME={self.home} holdfast {arguments}"
        return attended(self._site, command, self._owner.follow)

    def add_group(self) -> None:
        nodes = json.dumps([host.name for host in self.hosts])
        file = self._site.folder / f"{self.name}.toml"
        file.write_text((self.home / "cluster.toml").read_text() + _GROUP.format(nodes=nodes))
        self.holdfast(f"config apply {file} --yes")

    def status(self, wanted=lambda now: not now["wrong"]) -> dict:
        """Return the first status that is as wanted: by default, healthy."""

        def read() -> dict | None:
            said = self.holdfast("status --json", code=None)
            return (
                now
                if said.startswith("{") and "groups" in (now := json.loads(said)) and wanted(now)
                else None
            )

        return self._site.until(f"the status of {self.name}", read, within=180)

    def group(self) -> tuple[str, int]:
        """Return the owner and the epoch of the group, once the cluster is healthy."""
        (group,) = self.status(lambda now: now["groups"] and not now["wrong"])["groups"]
        return group["owner"], group["epoch"]

    def fail_over(self) -> None:
        """The witness leads and fences, and the survivor has no majority without it."""
        lost = self._site[self.group()[0]]
        (other,) = (host for host in self.hosts if host is not lost)
        self.holdfast("lead witness")
        self.group()
        lost.unplug(0)
        self.status(
            lambda now: (
                [(g["owner"], g["phase"]) for g in now["groups"]] == [(other.name, "active")]
            )
        )
        assert lost.name in self._site.switched_off
        assert "/witness/failover_decider" in self.holdfast(
            "events --since all --json | grep fence_started"
        )
        lost.boot()
        lost.plug_in(0)
        assert self.group()[0] == other.name
