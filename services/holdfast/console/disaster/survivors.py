"""The machines of a cluster as ssh finds them, whatever state Holdfast is in."""

import contextlib
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import msgspec

from holdfast.client.connection import DECIDER
from holdfast.config.light_witness import LightWitness
from holdfast.config.model import ClusterFile
from holdfast.console.deploy import disaster_steps
from holdfast.console.deploy.archives import Source
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.drivers import side_by_side
from holdfast.console.deploy.machine import CLUSTER, ETC, as_bytes
from holdfast.console.deploy.remote import NoAnswer, Remote
from holdfast.console.disaster import sighting
from holdfast.console.provision.files import folder, write
from holdfast.console.provision.shutting_out import KEY_FILES
from holdfast.errors import HoldfastError
from holdfast.rescue import copies
from holdfast.rescue.mark import MARK, REBUILT, Mark, Rebuilt
from holdfast.rescue.stops import STOPS, Stops

SSH_PORT = 22


class _Journal(msgspec.Struct):
    group: str = ""
    epoch: int = 0
    phase: str = ""


def decoded[T](text: str | None, default: T) -> T:
    """A file that is missing or damaged counts as `default`: this is what repairs it."""
    try:
        return msgspec.json.decode(text or "", type=type(default))
    except ValueError:
        return default


@dataclass(frozen=True)
class Survivor:
    """A machine on which a place is installed."""

    found: disaster_steps.Survey

    @property
    def place(self) -> str:
        """Its name."""
        return self.found["place"]

    def text(self) -> str:
        """The cluster file that it used last. Raises HoldfastError."""
        for service in ("recovery", DECIDER):
            with contextlib.suppress(KeyError, HoldfastError):
                parsed(text := self.found["state"][f"{service}/{CLUSTER}"])
                return text
        return self.found["text"]

    def mark(self) -> Mark:
        """With an empty id if it has none."""
        return decoded(self.found["state"].get(MARK), Mark(id=""))

    def rebuilt(self) -> Rebuilt:
        """What the last rebuild has left there."""
        return decoded(self.found["secrets"].get(REBUILT), Rebuilt())

    def stops(self) -> Stops:
        """Return the operators' stops, as the machine's decider last saw them."""
        return decoded(self.found["state"].get(STOPS), Stops())

    def copy(self, volume: str) -> copies.Copy | None:
        """Of a replicated volume."""
        state, where = self.found["state"], f"storage_replication/{volume}"
        return copies.parse({name: state.get(f"{where}/{name}", "") for name in copies.FILES})

    def epochs(self) -> list[int]:
        """Those that its groups and copies have had."""
        state = self.found["state"].items()
        texts = [text for name, text in state if name.startswith("recovery/groups/")]
        texts += [text.partition("\n")[2] for name, text in state if name.endswith("/superblock")]
        known = [self.rebuilt().epoch, *(one.epoch for one in self.mark().rescues)]
        return known + [decoded(text, _Journal()).epoch for text in texts]

    def active_groups(self) -> dict[str, int]:
        """The epoch of each group that is rescued there, or active according to its journal."""
        state = self.found["state"].items()
        journals = [
            decoded(t, _Journal()) for name, t in state if name.startswith("recovery/groups/")
        ]
        found = {one.group: one.epoch for one in journals if one.phase in ("active", "recovering")}
        return found | {rescue.group: rescue.epoch for rescue in self.mark().rescues}

    def write_keys(self, where: Path) -> None:
        """Its own keys and certificates. Raises HoldfastError."""
        for name in filter(KEY_FILES.fullmatch, self.found["secrets"]):
            write(folder(where) / name, as_bytes(self.found["secrets"][name]))

    @contextlib.contextmanager
    def keys(self) -> Iterator[Path]:
        """The same in a private folder, for the length of a block."""
        with tempfile.TemporaryDirectory() as room:
            self.write_keys(Path(room))
            yield Path(room)


@dataclass(frozen=True)
class Machines:
    """By the places that they are, or are to be."""

    survivors: dict[str, Survivor]
    blank: list[str]
    absent: list[str]


async def look_at(remote: Remote) -> Survivor | None:
    """None for a blank machine, which stays as it is. Raises NoAnswer, HoldfastError."""
    failed, said = await remote.shell(f"if [ -d {ETC} ]; then echo holdfast=installed; fi")
    if failed:
        raise remote.no_answer(said)
    found = await remote.run(disaster_steps.survey) if "holdfast=installed" in said else None
    return Survivor(found) if found and found["place"] else None


async def look_for(
    cluster: ClusterFile, place: str, user: str, software: Source
) -> Survivor | None:
    """The same at the address of a place. Refuses a machine that is another place."""
    if LightWitness.of(cluster, place):
        return None
    address = cluster.places()[place].address
    found = await look_at(Remote(place, address, user, source=software))
    if found is not None:
        name = parsed(found.text()).cluster.name
        if (found.place, name) != (place, cluster.cluster.name):
            problem = f"{address} is {found.place} of the cluster {name}"
            raise HoldfastError(problem, place=place, cure=f"give {place}=ADDRESS of its machine")
    return found


async def find(cluster: ClusterFile, user: str, software: Source) -> Machines:
    """Refuses a machine that is on and lets no ssh in, since it may run groups.

    A light witness is absent: a rebuild must not wait for a person while the groups are stopped.
    """
    found: dict[str, Survivor | None] = {}

    async def look(name: str) -> None:
        place = cluster.places()[name]
        try:
            found[name] = await look_for(cluster, name, user, software)
        except NoAnswer:
            for port in (SSH_PORT, place.bus.client_port):
                if await sighting.listens(place.all_addresses(), port):
                    raise

    await side_by_side(
        look(name) for name in cluster.places() if not LightWitness.of(cluster, name)
    )
    return Machines(
        survivors={name: one for name in cluster.places() if (one := found.get(name))},
        blank=[name for name in cluster.places() if name in found and found[name] is None],
        absent=[name for name in cluster.places() if name not in found],
    )
