"""The machines, the operator's workstation, and the check that follows each step."""

import contextlib
import json
import re
import shutil
import time
import tomllib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import tomlkit

from tests.hosts import images, mirror, power
from tests.hosts.container import DebianContainer
from tests.hosts.host import machines
from tests.support import lab
from tests.support.builds import Build
from tests.support.deployed_site import DeployedSite
from tests.system.guests import live_guest
from tests.system.year import observer
from tests.system.year.model import (
    HOSTS,
    THIRD,
    WITNESS,
    Disturbs,
    Model,
    View,
    exit_code,
    misconfigured,
    restarted,
    unserved,
    volume_of,
)
from tests.system.year.outside import Outside

WITHIN = 120.0
"""Seconds for the cluster to become what the operator wants."""
NOTICED_WITHIN = 10.0
"""Seconds for which `status` may call a cluster healthy whose groups are not served."""
CLEAR = r"holdfast (node|group) clear \w+"
"""A year's failures within minutes rightly lead to quarantines, which a person ends."""
PACKAGES = (
    *("busybox", "curl", "e2fsprogs", "fuse3", "libnbd-bin", "nginx-light", "openssl"),
    *("postgresql", "procps", "python3", "rsync", "xfsprogs"),
    *(name for name in live_guest.PACKAGES if not name.startswith("-")),
)
"""What the operator has installed on each machine. No service of these is enabled."""
_SERVER = f"""set -e
cd "$1"
install {power.AGENT} usr/sbin/
# A number of seconds in /etc/slow-boot delays the remote file systems of the next boot.
cat >etc/systemd/system/slow-nas.service <<'END'
[Unit]
ConditionPathExists=/etc/slow-boot
DefaultDependencies=no
After=network-online.target
Before=remote-fs.target
[Service]
Type=oneshot
ExecStart=sh -c 'read seconds </etc/slow-boot; rm /etc/slow-boot; sleep $$seconds'
END
mkdir -p etc/systemd/system/remote-fs.target.wants
ln -s ../slow-nas.service etc/systemd/system/remote-fs.target.wants
# `prepare_for_database` gives a host the package's own database.
rm -rf etc/postgresql/* var/lib/postgresql/* var/log/postgresql/*
[ $2 != {WITNESS} ] || exit 0
echo $2 >var/www/html/index.html
mkdir -p srv/wiki; echo $2 >srv/wiki/index.html
cat >etc/systemd/system/wiki.service <<END
[Service]
ExecStart=busybox httpd -f -p 8080 -h /srv/wiki
[Install]
WantedBy=multi-user.target
END
sed -i 's/^worker_processes.*/worker_processes 1;/' etc/nginx/nginx.conf
for app in 1 2 3; do for edition in 1 2; do
    mkdir -p srv/app$app/$edition; echo $2 $edition >srv/app$app/$edition/index.html
done; done
"""


