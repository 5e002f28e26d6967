"""An operator who writes cluster files and applies them; and what runs meanwhile."""

from pathlib import Path

from holdfast.client.connection import Which
from holdfast.console.commands.config_apply import apply
from holdfast.wire import GroupStatus, StatusReply
from tests.support.cluster import RunningCluster
from tests.support.follower import event


class Operator:
    """One who has the cluster file as it was in the beginning, and writes new ones."""

    def __init__(self, cluster: RunningCluster, folder: Path) -> None:
        self.cluster, self.which = cluster, Which(state=cluster.local.state)
        self.file, self.own = folder / "mine.toml", cluster.local.config.read_text()

    def writes(self, text: str) -> Path:
        self.file.write_text(text)
        return self.file

    async def applies(self, text: str, *, reason: str = "", restart: tuple[str, ...] = ()) -> int:
        return await apply(
            self.writes(text), yes=True, reason=reason, restart=list(restart), which=self.which
        )

    async def api(self, phase: str = "active") -> GroupStatus:
        def there(status: StatusReply) -> bool:
            return any(one.group == "api" and one.phase == phase for one in status.groups)

        status = await self.cluster.status_where(there, f"api is {phase}")
        return next(one for one in status.groups if one.group == "api")

    async def pid(self) -> int:
        """Of the api's process, as its latest start says."""
        epoch = (await self.api()).epoch
        started = event("resource_started", resource="program", epoch=epoch)
        await self.cluster.seen_where(started, what="its start", since="", timeout=20.0)
        last = [seen for seen in self.cluster.follower.seen if started(seen)][-1]
        return int(last.data["instance"].split(":")[0])


async def pid_of_ledger(cluster: RunningCluster) -> int:
    """The process of the group that is not concerned."""
    status = await cluster.status_where(_ledger_runs, "the ledger runs")
    epoch = next(one.epoch for one in status.groups if one.group == "ledger")
    started = event("resource_started", resource="web", epoch=epoch)
    await cluster.seen_where(started, what="the ledger's start", since="", timeout=30.0)
    return int([s for s in cluster.follower.seen if started(s)][-1].data["instance"].split(":")[0])


def _ledger_runs(status: StatusReply) -> bool:
    return any(one.group == "ledger" and one.reported == "active" for one in status.groups)


def runs(pid: int) -> str:
    """The command line of a process; empty: there is none."""
    try:
        raw = Path(f"/proc/{pid}/cmdline").read_bytes()
    except FileNotFoundError, ProcessLookupError:
        return ""
    return raw.replace(b"\0", b" ").decode().strip()
