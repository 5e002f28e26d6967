"""A rehearsal's control group: a slice at the top, so that its weights count against all others."""

import asyncio
import contextlib
import errno
import os
import signal
from pathlib import Path

from holdfast import clock
from holdfast.local import cgroup, mounts, programs
from holdfast.local.cgroup import Cgroup
from holdfast.local.rehearsing import SLICE
from holdfast.recovery.rehearsal.plan import Cannot

WEIGHT = 10
"""For processor and disk, where other slices have 100."""
ASK_WITHIN, EMPTY_WITHIN, LOOK_AGAIN = 20.0, 10.0, 0.02
_MANAGER = "org.freedesktop.systemd1 /org/freedesktop/systemd1 org.freedesktop.systemd1.Manager"


class Slice:
    """Under systemd it is a transient unit, since systemd would reset what it has not set."""

    def __init__(self, id: str) -> None:
        self._stem = SLICE + id.replace("-", "")
        self._unit = f"{self._stem}.slice"
        self._systemd = Path("/run/systemd/system").is_dir()
        self.whole = cgroup.of_systemd(self._unit)
        scope = self.whole.path / f"{self._stem}.scope"
        self.sandbox = Cgroup(scope / "sandbox")
        self.devices = Cgroup(scope / "devices")
        """The programs that serve the views' block devices, which must outlive the mounts."""

    @property
    def launcher(self) -> list[str]:
        """The words before a command that let it make groups in the slice."""
        if not self._systemd:
            return []
        names = f"--slice={self._unit}", f"--unit={self._stem}.scope"
        return ["systemd-run", "--quiet", "--scope", "--collect", *names, "-p", "Delegate=yes"]

    async def make(self, memory: int) -> None:
        """Raises Cannot, OSError."""
        if self._systemd:
            values = {"MemoryMax": memory, "MemorySwapMax": 0}
            await self._ask("StartTransientUnit", "ssa(sv)a(sa(sv))", "fail", values, "0")
        else:
            self.whole.path.mkdir()
        await self.limit(memory)

    async def limit(self, memory: int) -> None:
        """Set the weights, and the memory limit in bytes. Raises Cannot."""
        if self._systemd:
            values = {"MemoryMax": memory, "CPUWeight": WEIGHT, "IOWeight": WEIGHT}
            await self._ask("SetUnitProperties", "sba(sv)", "true", values)
            return
        files = {"memory.max": memory, "memory.swap.max": 0}
        for name, value in (files | {"cpu.weight": WEIGHT, "io.weight": WEIGHT}).items():
            with contextlib.suppress(OSError):  # the controller is not there
                (self.whole.path / name).write_text(str(value))

    def out_of_memory(self) -> bool:
        """Whether the kernel has killed one of its processes."""
        with contextlib.suppress(OSError):
            return "oom_kill 0\n" not in (self.whole.path / "memory.events").read_text()
        return False

    def kill(self, *, devices: bool = False) -> None:
        """Never waits or raises."""
        for group in [self.whole] if devices else self._workloads():
            if not group.kill():  # before Linux 5.14
                _kill_each(group)

    async def emptied(self, within: float, *, devices: bool = False) -> bool:
        """Whether what `kill` ends is gone in that time."""
        deadline = clock.monotonic() + within
        groups = [self.whole] if devices else self._workloads()
        for group in groups:
            await group.emptied(max(0.0, deadline - clock.monotonic()))
        return not any(group.populated() for group in groups)

    async def remove(self) -> None:
        """Raises OSError if the slice stays.

        Container engines make it in each hierarchy of version 1 too, and podman leaves the
        monitors of its health checks there for minutes.
        """
        if self._systemd:
            await programs.run(["systemctl", "stop", self._unit], ASK_WITHIN)
        tops = [one.point for one in mounts.read() if one.type == "cgroup"]
        deadline = clock.monotonic() + EMPTY_WITHIN
        for path in [self.whole.path, *(Path(top, self._unit) for top in tops)]:
            while not _removed(path):
                if clock.monotonic() > deadline:
                    raise OSError(errno.EBUSY, os.strerror(errno.EBUSY), str(path))
                _kill_each(Cgroup(path))
                await asyncio.sleep(LOOK_AGAIN)  # version 1 has no event for an empty group

    def _workloads(self) -> list[Cgroup]:
        others = []
        with contextlib.suppress(OSError):
            others = [one for one in self.whole.path.iterdir() if one.is_dir()]
        return [self.sandbox, *(Cgroup(one) for one in others if one != self.sandbox.path.parent)]

    async def _ask(
        self, method: str, types: str, mode: str, values: dict[str, int], *more: str
    ) -> None:
        words = [word for name, value in values.items() for word in (name, "t", str(value))]
        arguments = [self._unit, mode, str(len(values)), *words, *more]
        ended = await programs.run(
            ["busctl", "call", *_MANAGER.split(), method, types, *arguments], ASK_WITHIN
        )
        if not ended.ok:
            cure = "see `systemctl status dbus`"
            raise Cannot("systemd makes no control group for the sandbox", cure, ended.diagnosis)


def _kill_each(group: Cgroup) -> None:
    with contextlib.suppress(OSError):
        for pid in group.pids():
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)


def _removed(path: Path) -> bool:
    cgroup.remove_empty(path)
    return not path.exists()