class Site(DeployedSite[DebianContainer]):
    within = WITHIN

    def __init__(
        self, folder: Path, made: list[DebianContainer], builds: Mapping[str, Build], model: Model
    ) -> None:
        super().__init__(folder, made, made[0].namespace)
        self.builds = builds
        self.outside = Outside(self.machines)
        self.before = self.model = model
        """What the operator wanted before the step under way, and wants after it."""
        self.view = View({}, {}, {}, {}, {})
        """At the last check."""
        self.applied = ""
        """The cluster file that was applied last."""
        self.findings: list[str] = []
        """Faults of this step after which the cluster can go on. The run fails at its end."""
        self.typed: list[str] = []
        """Commands that notifications named."""
        self.removed: set[str] = set()
        """Names of groups that were once removed."""
        self.lost_disks: set[str] = set()
        self.restored_disks: set[str] = set()
        """Hosts that went back to a snapshot."""
        self.acknowledged_disks: set[str] = set()
        """Places that were in one of these two sets, until the operator acknowledged that."""
        self._allowed = Disturbs()
        self._read = 0
        self.use(model.version)

    def use(self, version: str) -> None:
        """The workstation gets this version's `holdfast` and its package."""
        build = self.builds[version]
        command, package = self.folder / "ssh/holdfast", self.folder / "package"
        for link, target in (command, build.holdfast), (package, build.package):
            link.unlink(missing_ok=True)
            link.symlink_to(target)

    def install_system(self, name: str) -> None:
        """A blank machine with the operator's packages and pages. It is off."""
        machine = self.machines[name]
        if machine.boots:
            self.lost_disks.add(name)
        machine.new_disk(images.minimal(*PACKAGES))
        # Steps edit the operator's files moments before a power cut.
        machine.loses_unsynced_writes = False
        with machine.disk_mounted() as root:
            lab.run("sh", "-c", _SERVER, "sh", str(root), name)
        for build in self.builds.values():
            machine.read_only[build.folder(host=name != WITNESS)] = build.environment

    def boot(self, *names: str) -> None:
        for name in names:
            self.machines[name].switch_on()
        self.booted(*names)

    def booted(self, *names: str) -> None:
        for name in names:
            self.machines[name].booted()

    @property
    def hosts(self) -> list[DebianContainer]:
        return [self.machines[name] for name in HOSTS]

    def owner(self, group: str) -> DebianContainer:
        """Where the group ran at the last check."""
        return self.machines[next(iter(self.view.runs[group]))]

    @property
    def volume(self) -> str:
        """The name of the database's volume."""
        return volume_of(tomllib.loads(self.applied))

    def disturbs(self, **what: Any) -> None:
        """Until the next check these may be restarted: `groups`, `hosts`, `places`."""
        more = {key: getattr(self._allowed, key) | set(names) for key, names in what.items()}
        self._allowed = replace(self._allowed, **more)

    def loses(self, *places: str) -> None:
        """All that runs on these may be restarted."""
        self.disturbs(hosts=places, places=places)

    def apply(self, change: Callable[[Any], object], flags: str = "") -> None:
        """Change the configuration in use, as the manual says."""
        file = tomlkit.parse(self.desk.run("holdfast config show"))
        assert file.unwrap() == tomllib.loads(self.applied), "`config show` is not what was applied"
        change(file)
        self.applied = tomlkit.dumps(file)
        (self.folder / "new.toml").write_text(self.applied)
        self.desk.run(f"holdfast config apply new.toml --yes {flags}")

    def reread(self) -> None:
        """After a command that writes the configuration itself; the check compares the model."""
        self.applied = self.desk.run("holdfast config show")

    def until(self, what: str, done: Callable[[], object]) -> None:
        super().until(what, lambda: done() or self.outside.faults)
        assert not self.outside.faults, self.outside.faults[0]

    def check(self, model: Model | None = None, *, person: str = CLEAR) -> None:
        """Wait until all is as the model says. `person`: the commands that may be needed."""
        model = model or self.model
        began = asked = time.monotonic()
        wrongly_healthy = None
        while True:
            assert not self.outside.faults, self.outside.faults[0]
            view = observer.look(model, self.machines.values(), self.outside, began)
            down = list(unserved(model, view))
            wrong = [*down, *misconfigured(model, view, tomllib.loads(self.applied))]
            now = time.monotonic()
            # Each `status` costs half a second of a processor that the cluster needs.
            if not wrong or now - asked > 3:
                code, status = self.status()
                asked = time.monotonic()
                if not wrong and code == exit_code(model):
                    break
                wrongly_healthy = (wrongly_healthy or now) if wrong and code == 0 else None
                assert now - (wrongly_healthy or now) < NOTICED_WITHIN, f"healthy, but {wrong}"
                wrong.append(f"`status` exits with {code}: {status.get('wrong', status)}")
                self._obey(person, json.dumps(status))
            assert now - began < WITHIN, "\n".join(wrong)
            time.sleep(0.25 if down or view.answers["database"] == "no write" else 0.7)
        assert not self.outside.faults, self.outside.faults[0]
        self.findings += restarted(self.view, view, self._allowed)
        for place in set(model.places) - {model.away}:
            self.findings += observer.crashes(self.machines[place])
        if "database" in model.running:
            assert not (lost := self.outside.lost()), f"acknowledged writes are lost: {lost}"
        self.view, self._allowed = view, Disturbs()

    def status(self) -> tuple[int, dict[str, Any]]:
        *lines, code = self.desk.run("holdfast status --json && echo 0 || echo $?").splitlines()
        said = "\n".join(lines)
        return int(code), json.loads(said) if said.startswith("{") else {"wrong": said}

    def healthy(self) -> bool:
        """Whether `status` says so. A quarantine that it asks to end is ended."""
        code, status = self.status()
        self._obey(CLEAR, json.dumps(status))
        return code == 0

    def _obey(self, expected: str, status: str) -> None:
        """Type a command that a notification named, if `status` still asks for it."""
        for number, one in enumerate(self.outside.notifications[self._read :], self._read):
            command = one.get("command") or one["data"].get("command") or ""
            if re.fullmatch(expected, command) and command in status:
                assert one["severitytext"] == "critical" or re.fullmatch(CLEAR, command), one
                self._read = number + 1
                self.typed.append(command)
                self.desk.run(command)
                return

    def save_journals(self, folder: Path) -> None:
        told = "".join(json.dumps(one) + "\n" for one in self.outside.notifications)
        (folder / "notifications.jsonl").write_text(told)
        for name in self.machines:
            (folder / f"{name}.journal").touch()
            self.keep_journal(name, folder)

    def keep_journal(self, name: str, folder: Path | None = None) -> None:
        """Appends, so that the journal of a disk that a step destroys is kept too."""
        machine, folder = self[name], folder or self.folder
        if not (journal := machine.journal()):
            return
        with (folder / f"{name}.journal").open("a") as file:
            file.write(journal)
        with machine.disk_mounted() as root:
            for log in *root.glob("var/lib/holdfast/**/*.log"), *root.glob("var/log/postgresql/*"):
                shutil.copy(log, folder / f"{name}.{log.parent.name}.{log.name}")


@contextlib.contextmanager
def opened(folder: Path, builds: Mapping[str, Build], model: Model) -> Iterator[Site]:
    """No machine has a disk yet. After a failure the folder has the journals."""
    with contextlib.ExitStack() as stack:
        made = stack.enter_context(machines(folder, *HOSTS, WITNESS, THIRD, kind=DebianContainer))
        stack.enter_context(lab.inside(made[0].namespace))
        stack.enter_context(mirror.proxy(images.minimal(*PACKAGES)))
        site = Site(folder, made, builds, model)
        with site.outside.running(), power.switch(made, site.outside.fenced), site.in_use():
            yield site
