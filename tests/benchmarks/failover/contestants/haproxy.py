"""HAProxy runs on both hosts, and Holdfast or keepalived keeps an address with a living one."""

from collections.abc import Sequence
from pathlib import Path

from tests.benchmarks.failover.contestant import HOSTS, NODES, PORT, OnNodes, eventually
from tests.benchmarks.failover.contestants.holdfast import Holdfast
from tests.benchmarks.failover.contestants.keepalived import ADDRESS, Keepalived, forget_address
from tests.benchmarks.failover.packages import installed
from tests.benchmarks.failover.probe import ask_ledger
from tests.benchmarks.failover.results import APPLICATION, HOST
from tests.support.lab import Lab
from tests.support.ledger_file import ledger_file

# It answers as the ledger does, so that the same observer tells its processes apart.
_CONFIG = """\
global
    maxconn 200
    nbthread 1
frontend web
    mode http
    timeout client 10s
    bind :{port}
    http-request return status 200 content-type application/json lf-string '{answer}'
"""
_GROUP = f"""
[groups.haproxy]
nodes = ["alpha", "beta"]
follows.process = "haproxy"
follows.checks = [{{ kind = "http", url = "http://127.0.0.1:{PORT}/" }}]
resources.address = {{ kind = "address", address = "{ADDRESS}/24" }}
"""
_SCRIPT = """\
vrrp_script haproxy {
  script "/usr/bin/pgrep -x haproxy"
}
"""


class WithHaproxy(OnNodes):
    """Gives each host an HAProxy, which is started at its boot and after each kill."""

    faults: Sequence[str] = (HOST, APPLICATION)
    program = "haproxy"

    def configure_haproxy(self, host: str) -> str:
        """Write the host's configuration, and return the line that starts its HAProxy."""
        path = self.nodes[host].folder / "haproxy.cfg"
        answer = f'{{"epoch": "{host}", "pid": %pid}}'
        path.write_text(_CONFIG.format(port=PORT, answer=answer))
        return f"{self.program} -D -f {path} >/dev/null 2>&1\n"

    async def boot(self) -> None:
        """A host that is on has lost only its HAProxy, if anything."""
        for host in HOSTS:
            node = self.nodes[host]
            if not node.on:
                forget_address(self.lab, host)
            elif not node.processes(self.program):
                node.run("sh", "-c", self.configure_haproxy(host))
        await super().boot()


class HoldfastHaproxy(Holdfast, WithHaproxy):
    """The standard profile, with a fence device."""

    def __init__(self, lab: Lab, folder: Path) -> None:
        super().__init__(lab, folder, name="holdfast-haproxy")
        self.urls = {"address": f"http://{ADDRESS}:{PORT}"}
        for host in HOSTS:
            start = self.nodes[host].folder / "start"
            start.write_text(self.configure_haproxy(host) + start.read_text())

    def _cluster_file(self, profile: str, devices: list[str]) -> str:
        places = {node: self._place(node) for node in NODES}
        text = ledger_file("bench", places=places, data=self.data, port=PORT, devices=devices)
        return text.partition("[volumes.ledger]")[0] + _GROUP

    def versions(self) -> dict[str, str]:
        """With that of HAProxy."""
        return super().versions() | installed("haproxy")

    async def start(self) -> None:
        """The standby's instance works, too."""
        await super().start()

        async def ready() -> bool:
            status = await self._status()
            urls = (f"http://{self.lab.address(host)}:{PORT}" for host in HOSTS)
            return status is not None and not status.unbearable and all(map(ask_ledger, urls))

        await eventually(ready, "both instances work")


class KeepalivedHaproxy(Keepalived, WithHaproxy):
    """A script asks for the process, with all of keepalived's defaults."""

    name = "keepalived-haproxy"
    title = "keepalived, defaults, with `vrrp_script`"
    faults: Sequence[str] = (HOST, APPLICATION)

    def __init__(self, lab: Lab, folder: Path) -> None:
        super().__init__(lab, folder)
        for host, node in self.nodes.items():
            config, start = node.folder / "keepalived.conf", node.folder / "start"
            tracked = "  track_script {\n    haproxy\n  }\n  notify_master"
            text = config.read_text().replace("  notify_master", tracked)
            config.write_text(text.replace("vrrp_instance", f"{_SCRIPT}vrrp_instance"))
            _ledger, keepalived = start.read_text().splitlines(keepends=True)
            start.write_text(self.configure_haproxy(host) + keepalived)
