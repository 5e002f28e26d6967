"""A real receiver of SNMP traps: Net-SNMP's snmptrapd, with Holdfast's MIB and no other."""

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from holdfast import channels
from tests.support.nats import free_ports
from tests.support.waiting import until

MIB = Path(channels.__file__).with_name("HOLDFAST-MIB.txt")
PROGRAM = shutil.which("snmptrapd") or shutil.which("snmptrapd", path="/usr/sbin")


@dataclass
class TrapReceiver:
    """`settings` are lines of snmptrapd.conf."""

    folder: Path
    settings: str
    port: int = field(default_factory=lambda: free_ports(1)[0])
    _process: asyncio.subprocess.Process | None = None

    @property
    def log(self) -> str:
        return (self.folder / "log").read_text(errors="replace")

    def traps(self) -> list[str]:
        """A line for each, with tabs between its objects."""
        return [one for one in self.log.split("\n")[:-1] if one.startswith("TRAP ")]

    async def trap(self, number: int) -> str:
        """The nth one, from 1; waits for it."""
        await until(lambda: len(self.traps()) >= number, what=f"trap {number}")
        return self.traps()[number - 1]

    async def start(self) -> None:
        (self.folder / "state/cert_indexes").mkdir(parents=True, exist_ok=True)
        (self.folder / "snmptrapd.conf").write_text(self.settings)
        with (self.folder / "log").open("ab") as log:
            starts = self.log.count("NET-SNMP version")
            self._process = await asyncio.create_subprocess_exec(
                *(str(PROGRAM), "-f", "-X", "-n", "-Lo", "-F", "TRAP %P\t%v\n"),
                *("-C", "-c", self.folder / "snmptrapd.conf", "-M", self.folder, "-m", MIB),
                f"udp:127.0.0.1:{self.port}",
                env={"SNMP_PERSISTENT_DIR": str(self.folder / "state")},
                stdout=log,
                stderr=log,
            )
        await until(lambda: self.log.count("NET-SNMP version") > starts, what="snmptrapd's start")

    async def stop(self) -> None:
        if self._process is not None:
            process, self._process = self._process, None
            if process.returncode is None:
                process.kill()
            await process.wait()


@asynccontextmanager
async def trap_receiver(folder: Path, settings: str) -> AsyncIterator[TrapReceiver]:
    """A running receiver; skips the test without snmptrapd."""
    if PROGRAM is None:
        pytest.skip("needs snmptrapd (Debian: snmptrapd)")
    receiver = TrapReceiver(folder, settings)
    try:
        await receiver.start()
        yield receiver
    finally:
        await receiver.stop()
