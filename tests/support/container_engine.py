"""A docker engine of a test's own: socket, data, network and images, apart from the machine's."""

import contextlib
import http.client
import io
import json
import os
import shutil
import signal
import socket
import subprocess
import tarfile
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

PROGRAMS = ("sh", "sleep", "cat", "touch", "rm", "test", "env")
IMAGE = "test/shell:1"
WITHIN = 60.0


def possible() -> bool:
    """Whether one can be started here."""
    return os.geteuid() == 0 and shutil.which("dockerd") is not None


class _Connection(http.client.HTTPConnection):
    def __init__(self, path: Path) -> None:
        super().__init__("engine", timeout=WITHIN)
        self._path = str(path)

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(WITHIN)
        self.sock.connect(self._path)


class OwnEngine:
    """dockerd as a process that the test starts, stops and freezes."""

    def __init__(self, folder: Path, *, live_restore: bool = False) -> None:
        self.folder, self._live_restore = folder, live_restore
        self.socket = folder / "docker.sock"
        # containerd's sockets lie deep below it, and their paths have to be short.
        self.run = Path(tempfile.mkdtemp(prefix="engine-"))
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Return when it answers."""
        command = ["dockerd", f"--host=unix://{self.socket}", f"--data-root={self.folder}/data"]
        command += [f"--exec-root={self.run}", f"--pidfile={self.folder}/docker.pid"]
        command += ["--iptables=false", "--ip-masq=false", "--shutdown-timeout=10"]
        command.append("--ip-forward=false")  # in a container, /proc/sys is read-only
        command += ["--config-file", str(self.folder / "daemon.json")]
        (self.folder / "daemon.json").write_text("{}")
        if Path("/run/systemd/container").exists():  # a machine of the lab
            command += ["--bridge=none", "--storage-driver=vfs"]
        if self._live_restore:
            command.append("--live-restore")
        apart = ["unshare", "--net", "sh", "-c", 'ip link set lo up; exec "$@"', "apart"]
        with (self.folder / "dockerd.log").open("ab") as log:
            self.process = subprocess.Popen([*apart, *command], stdout=log, stderr=log)
        self._await_answer()

    def _await_answer(self) -> None:
        assert self.process is not None
        deadline = time.monotonic() + WITHIN
        while True:
            with contextlib.suppress(OSError):
                self.ask("GET", "/_ping")
                return
            assert self.process.poll() is None, self.log()
            assert time.monotonic() < deadline, self.log()
            time.sleep(0.1)

    def end(self, number: signal.Signals = signal.SIGTERM) -> None:
        """End the daemon alone."""
        if self.process is not None:
            self.process.send_signal(signal.SIGCONT)
            beside = int((self.run / "containerd/containerd.pid").read_text())
            self.process.send_signal(number)
            self.process.wait(WITHIN)
            self.process = None
            # It ends a moment later; an engine that is started meanwhile would take it for its own.
            deadline = time.monotonic() + WITHIN
            while Path(f"/proc/{beside}").exists():
                assert time.monotonic() < deadline, "containerd does not end"
                time.sleep(0.02)

    def signal(self, number: signal.Signals) -> None:
        """To the daemon."""
        assert self.process is not None
        self.process.send_signal(number)

    def log(self) -> str:
        """The end of what it said."""
        return (self.folder / "dockerd.log").read_text()[-3000:]

    def ask(self, method: str, path: str, body: object = None, **query: object) -> Any:
        """One request, as anybody with the socket can make it; fails if it is refused."""
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        kind = "application/x-tar" if isinstance(body, bytes) else "application/json"
        connection = _Connection(self.socket)
        with contextlib.closing(connection):
            target = f"{path}?{urlencode(query)}" if query else path
            headers = {"Content-Type": kind}
            connection.request(method, target, content if body is not None else None, headers)
            answer = connection.getresponse()
            said = answer.read()
        assert answer.status < 400, f"{method} {path}: {said.decode()}"
        with contextlib.suppress(ValueError):
            return json.loads(said)
        return said

    def import_image(self, name: str = IMAGE, *changes: str) -> None:
        """An image of this machine's own programs."""
        query = [("fromSrc", "-"), ("repo", name), *(("changes", change) for change in changes)]
        self.ask("POST", f"/images/create?{urlencode(query)}", _shell())

    def make(self, name: str, command: list[str], **more: Any) -> None:
        """`docker create`"""
        self.ask(
            "POST",
            f"/containers/create?name={quote(name)}",
            {"Image": IMAGE, "Cmd": command, **more},
        )

    def act(self, verb: str, name: str) -> None:
        """`docker start`, `docker kill`, …"""
        self.ask("POST", f"/containers/{name}/{verb}")

    def state(self, name: str) -> dict[str, Any]:
        """What it says of a container."""
        state: dict[str, Any] = self.ask("GET", f"/containers/{name}/json")["State"]
        return state

    def runs(self, name: str) -> bool:
        """Whether it does."""
        return bool(self.state(name)["Running"])


class OwnPodman(OwnEngine):
    """podman's service, with storage of its own."""

    def start(self) -> None:
        """Return when it answers."""
        settings = self.folder / "containers.conf"
        # Its default limits are higher than some machines allow.
        limits = '["nofile=1024:1024", "nproc=1024:1024"]'
        settings.write_text(f"[containers]\ndefault_ulimits = {limits}\n")
        command = ["podman", f"--root={self.folder}/data", f"--runroot={self.run}/run"]
        command += [f"--tmpdir={self.run}/tmp", "--storage-driver=vfs", "--events-backend=file"]
        command += ["--cgroup-manager=cgroupfs", "--runtime=runc"]
        command += ["system", "service", "--time=0", f"unix://{self.socket}"]
        with (self.folder / "dockerd.log").open("ab") as log:
            environment = {**os.environ, "CONTAINERS_CONF": str(settings)}
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=environment)
        self._await_answer()

    def end(self, number: signal.Signals = signal.SIGTERM) -> None:
        """End the service alone."""
        if self.process is not None:
            self.process.send_signal(number)
            self.process.wait(WITHIN)
            self.process = None


@contextmanager
def own_engine(
    folder: Path, *, live_restore: bool = False, podman: bool = False
) -> Iterator[OwnEngine]:
    """With the image IMAGE; nothing of it is left afterwards."""
    engine = (OwnPodman if podman else OwnEngine)(folder, live_restore=live_restore)
    engine.start()
    try:
        engine.import_image()
        yield engine
    finally:
        if engine.process is None:
            engine.start()
        engine.signal(signal.SIGCONT)
        for one in engine.ask("GET", "/containers/json", all=1):
            engine.ask("DELETE", f"/containers/{one['Id']}", force=1)
        engine.end()
        # One that was killed before leaves its data mounted on itself.
        subprocess.run(["umount", folder / "data"], capture_output=True, check=False)
        shutil.rmtree(engine.run)


def _shell() -> bytes:
    """A tree with a few programs of this machine and the libraries that they need."""
    files = set[str]()
    for program in PROGRAMS:
        found = shutil.which(program)
        assert found is not None, program
        said = subprocess.run(["ldd", found], capture_output=True, text=True, check=True).stdout
        libraries = [word for word in said.split() if word.startswith("/")]
        files.update([f"/bin/{program}={found}", *(f"{one}={one}" for one in libraries)])
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for pair in sorted(files):
            name, source = pair.split("=")
            archive.add(os.path.realpath(source), name.lstrip("/"))
    return packed.getvalue()
