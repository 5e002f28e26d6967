"""`holdfast up`, `down`, `host kill`, `host start`: a cluster on this machine."""

import asyncio
import contextlib
import os
import signal
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter
from rich.markup import escape

from holdfast.client.connection import CLUSTER_FILE, read_local_state, state_folder
from holdfast.client.terminal import Console, report
from holdfast.console.frame.endings import Unchanged, exit_code
from holdfast.console.frame.results import framed
from holdfast.console.sandbox import web_pages
from holdfast.console.sandbox.local_cluster import LocalCluster
from holdfast.local.stopping import unless_stopping

READY_TIMEOUT = 60.0
NICE = -10
"""About ten times an ordinary process's share of a busy processor. Workloads go back to 0."""
State = Annotated[Path | None, Parameter(name=["--state", "-s"])]


@framed
async def up(
    *, config: Annotated[Path, Parameter(name=["--config", "-c"])], state: State = None
) -> int:
    """Run a whole cluster on this machine until Ctrl-C.

    The command exits with 0 once the cluster has stopped, and 2 if the cluster cannot start.

    Parameters
    ----------
    config
        The cluster file. Its addresses must belong to this machine, such as 127.0.10.1.
    state
        The folder for state, secrets and logs. The default is $HOLDFAST_HOME, or else .holdfast.
    """
    console = Console(soft_wrap=True)
    cluster = LocalCluster(
        config,
        state_folder(state),
        on_report=lambda line: console.print(escape(line)),
        waits=True,
        web=True,
    )
    stop = _on_signals()
    if os.getpriority(os.PRIO_PROCESS, 0) == 0:  # else the user has chosen one
        with contextlib.suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, 0, NICE)
    await cluster.start()
    try:
        if await unless_stopping(stop, cluster.ready(READY_TIMEOUT), "getting ready"):
            _greet(console, cluster)
            await stop.wait()
        stopped = not (cluster.state / CLUSTER_FILE).exists()
        console.print("stopped by `holdfast down`" if stopped else "stopping, workloads too")
    finally:
        await cluster.stop()
    return 0


@framed
async def down(*, state: State = None) -> int:
    """Stop the cluster that was started from a state folder, workloads included.

    The command exits with 0 if the cluster is stopped, even if it already was, and 2 after an
    error.

    Parameters
    ----------
    state
        The folder given to `holdfast up`. The default is $HOLDFAST_HOME, or else .holdfast.
    """
    folder = state_folder(state)
    if (folder / "places").is_dir() and not (folder / CLUSTER_FILE).exists():
        raise Unchanged("stopped already")
    local = read_local_state(folder)
    cluster = LocalCluster.of(folder)
    await cluster.started()
    await cluster.stop()
    await cluster.dismiss_launcher(local)
    report("stopped")
    return 0


@framed
async def kill_host(name: str, /, *, state: State = None) -> int:
    """Kill all processes of a host at once, as a loss of power would.

    The command exits with 0 if the host is off, even if it already was, and 2 after an error.

    Parameters
    ----------
    name
        The host or witness.
    state
        The folder given to `holdfast up`. The default is $HOLDFAST_HOME, or else .holdfast.
    """
    place = LocalCluster.of(state_folder(state)).place(name)
    was_on = await place.is_on()
    await place.kill()
    report(f"{name} is off")
    return exit_code(0, changed=was_on)


@framed
async def start_host(name: str, /, *, state: State = None) -> int:
    """Start a host that is off, as if it had booted.

    The command exits with 0 if the host is on, even if it already was, and 2 after an error.

    Parameters
    ----------
    name
        The host or witness.
    state
        The folder given to `holdfast up`. The default is $HOLDFAST_HOME, or else .holdfast.
    """
    place = LocalCluster.of(state_folder(state)).place(name)
    if await place.is_on():
        raise Unchanged(f"{name} is running already")
    await place.start()
    place.close()
    report(f"{name} is on, boot {place.last_boot()['boot_id']}")
    return 0


def _on_signals() -> asyncio.Event:
    stop = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    return stop


def _greet(console: Console, cluster: LocalCluster) -> None:
    for name, place in cluster.cluster.places().items():
        kind = "host" if name in cluster.cluster.nodes else "witness"
        host = f"[{place.address}]" if ":" in place.address else place.address
        where = f"nats://{host}:{place.bus.client_port}"
        console.print(f"{kind} [bold]{name}[/]  bus {where}  logs {cluster.places[name].state}/log")
    if cluster.web_urls:
        console.print(f"web page: {escape(' and '.join(cluster.web_urls.values()))}")
    elif not web_pages.installed():
        console.print(escape(web_pages.NOT_INSTALLED))
    option = "" if state_folder(None) == cluster.state else f" --state {_short(cluster.state)}"
    console.print(
        f"running; Ctrl-C stops it. Elsewhere try: holdfast status{option}, "
        f"holdfast events --follow{option}, holdfast host kill NAME{option}"
    )


def _short(path: Path) -> str:
    relative = os.path.relpath(path)
    return relative if len(relative) < len(str(path)) else str(path)
