"""Brings the present state of the key folder to the places, and has their nats-servers load it.

A command changes files in the key folder and calls `distribute`. Nothing is restarted. A place that
could not be reached is named; repeating the call, or `holdfast deploy`, finishes the work.
"""

import asyncio
import json
import os
import signal
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Literal

from holdfast.bus import subjects
from holdfast.bus.bus import Bus
from holdfast.client.connection import CLUSTER_FILE, Target, Which, connected
from holdfast.client.terminal import report
from holdfast.clock import monotonic
from holdfast.config.examination import monitor_host
from holdfast.config.load import load
from holdfast.config.model import ClusterFile
from holdfast.console.deploy import acceptance
from holdfast.console.deploy.acceptance import Verifying
from holdfast.console.deploy.drivers import driver_for
from holdfast.console.deploy.home import Home, exclusive
from holdfast.console.deploy.key_steps import RELOAD_POLL, certificates_in, reload_bus
from holdfast.console.deploy.light_remote import LightRemote
from holdfast.console.deploy.machine import CLUSTER, Failed
from holdfast.console.deploy.remote import NoAnswer
from holdfast.console.provision import key_list
from holdfast.console.provision.credentials import bus_files
from holdfast.console.provision.encryption import has_tls
from holdfast.console.provision.files import write
from holdfast.console.sandbox.host import configure_bus
from holdfast.console.sandbox.local_cluster import LocalCluster
from holdfast.console.sandbox.supervision import BUS
from holdfast.errors import HoldfastError
from holdfast.keys import outdated, route_tokens
from holdfast.keys.pins import SYSTEM_TOKEN
from holdfast.wire.inspections import ClockReply, ClockRequest

Setup = Literal["deployed", "local", "compose", "manual"]
"""By `holdfast deploy`, under systemd or in containers; by `holdfast up`; by the project's
compose.yaml; or by the operator."""
BUS_FOLDERS = "HOLDFAST_BUS_FOLDERS"
"""In compose.yaml: where the folders of all nats-servers are mounted."""
ANSWER_WITHIN = 30.0
ASK_OVER_SSH, ASK_OVER_BUS = 15.0, 5.0


@dataclass(frozen=True)
class KeyFolder:
    """The key folder of `holdfast init` or `holdfast up`, and its cluster."""

    path: Path
    cluster: ClusterFile
    setup: Setup

    @property
    def target(self) -> Target:
        """For connecting to the cluster."""
        return Target(cluster=self.cluster, secrets=self.path)

    @property
    def tls(self) -> bool:
        """Whether the bus speaks TLS."""
        return has_tls(self.path)

    def places(self) -> list[str]:
        """Those that are not shut out. Raises HoldfastError."""
        return Home(self.path).admitted(self.cluster)


@dataclass
class Outcome:
    """Of a distribution."""

    done: list[str] = field(default_factory=list)
    """Places that have the keys: their nats-server has loaded them, or will when it starts."""
    behind: dict[str, HoldfastError] = field(default_factory=dict)
    """The other places, each with the cause and its cure."""

    def report(self) -> int:
        """Name the places that are behind. Returns the exit code: 1 if there are any."""
        for place, error in self.behind.items():
            report(f"{place} still has the old keys: {error.problem}", style="yellow")
            report(f"cure: {error.cure}")
        return 1 if self.behind else 0


def find(which: Which) -> KeyFolder:
    """The key folder that a command's options mean. Raises HoldfastError."""
    target = which.find()
    path = target.secrets.absolute()
    if not (path / route_tokens.FILE).exists() or (path / "failover_decider.nk").exists():
        cure = "run this with the whole folder of `holdfast init`: give it with --state"
        raise HoldfastError("is not the cluster's key folder", place=str(path), cure=cure)
    if path.name == "secrets" and (path.parent / CLUSTER_FILE).exists():
        return KeyFolder(path, target.cluster, "local")
    if os.environ.get(BUS_FOLDERS):
        return KeyFolder(path, target.cluster, "compose")
    if (path / CLUSTER).exists():
        return KeyFolder(path, load(path / CLUSTER), "deployed")
    return KeyFolder(path, target.cluster, "manual")


@contextmanager
def opened(which: Which) -> Iterator[KeyFolder]:
    """That folder, for this command alone. Raises HoldfastError."""
    folder = find(which)
    outdated.refuse(folder.path)
    with exclusive(folder.path):
        yield folder


async def try_new_certificates(folder: KeyFolder, *also: str) -> None:
    """Refuses unless the places accept what the authority would issue now. Raises HoldfastError.

    `also`: a place that is shut out. A place that is away is asked when the keys get to it.
    """
    if folder.tls:
        acceptance.require_before_issuing(folder.path, await verifying(folder, *also))


async def verifying(folder: KeyFolder, *also: str) -> dict[str, Verifying]:
    """What each place that answers verifies certificates by. Raises HoldfastError.

    A place that only answers on the bus is taken to have the files of its folder here.
    """
    found = await _ask_over_ssh(folder, [*folder.places(), *also])

    async def ask(bus: Bus, place: str) -> None:
        with suppress(HoldfastError):
            request, subject = ClockRequest(place=place), subjects.admin("inspect")
            reply = await bus.request(subject, request, ClockReply, timeout=ASK_OVER_BUS)
            found[place] = Verifying(reply.now - time.time(), certificates_in(folder.path / place))

    if others := [one for one in folder.places() if one not in found]:
        with suppress(HoldfastError):
            async with connected(folder.target) as bus:
                await asyncio.gather(*(ask(bus, one) for one in others))
    return dict(sorted(found.items()))


