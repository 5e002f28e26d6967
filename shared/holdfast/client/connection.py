"""Finds the cluster that a command is about, and connects to its bus with the operator's keys."""

import asyncio
import contextlib
import os
import re
import sys
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import msgspec
from cyclopts import Parameter
from nats.errors import NoRespondersError

from holdfast.applied.cluster_file import recall
from holdfast.bus import subjects
from holdfast.bus.bus import ACCEPTS_GZIP, Bus, BusError
from holdfast.bus.certificates import CURE, ending, expired
from holdfast.bus.credentials import bus_of
from holdfast.bus.requests import Signer
from holdfast.config.load import load
from holdfast.config.model import ClusterFile
from holdfast.config.problem import ConfigError
from holdfast.errors import HoldfastError
from holdfast.keys import operators
from holdfast.local import image
from holdfast.wire import StatusRequest

CLUSTER_FILE = "cluster.json"
CONNECT_TIMEOUT = 5.0
LISTENS_WITHIN = 0.25
PLACE = Path("/etc/holdfast")
DECIDER = "failover_decider"


class NoCluster(HoldfastError):
    """No cluster was started from a state folder."""


class LocalState(msgspec.Struct, frozen=True, kw_only=True):
    """What `<state>/cluster.json` says: the cluster that was started from this folder."""

    config: str
    secrets: str
    launcher: int = 0
    """The process that `holdfast up` is."""
    launcher_ticks: int = 0
    """When it was started, in clock ticks: a pid is given out again."""


def read_local_state(state: Path) -> LocalState:
    """What runs from a state folder. Raises NoCluster."""
    path = state / CLUSTER_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=LocalState)
    except (OSError, msgspec.DecodeError) as error:
        raise NoCluster(
            "no cluster was started from this folder",
            place=str(state.absolute()),
            cure="give --state or set HOLDFAST_HOME: for an installed cluster, to the folder of "
            "`holdfast init`. To try one on this machine, start it with `holdfast up -c FILE`",
        ) from error


class Unreachable(HoldfastError):
    """No nats-server of the cluster let us in."""


async def connect(
    cluster: ClusterFile, secrets: Path, user: str, *, timeout: float, keys: Path | None = None
) -> Bus:
    """Connected as `operator`, `reader` or `<service>@<place>`, and signing with that user's key.
    `secrets` is init's folder, or a person's, whose own bus user then stands for `operator`.

    `keys`: the user's folder, if it is not in there. `timeout` in seconds. Raises Unreachable.
    """
    if user == operators.OPERATOR:
        user, keys = operators.own_user(secrets), keys or secrets / user
    service, _, place = user.partition("@")
    folder = place or service
    keys = keys or secrets / folder
    bus = bus_of(cluster, folder, service, keys)
    bus.signer = Signer(cluster.cluster.name, keys / f"{service}.nk")
    try:
        async with asyncio.timeout(timeout):
            await bus.connect()
    except TimeoutError as error:
        await bus.close()
        _raise_if_expired(bus, keys, error)
        raise Unreachable(
            f"no nats-server accepted `{user}` within {timeout:.0f} s: {_why(bus.last_error)}",
            place=", ".join(bus.servers),
            cure=_cure(secrets),
        ) from error
    return bus


def asking_subject(bus: Bus) -> str:
    """Where this connection may ask the leader a question."""
    of_a_place = isinstance(bus, Bus) and bus.inbox.startswith(f"_INBOX_{DECIDER}_")
    return subjects.admin("inspect" if of_a_place else "decider")


def _why(error: Exception | None) -> str:
    """What came of the last attempt to connect."""
    if error is None or isinstance(error, TimeoutError):
        return "the last one that was tried is silent"
    return f"the last attempt ended with: {str(error) or type(error).__name__}"


