"""Brings the places to one cluster file and one version: all are checked, then each is changed.

It keeps no journal. Each place knows what its services were started with, so a command that was
cut short goes on where it was when it is run again.
"""

from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

from holdfast.client.arguments import LONGEST_REASON
from holdfast.client.presence import heard
from holdfast.client.terminal import report
from holdfast.config import ClusterFile
from holdfast.config.comparison import same
from holdfast.config.live import fixed
from holdfast.console.config import copies, retired
from holdfast.console.config.verified import trusted
from holdfast.console.deploy import acceptance, key_rollout, machine
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.drivers import Place, driver_for, on_each, side_by_side
from holdfast.console.deploy.home import Home, locked
from holdfast.console.deploy.preflight import Restart, lost_copies, majority_at_risk
from holdfast.console.deploy.remote import NoAnswer
from holdfast.console.deploy.running import Options, Running, require_unchanged
from holdfast.console.provision import key_list
from holdfast.console.provision.encryption import has_tls
from holdfast.errors import HoldfastError
from holdfast.events.fields import volume_entity


class Rollout:
    """Use `begin`. Every method raises HoldfastError."""

    def __init__(
        self, home: Home, options: Options, reason: str, stack: AsyncExitStack, kept: str
    ) -> None:
        self.home, self.options, self._reason, self._stack = home, options, reason, stack
        self.driver = driver_for(home, kept)
        self.steps = self.driver.steps
        self.text = home.text()
        """The cluster file that the places are to have."""
        self.places: list[Place] = []
        self.changed = False
        self._running: Running | None = None
        self._equipped: set[str] = set()
        self.base: int | None = None
        """The last configuration that `text` rests on; None until `in_use` has asked."""

    async def cluster(self) -> Running:
        """Connects at the first call."""
        if self._running is None:
            where = self.home.which.find()
            bus = await where.connect()
            self._stack.push_async_callback(bus.close)
            why = ": ".join(filter(None, [self._reason, self.options.reason]))[:LONGEST_REASON]
            self._running = Running(bus, where, why, self.options.timeout, self.options)
            self._running.absent |= set(key_list.shut_out(self.home.path))
        return self._running

    def need_all(self) -> None:
        """Every place must run."""
        for place in self.places:
            if not place.runs:
                cure = "start it first: `holdfast deploy`"
                raise HoldfastError("Holdfast does not run there", place=place.name, cure=cure)

    async def in_use(self) -> str:
        """The cluster file in use, which may have groups that the folder's lacks. Verified."""
        verifier = (await self.cluster()).verifier()
        known = await verifier.examine()
        self.base = known.latest
        if not known.number:
            base = parsed(self.text)
            if known.history:
                last = max(known.history[0].number, verifier.newest)
                applied = trusted(await verifier.examine(last))
                base = applied.cluster()
                # An interrupted change of machines is in the places' files before it is applied.
                if not fixed(base, known.cluster()):
                    known = applied
            if known.doubt and await self._hosts_agree(base, known.cluster()):
                copies.note_seen(self.home.path, known.text)
                known = await verifier.examine()
        return machine.as_text(trusted(known).text)

    async def _hosts_agree(self, base: ClusterFile, unsigned: ClusterFile) -> bool:
        """Whether the hosts' own files, read over ssh, have what `unsigned` changes in `base`."""
        if same(base, unsigned):
            return True
        hosts, files = parsed(self.text).nodes.keys() & self.home.admitted(parsed(self.text)), []
        for name in hosts:
            with suppress(NoAnswer):
                if text := (await self.inspect(name)).found["text"]:
                    files.append(parsed(text))
        return len(files) * 2 > len(hosts) and copies.agreed(base, unsigned, files)

    async def survey(self, *, also: str = "", rebuilds: bool = False) -> None:
        """Look at the machine of every place. Of those that are shut out, only at `also`."""
        wanted = parsed(self.text)
        self.home.settings().check()
        self.home.make_keys(wanted)
        await self._equip(also)
        self.places = await side_by_side(map(self.inspect, self._names(also)))
        for place in (one for one in self.places if one.found.get("left") and not rebuilds):
            problem, cure = "has left its cluster for a rescue", "run `holdfast rebuild`"
            raise HoldfastError(problem, place=place.name, cure=cure, command="holdfast rebuild")
        verifying = await self._verifying(also)
        acceptance.require_before_use(self.home.path, verifying)

    async def try_new_certificates(self, *, also: str = "") -> None:
        """Refuses unless the same places accept what the authority would issue now."""
        if has_tls(self.home.path):
            await self._equip(also)
            acceptance.require_before_issuing(self.home.path, await self._verifying(also))

    async def _equip(self, also: str) -> None:
        names = [one for one in self._names(also) if one not in self._equipped]
        self._equipped.update(names)
        remotes = [self.home.remote(self.text, one) for one in names]
        await side_by_side(self.driver.equip(one, parsed(self.text)) for one in remotes)

    def _names(self, also: str) -> list[str]:
        wanted = parsed(self.text)
        return [one for one in wanted.places() if one in (also, *self.home.admitted(wanted))]

    async def _verifying(self, also: str) -> dict[str, acceptance.Verifying]:
        names = self._names(also)
        found = await side_by_side(acceptance.ask(self.home.remote(self.text, n)) for n in names)
        return dict(zip(names, found, strict=True))

    async def inspect(self, name: str) -> Place:
        """What a place's machine has."""
        remote, files = self.home.remote(self.text, name), self.home.bundle(self.text, name)
        return Place(name, remote, await remote.run(self.steps.inspect_machine, files))

    async def prepare(self, *, upgrade: bool = False, running: bool = True) -> None:
        """Install software where it is needed, and try every bundle. Touches nothing that runs.

        In a cluster that is `running`, refuses now what would be refused halfway.
        """

        async def one(place: Place) -> None:
            place.files = self.home.bundle(self.text, place.name)
            host = place.name in parsed(self.text).nodes
            place.environment = await self.driver.provide(place, upgrade=upgrade, host=host)
            place.stale = await place.remote.run(self.steps.check, place.files, place.environment)
            if machine.WORKLOADS in place.stale and not (upgrade and self.options.move):
                place.stale.remove(machine.WORKLOADS)

        # A command that is resumed meets this text on some places, and nobody has signed it.
        copies.note_seen(self.home.path, machine.as_bytes(self.text))
        await on_each(self._reason, "preparing", one, self.places)
        self.home.source.remember()
        self.changed |= any(one.stale for one in self.places)
        if running:
            await self.permit()

    async def start(self, places: Iterable[Place]) -> None:
        """Start what does not run there."""

        async def one(place: Place) -> None:
            report(f"{place.name}: starting")
            stopped = [one for one in place.stale if one not in place.found["running"]]
            await place.remote.run(self.steps.start, place.files, place.environment, stopped)

        await on_each(self._reason, "starting", one, list(places))

    async def permit(self) -> None:
        """Refuses if the restarts would endanger the majority or a group."""
        cluster, wanted = await self.cluster(), parsed(self.text)
        restarts = self._restarts()
        away = wanted.places().keys() - {one.name for one in self.places}
        for found in majority_at_risk(wanted, [one.place for one in restarts], away):
            raise HoldfastError(found.problem, place=found.key, cure=found.cure)
        await cluster.permit(restarts)
        if restarts:
            await cluster.require_votes([one.name for one in self.places if one.runs])
        await self._require_unchanged()

    def _restarts(self) -> list[Restart]:
        found = []
        for place in (one for one in self.places if one.runs and one.stale):
            new, old = parsed(self.text), parsed(place.found["text"])
            hosts = [one.nodes[place.name] for one in (new, old) if place.name in one.nodes]
            votes = [place.name in one.cluster.all_voters() for one in (new, old)]
            restart = Restart(
                place=place.name,
                services=place.stale,
                empties=self.options.move,
                watchdog=any(one.watchdog for one in hosts),
                votes_gained=votes[0] - votes[1],
            )
            found.append(restart)
        return found

    async def _require_unchanged(self) -> None:
        if self.base is not None:
            require_unchanged((await (await self.cluster()).status()).configuration, self.base)

    async def change(self, *, advises: bool = True) -> None:
        """Start the places that are missing, and restart the others one at a time."""
        cluster, wanted = await self.cluster(), parsed(self.text)
        missing = [one for one in self.places if not one.runs]
        await self._refuse_duplicates(missing)
        # The copy of a place that is shut out stays behind.
        degraded = {volume_entity(volume) for volume, _ in lost_copies(wanted, cluster.absent)}
        cluster.ignored |= degraded
        # Voters first: a restart must leave a majority. Other hosts last, when all know them.
        late = [one for one in missing if one.name not in wanted.cluster.all_voters()]
        cluster.absent |= {one.name for one in late}
        await self.start(one for one in missing if one not in late)
        await self._restart_all([one for one in self.places if one not in late])
        await self.start(late)
        cluster.absent -= {one.name for one in late}
        lost = lost_copies(wanted, [one.name for one in missing if not one.found["text"]])
        cluster.ignored = degraded | {volume_entity(volume) for volume, _ in lost}
        for volume, node in lost if advises else ():
            report(
                f"{node}: if its copy of {volume} was lost with its disk, run "
                f"`holdfast replace {node}` afterwards",
                style="yellow",
            )

    async def finish(self, *, store: bool = True, concludes: bool = True) -> None:
        """See that nothing is worse than before, and bring the folder up to date.

        Unless it `concludes`, the caller prints what is still wrong after its own last lines.
        """
        key_rollout.shut_out_former_places(self.home, parsed(self.text))
        await self.install_keys(self.places)
        await on_each(
            self._reason,
            "waiting for",
            lambda one: one.remote.run(self.steps.ready, one.files),
            self.places,
        )
        await side_by_side(one.remote.run(self.steps.prune) for one in self.places)
        cluster = await self.cluster()
        await cluster.settled()
        if self.base is not None:
            if store:
                self.base = await cluster.store_configuration(self.text, self.base)
            if (await cluster.status()).configuration > self.base:
                self.text = await self.in_use()  # the folder gets what was applied meanwhile
        if await retired.settle(self.home.which.find()):
            await self.install_keys(self.places)
        self.home.keep(self.text)
        copies.note(self.home.path, machine.as_bytes(self.text))
        report(f"done: {', '.join(one.name for one in self.places)} run", style="green")
        if concludes:
            await cluster.conclude()

    async def install_keys(self, places: list[Place]) -> None:
        """Bring a change in the key folder to these places."""
        key_list.record(self.home.path)
        for place in self.places:
            place.files = self.home.bundle(self.text, place.name)
        await side_by_side(one.remote.run(self.steps.install_keys, one.files) for one in places)

    async def _refuse_duplicates(self, missing: list[Place]) -> None:
        status = await (await self.cluster()).status()
        for place in missing:
            if heard(status, parsed(self.text), place.name):
                cure = "switch the other one off for good, and run this command again"
                raise HoldfastError("is heard from another machine", place=place.name, cure=cure)

    async def _restart_all(self, places: list[Place]) -> None:
        cluster, wanted = await self.cluster(), parsed(self.text)
        for place in (one for one in places if one.runs):
            if not fixed(parsed(place.found["text"]), wanted):
                await self._require_unchanged()
                await place.remote.run(self.steps.refresh, place.files)
            if "bus" not in place.stale:
                await place.remote.run(self.steps.install_keys, place.files)

        async def before_each(name: str) -> None:
            # A place whose turn is still to come may not have all of its new services yet.
            await side_by_side(
                one.remote.run(self.steps.ready, one.files, one.found["running"])
                for one in places
                if one.name != name
            )
            await self._require_unchanged()

        await cluster.roll(wanted, self._restarts(), self._restart, before_each)

    async def _restart(self, name: str, services: list[str]) -> None:
        """Goes back only if they do not start: later trouble may need this place's vote."""
        place = next(one for one in self.places if one.name == name)
        try:
            await place.remote.run(self.steps.start, place.files, place.environment, services)
            await place.remote.run(self.steps.ready, place.files)
        except HoldfastError as error:
            await self._go_back(place, services, error)
            raise

    async def _go_back(self, place: Place, services: list[str], error: HoldfastError) -> None:
        if parsed(self.text).cluster.next_voters:
            return  # the voters may have left the old list by now, and grant it no lease
        if place.light:
            return  # it has tried the bundle before it took it
        if not place.found["environment"]:
            return  # what it had does not start
        report(f"{place.name}: going back to what it had")
        files = self.home.bundle(place.found["text"], place.name)
        if not fixed(parsed(place.found["text"]), parsed(self.text)):
            files = place.files  # its own file may lack groups that were applied since
        try:
            await place.remote.run(self.steps.start, files, place.found["environment"], services)
        except HoldfastError as later:
            error.problem += f"\ngoing back failed, too: {later.problem}"


@asynccontextmanager
async def begin(
    options: Options, reason: str, package: Path | None = None, kept: str = ""
) -> AsyncIterator[Rollout]:
    """`reason` is for the record, and `package` for places that need software.

    `kept` is a version that the machines still have, for an upgrade. Raises HoldfastError.
    """
    async with AsyncExitStack() as stack:
        home = Home(stack.enter_context(locked(options.state)).path, package)
        yield Rollout(home, options, reason, stack, kept)