async def _ask_over_ssh(folder: KeyFolder, places: list[str]) -> dict[str, Verifying]:
    home, found = Home(folder.path), {}

    async def ask(place: str) -> None:
        with suppress(HoldfastError, TimeoutError):
            remote = home.remote(home.text(), place)
            if not isinstance(remote, LightRemote):
                await asyncio.wait_for(remote.survey(), ASK_OVER_SSH)
                await remote.python()  # unpacking a release takes longer than a question
            found[place] = await asyncio.wait_for(acceptance.ask(remote), ASK_OVER_SSH)

    if folder.setup == "deployed" and folder.tls:
        await asyncio.gather(*map(ask, places))
    return found


async def distribute(folder: KeyFolder, places: Iterable[str] | None = None) -> Outcome:
    """Bring lists, seeds and certificates to these places, or to all, side by side.

    Places that are shut out get nothing. A place refuses a folder that is older than its own list.
    Raises HoldfastError only for a fault of the folder, such as a certificate that a place refuses.
    """
    key_list.record(folder.path)
    admitted = folder.places()
    wanted = admitted if places is None else [one for one in places if one in admitted]
    if folder.setup == "deployed":
        acceptance.require_before_use(folder.path, await _ask_over_ssh(folder, admitted))
        Home(folder.path).write_bundles(Home(folder.path).text())
    outcome, bring = Outcome(), _WAYS[folder.setup]

    async def one(place: str) -> None:
        try:
            await bring(folder, place)
            outcome.done.append(place)
        except HoldfastError as error:
            outcome.behind[place] = error

    await asyncio.gather(*map(one, wanted))
    return outcome


async def _over_ssh(folder: KeyFolder, place: str) -> None:
    home = Home(folder.path)
    text, steps = home.text(), driver_for(home).steps
    try:
        await home.remote(text, place).run(steps.install_keys, home.bundle(text, place))
    except NoAnswer as error:
        error.cure = (
            f"when it is up, run `holdfast deploy`. Without ssh, copy {folder.path / place}.tar.gz "
            "there and run `holdfast join` with it"
        )
        raise


async def _on_this_machine(folder: KeyFolder, place: str) -> None:
    """The places of `holdfast up` read their folders in the key folder itself."""
    local = LocalCluster.of(folder.path.parent).place(place)
    bus = local.services().get(BUS) if await local.is_on() else None
    if bus is None:
        return  # it writes its configuration when it starts
    configure_bus(folder.cluster, place, local.state, folder.path / place)
    if bus.pid:
        described = folder.cluster.places()[place]
        monitor = f"{monitor_host(described.address)}:{described.bus.monitor_port}"
        hang_up = partial(os.kill, bus.pid, signal.SIGHUP)
        log = f"tail {local.state / 'log/nats-server.log'}"
        try:
            await asyncio.to_thread(reload_bus, monitor, hang_up, log)
        except ProcessLookupError:
            pass  # its successor reads the new files
        except Failed as error:
            raise error.at(place) from error


async def _in_compose(folder: KeyFolder, place: str) -> None:
    """No container may signal another. So the health check of each nats-server looks for the file
    `reload`, sends the signal, and leaves the server's report in `loaded`."""
    bus = Path(os.environ[BUS_FOLDERS], place)
    store = str(bus / "jetstream")
    for name, text in bus_files(folder.cluster, place, folder.path / place, store).items():
        write(bus / name, text)
    written, deadline = datetime.now(UTC), monotonic() + ANSWER_WITHIN
    write(bus / "reload", "")
    while monotonic() < deadline:
        with suppress(OSError, ValueError, KeyError):
            loaded = json.loads((bus / "loaded").read_bytes())["config_load_time"]
            (bus / "loaded").unlink()
            if datetime.fromisoformat(loaded) > written:
                return
            write(bus / "reload", "")
        await asyncio.sleep(RELOAD_POLL)
    raise HoldfastError(
        f"its nats-server has not loaded them after {ANSWER_WITHIN:.0f} s",
        place=place,
        cure=f"a stopped one does when it starts; else see `docker compose logs nats-{place}`",
    )


async def _by_hand(folder: KeyFolder, place: str) -> None:
    own = folder.path / place
    lists = [one for one in (*key_list.LISTS, SYSTEM_TOKEN) if (folder.path / one).exists()]
    what = f"the files of {own}" if own.is_dir() else f"{', '.join(lists)} of {folder.path}"
    raise HoldfastError(
        "it was not installed by `holdfast deploy`",
        place=place,
        cure=f"copy {what} to its secrets folder, run `holdfast bus-config` there as at its "
        "installation, and then `systemctl reload holdfast-bus`",
    )


_WAYS = {
    "deployed": _over_ssh,
    "local": _on_this_machine,
    "compose": _in_compose,
    "manual": _by_hand,
}