def _cure(secrets: Path) -> str:
    """`holdfast up` runs a cluster on one machine, and leaves a note beside the keys it made."""
    if os.access(secrets.parent / CLUSTER_FILE, os.F_OK):
        return "is the cluster running (`holdfast up`), and do these keys belong to it?"
    return (
        "are these hosts up and reachable from here, and do these keys belong to the cluster? "
        "On a host, see `systemctl status holdfast-bus`, or `docker compose ps`"
    )


def _raise_if_expired(bus: Bus, keys: Path, error: TimeoutError) -> None:
    """Certificates that have run out keep everybody off the bus. Raises Unreachable."""
    now = datetime.now(UTC)
    ended = ending(keys, now, within=0)
    if ended:
        raise Unreachable(ended[0].describe(now), place=str(keys), cure=CURE) from error
    if expired(bus.last_error):
        raise Unreachable(
            "the certificate of its nats-server has expired",
            place=", ".join(bus.servers),
            cure=CURE,
        ) from error


class Target(msgspec.Struct, frozen=True, kw_only=True):
    """A cluster file and the folder with `operator/operator.nk`: that of `init`, or a person's."""

    cluster: ClusterFile
    secrets: Path
    place: str = ""
    """If set, `secrets` is this place's own folder, and its decider's key is used to read."""

    async def connect(self) -> Bus:
        """The bus as the operator. Raises HoldfastError."""
        user, keys = (f"{DECIDER}@{self.place}", self.secrets) if self.place else ("operator", None)
        bus = await connect(self.cluster, self.secrets, user, timeout=CONNECT_TIMEOUT, keys=keys)
        try:
            await _find_deciders(bus)
        except BaseException:
            await bus.close()
            raise
        return bus


async def _find_deciders(bus: Bus) -> None:
    """Move on from a nats-server at which no decider listens: its routes may be blocked."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(CONNECT_TIMEOUT):
            for url in bus.servers[1:]:
                if await _decider_listens(bus):
                    return
                bus.ready.clear()
                await bus.client.move_to(url)
                await bus.ready.wait()


async def _decider_listens(bus: Bus) -> bool:
    """A server says at once that nobody listens. Silence only means that nobody leads."""
    question = msgspec.json.encode(StatusRequest(brief=True))
    try:
        await bus.call(asking_subject(bus), question, timeout=LISTENS_WITHIN, headers=ACCEPTS_GZIP)
    except BusError as error:
        return not isinstance(error.__cause__, NoRespondersError)
    return True


def state_folder(state: Path | None) -> Path:
    """The state folder meant: the option, else $HOLDFAST_HOME, else `.holdfast` here."""
    folder = (state or Path(os.environ.get("HOLDFAST_HOME", ".holdfast"))).absolute()
    restored = os.access(folder / "secrets/cluster.toml", os.F_OK)
    return folder / "secrets" if restored and not (folder / CLUSTER_FILE).exists() else folder


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Which:
    """The options of every command that talks to a cluster."""

    state: Annotated[Path | None, Parameter(name=["--state", "-s"])] = None
    """The folder of `holdfast init` or `holdfast up`. The default is $HOLDFAST_HOME, or else
    .holdfast."""
    config: Annotated[Path | None, Parameter(name=["--config", "-c"])] = None
    """The cluster file, for a cluster that was not started by `holdfast up`."""
    secrets: Path | None = None
    """The folder of `holdfast init`. Only `operator/operator.nk` is needed from it."""

    def find(self) -> Target:
        """The cluster of `--config` and `--secrets`, else the state folder's, else this place's.

        `HOLDFAST_CONFIG` and `HOLDFAST_SECRETS` stand for options that are not given, unless
        `--state` is. Raises HoldfastError.
        """
        config, secrets = self.config, self.secrets
        if self.state is None:
            config, secrets = config or _named("CONFIG"), secrets or _named("SECRETS")
        if config is not None and secrets is not None:
            return Target(cluster=_usable(config, _local_folders()), secrets=secrets)
        folder = state_folder(self.state)
        if not (folder / CLUSTER_FILE).exists():
            homes = [(folder, folder)]
            if self.state is None and _named("HOME") is None:
                homes.append((PLACE, PLACE / "secrets"))
            for home, keys in homes:
                if os.access(keys / "operator", os.R_OK):
                    cluster = _usable(config or home / "cluster.toml", _local_folders())
                    return Target(cluster=cluster, secrets=secrets or keys)
            if len(homes) > 1 and (here := this_place()):
                raise NoCluster(
                    "this user has no operator's key here",
                    place=here["PLACE"],
                    cure="run this as root, or give the folder of `holdfast init` with --state. If "
                    "that folder is lost, run `holdfast restore` or `holdfast rebuild`",
                )
        local = read_local_state(folder)
        kept = (folder / "places").glob("*/*")
        return Target(
            cluster=_usable(config or Path(local.config), kept),
            secrets=secrets or Path(local.secrets),
        )

    def to_read(self) -> Target:
        """As `find`. Root on a place needs no operator's key to read. Raises HoldfastError."""
        try:
            return self.find()
        except NoCluster:
            here = {} if self != Which() or _named("HOME") else this_place()
            if not (here and os.access(Path(here["SECRETS"], f"{DECIDER}.nk"), os.R_OK)):
                raise
        cluster = recall(Path(here["STATE"], DECIDER)) or load(here["CONFIG"])
        return Target(cluster=cluster, secrets=Path(here["SECRETS"]), place=here["PLACE"])

    async def connect(self) -> Bus:
        """The cluster's bus as the operator. Raises HoldfastError."""
        return await self.find().connect()


