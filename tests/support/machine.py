"""A machine with a docker engine of its own: its processes, mounts and network are its own, too.

Killing its first process is a loss of power: everything on it ends at once.
"""

import json
import os
import select
import shlex
import shutil
import signal
import subprocess
import time
from pathlib import Path

from holdfast.local import pidfds
from tests.support.lab import Lab, inside

WITHIN = 60.0
_COVERED = ("etc", "opt", "run", "srv", "usr", "var")
_BOOT = """
set -e
hostname "$1"
ip address flush dev lan secondary # those that it was given before its loss of power
mount --make-rshared /
mount -t tmpfs run /run
mkdir -p "$2/srv" "$2/data" && mount --bind "$2/srv" /srv
for name in etc opt usr var; do
    mkdir -p "$2/changes/$name" "$2/work/$name"
    layers="lowerdir=/$name,upperdir=$2/changes/$name,workdir=$2/work/$name"
    mount -t overlay overlay -o "$layers" "/$name"
done
mkdir -p /var/lib/docker && mount --bind "$2/data" /var/lib/docker
# The image must bring these.
rm -f /usr/bin/nbdfuse /usr/bin/nbdinfo /usr/bin/fusermount3 /usr/bin/rsync /usr/sbin/nbd-client
exec docker-init -- dockerd --host=unix:///run/docker.sock --host="unix://$2/docker.sock" \
    --config-file="$2/daemon.json" --iptables=false --ip-masq=false
"""
# Loop devices are those of the real machine: each is freed as soon as its mount is gone.
_FREE_LOOPS = """
findmnt -rno SOURCE,TARGET | sed -nE 's,^(/dev/loop[0-9]+) /(srv|var)/.*,\\1,p' |
    xargs -r losetup -d
"""


def missing() -> str:
    """Why none can be made here; "" if one can."""
    programs = ("dockerd", "docker-init", "unshare", "docker-compose", "sshd", "ssh")
    absent = [program for program in programs if shutil.which(program) is None]
    return f"needs {', '.join(absent)}" if absent else ""


def _end(unshare: subprocess.Popen[bytes]) -> None:
    """Kill a machine's processes, and keep its mounts until all have ended.

    The last process of a mount namespace unmounts everything as it exits. If it serves FUSE, it
    waits for ever for a write to its own file, and blocks a loop device of the real machine.
    """
    child = subprocess.check_output(["pgrep", "-P", str(unshare.pid)], timeout=WITHIN)
    first = pidfds.of(int(child))
    with open(first, "rb"), open(f"/proc/{unshare.pid}/ns/mnt", "rb"):
        unshare.send_signal(signal.SIGKILL)
        unshare.wait(WITHIN)
        # The first process of a pid namespace ends after all the others.
        assert select.select([first], [], [], WITHIN)[0], "a killed machine still has processes"


class Machine:
    """One place of a lab."""

    def __init__(self, name: str, folder: Path, lab: Lab) -> None:
        self.name, self.folder, self._lab = name, folder, lab
        self._process: subprocess.Popen[bytes] | None = None
        top = folder.resolve().parts[1]
        assert top not in _COVERED, f"a machine has a /{top} of its own: set TMPDIR outside it"
        folder.mkdir()
        # Processor weights must rank a machine's containers, not starve those of another machine.
        (folder / "daemon.json").write_text(json.dumps({"cgroup-parent": f"/docker/{name}"}))

    @property
    def namespace(self) -> str:
        """That of its network."""
        return self._lab.namespace(self.name)

    def start(self) -> None:
        """Switch it on; return when its engine answers."""
        self._lab.plug_in(self.name)
        apart = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--uts", "--ipc"]
        script = ["sh", "-c", _BOOT, "boot", self.name, str(self.folder)]
        with (self.folder / "log").open("ab") as log, inside(self.namespace):
            self._process = subprocess.Popen([*apart, *script], stdout=log, stderr=log)
        deadline = time.monotonic() + WITHIN
        while self._run("docker", "version").returncode:
            assert self._process.poll() is None, self.log()
            assert time.monotonic() < deadline, self.log()
            time.sleep(0.2)

    def kill(self) -> None:
        """Pull its plug. Does nothing if it is off."""
        if self._process is not None:
            self._run(*self._entered(_FREE_LOOPS))
            self._lab.unplug(self.name)  # what is left of it is a network that would answer
            if self._process.poll() is None:
                _end(self._process)
            self._process = None

    def log(self) -> str:
        """The end of what its engine said."""
        return (self.folder / "log").read_text()[-3000:]

    def journal(self) -> str:
        """The end of every container's log."""
        script = "docker ps -a --format '{{.Names}}' | xargs -rtn1 docker logs --tail=25"
        return self._run(*self._entered(script)).stdout if self.on else ""

    def docker(self, *arguments: str) -> str:
        """What a docker command says; fails if it does."""
        return self._said("docker", *arguments)

    @property
    def on(self) -> bool:
        """Whether it has power."""
        return self._process is not None

    def runs(self, name: str) -> bool:
        """Whether a container does that is called so."""
        return name in self.docker("ps", "--format", "{{.Names}}")

    def compose(self, *arguments: str) -> str:
        """The same of Compose, in the project of its place."""
        return self.shell(f"cd /etc/holdfast; docker-compose {shlex.join(arguments)}")

    def shell(self, command: str) -> str:
        """What a shell command says on the machine itself; fails if it does."""
        return self._said(*self._entered(command))

    def _entered(self, command: str) -> tuple[str, ...]:
        assert self._process is not None
        spaces = f"/proc/{self._process.pid}/ns"
        enter = (f"--mount={spaces}/mnt", f"--net={spaces}/net", f"--pid={spaces}/pid_for_children")
        return ("nsenter", *enter, "sh", "-ec", command)

    def load(self, images: Path) -> None:
        """Bring images there, as a registry would."""
        self.docker("load", "--quiet", "--input", str(images))

    def _said(self, *command: str) -> str:
        done = self._run(*command)
        assert done.returncode == 0, f"{' '.join(command)} on {self.name}: {done.stdout}"
        return done.stdout

    def _run(self, *command: str) -> "subprocess.CompletedProcess[str]":
        return subprocess.run(
            command,
            cwd=self.folder,
            env={**os.environ, "DOCKER_HOST": f"unix://{self.folder}/docker.sock"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=300,
            check=False,
        )
