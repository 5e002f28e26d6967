"""The cluster of this folder's tests, and what other programs can ask of it."""

import asyncio
import urllib.error
import urllib.request
from pathlib import Path

import msgspec

from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from tests.support.cluster import GROUP, HOSTS, RunningCluster, eventually
from tests.support.nats import free_ports

TELL = ["sh", "-c", 'echo "$*" >>"$0"']
TELEMETRY = '\n[telemetry]\nendpoint = "{}"\n'


class Told(RunningCluster):
    """A cluster that answers load balancers, runs a command at each change of role, and traces."""

    def __init__(self, folder: Path, collector: str) -> None:
        (self.port,) = free_ports(1)
        self.roles = folder / "roles"
        command = msgspec.json.encode([*TELL, str(self.roles)]).decode()

        def edit(text: str) -> str:
            text = text.replace("[cluster]\n", f"[cluster]\ngroup_port = {self.port}\n")
            return text.replace(
                "[groups.ledger]\n", f"[groups.ledger]\non_role_change = {command}\n"
            )

        super().__init__(folder, edit=edit, extra=TELEMETRY.format(collector))

    async def status_at(self, host: str) -> int:
        """What a load balancer is answered there; 0: nothing."""
        address = self.local.cluster.nodes[host].address
        url = f"http://{address}:{self.port}/groups/{GROUP}"

        def ask() -> int:
            try:
                with urllib.request.urlopen(url, timeout=2) as answer:
                    return int(answer.status)
            except urllib.error.HTTPError as error:
                error.close()
                return error.code
            except OSError:
                return 0

        return await asyncio.to_thread(ask)

    async def active_on(self, host: str, other: int) -> None:
        """Load balancers are sent there, and get the status `other` from the other host."""
        (away,) = {*HOSTS} - {host}

        async def so() -> bool:
            return [await self.status_at(host), await self.status_at(away)] == [200, other]

        await eventually(so, f"load balancers are sent to {host}")

    async def read_as_active_on(self, host: str) -> None:
        """A program that starts now reads that as the last value, which follows the event."""
        reader = await self.local.connect("reader")
        about = f"{subjects.STATE_STREAM}.{subjects.state(f'group/{GROUP}')}"

        async def so() -> bool:
            try:
                raw = (await reader.call(f"$JS.API.DIRECT.GET.{about}", b"", timeout=2.0)).data
            except BusError:  # the stream is choosing a leader
                return False
            told = msgspec.json.decode(raw)["data"] if raw else {}
            return (told.get("state"), told.get("node")) == ("active", host)

        try:
            await eventually(so, f"the last value says that it is active on {host}")
        finally:
            await reader.close()