DEFAULT_CLUSTER = Which()
"""The cluster that was started from the usual folder."""


@contextlib.asynccontextmanager
async def connected(where: Which | Target) -> AsyncIterator[Bus]:
    """The cluster's bus for the length of a block. Raises HoldfastError."""
    bus = await where.connect()
    try:
        yield bus
    finally:
        await bus.close()


def this_place() -> dict[str, str]:
    """The services' variables: a container has them, and systemd reads them from a file."""
    text = ""
    with contextlib.suppress(OSError):
        text = (PLACE / "place.env").read_text(errors="replace")
    names = ("CONFIG", "PLACE", "STATE", "SECRETS")
    in_file = dict(re.findall(r'^HOLDFAST_(\w+)="?([^"\n]*)', text, re.MULTILINE))
    of_compose = {"CONFIG": f"{PLACE}/cluster.toml", "SECRETS": f"{PLACE}/secrets"}
    with contextlib.suppress(OSError):  # the console of a Compose bundle has the state mounted
        of_compose |= dict(re.findall(r"(?m)^(PLACE)=(.+)", (PLACE / ".env").read_text("utf-8")))
        of_compose["STATE"] = str(image.STATE)
    of_process = {name: os.environ.get(f"HOLDFAST_{name}", "") for name in names}
    for found in (of_process, in_file, of_compose):
        if all(found.get(name) for name in names):
            return found
    return {}


def _named(what: str) -> Path | None:
    value = os.environ.get(f"HOLDFAST_{what}")
    return Path(value) if value else None


def _usable(config: Path, folders: Iterable[Path]) -> ClusterFile:
    """The cluster file; if it cannot be used, what a service here keeps of it: on the very day on
    which a mistake is in it, people ask how their cluster is. Raises ConfigError."""
    try:
        return load(config)
    except ConfigError as error:
        kept = next(filter(None, map(recall, sorted(folders))), None)
        if kept is None:
            raise
        sys.stderr.write(f"{error}\nusing the last valid cluster file of this place instead\n")
        return kept


def _local_folders() -> Iterable[Path]:
    """The services' folders of this place, if the environment names it as it does for services."""
    state = os.environ.get("HOLDFAST_STATE")
    try:
        return list(Path(state).iterdir()) if state else []
    except OSError:
        return []
