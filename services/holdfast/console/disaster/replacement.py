"""The steps that give a place a new machine, disk, store or address."""

import asyncio
import contextlib

import msgspec

from holdfast.bus import replicas
from holdfast.client import recording
from holdfast.client.leader import LEADER_WITHIN, POLL, status_where
from holdfast.client.presence import heard
from holdfast.client.terminal import report
from holdfast.clock import monotonic
from holdfast.codes import Code
from holdfast.config.light_witness import LightWitness
from holdfast.console import auditing, fencing, membership
from holdfast.console.deploy import disaster_steps
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.light_remote import LightRemote
from holdfast.console.deploy.machine import STATE, read_file
from holdfast.console.deploy.preflight import owned
from holdfast.console.deploy.remote import Remote
from holdfast.console.deploy.rollout import Rollout
from holdfast.console.deploy.running import AGAIN, Options
from holdfast.console.disaster import renewing
from holdfast.console.disaster.survivors import Survivor
from holdfast.console.frame.endings import Unchanged
from holdfast.console.provision import key_list, shutting_out
from holdfast.errors import HoldfastError
from holdfast.events.fields import group_entity, volume_entity
from holdfast.ids import uuid7
from holdfast.probes import ProbeName
from holdfast.rescue import sides
from holdfast.rescue.mark import Mark, rebuilt
from holdfast.wire import StatusReply

_SEED = "failover_decider.nk"


async def confirm_off(rollout: Rollout, name: str) -> None:
    """Let the groups of a lost host start elsewhere. Raises HoldfastError."""
    cluster = await rollout.cluster()

    def released(now: StatusReply) -> bool:
        return not owned(now, name)

    def silent(now: StatusReply) -> bool:
        return released(now) or not heard(now, parsed(rollout.text), name)

    status = await status_where(cluster.bus, silent, LEADER_WITHIN)
    if status is not None and not released(status):
        try:
            await fencing.send("confirm", name, None, rollout.home.which)
        except Unchanged as error:  # a fence device may still prove it
            report(f"{name}: {error}")
    if status is None or not await status_where(cluster.bus, released, cluster.timeout):
        raise HoldfastError("its groups have not left it", place=name, cure=AGAIN)


class Replacement:
    """Of one place, by the machine that was `found` at its address. Raises HoldfastError."""

    def __init__(
        self, rollout: Rollout, in_use: str, name: str, found: Survivor | None, options: Options
    ) -> None:
        self._rollout, self._in_use, self._name, self._options = rollout, in_use, name, options
        self._found, self._file, self._folder = found, parsed(rollout.text), rollout.home.path
        self._address = self._file.places()[name].address
        self._old_address = parsed(in_use).places()[name].address
        self._volumes = renewing.copies_on(self._file, name)
        self._outdated = bool(found and found.rebuilt().epoch < rebuilt(self._folder).epoch)
        """The machine is of the cluster before the last rebuild."""
        self._keeps_keys = (
            found is not None
            and name not in key_list.shut_out(self._folder)
            and read_file(self._folder / name / _SEED) in ("", found.found["secrets"].get(_SEED))
            and parsed(found.text()).places()[name].address == self._address
        )
        self._light = LightWitness.of(self._file, name) is not None
        self._lost = False
        """The operator was told that the old machine must be off."""

    async def examine_light_witness(self, status: StatusReply) -> None:
        """Keep a light witness that is in order. Any other is removed, with its store."""
        remote = self._rollout.home.remote(self._rollout.text, self._name) if self._light else None
        if isinstance(remote, LightRemote):
            self._keeps_keys = self._name not in status.notices and bool(await remote.installed())
            removed = not self._keeps_keys and heard(status, self._file, self._name)
            if removed and not await _store_can_be_spared(self._rollout, self._name):
                problem = "stays, because no majority keeps the records without it"
                raise HoldfastError(problem, place=self._name, cure=AGAIN)

    def plan(self, status: StatusReply) -> list[str]:
        """What will be done."""
        name, groups = self._name, ", ".join(owned(status, self._name))
        if self._found and (rescued := ", ".join(self._found.mark().running())):
            cure = f"`holdfast rebuild` keeps that data, and with `--discard {name}` gives it up"
            raise HoldfastError(f"has rescued {rescued}", place=name, cure=cure)
        if self._keeps_keys:
            lines = [f"{name} keeps its machine and keys. A lost copy or bus store is renewed."]
        elif self._found:
            lines = [f"{name} gets new keys, and is restarted at {self._address}."]
        else:
            machine = "A new light witness" if self._light else "The blank machine"
            lines = [f"{machine} at {self._address} becomes {name}, with new keys."]
            moves = self._light or self._address != self._old_address
            self._lost = not (moves and heard(status, self._file, name))
            old = "You confirm that the old machine is off for good."
            lines.append(f"  {old if self._lost else 'Holdfast is removed from the old machine.'}")
            lines += [f"  It gets a fresh copy of {one}." for one in self._volumes]
        if self._found and self._outdated:
            lines += [
                f"  volume {split.volume}: {sides.only(name, split.only_other)}. That is given up."
                for split in self._splits(self._found)
            ]
        if groups and not self._keeps_keys:
            lines.append(f"  {groups} will start on another host.")
        if self._address != self._old_address:
            lines.append("  The other places are restarted one at a time, while their groups run.")
        return lines

    def _splits(self, old: Survivor) -> list[sides.Split]:
        """The writes of a machine from before the last rebuild that the rebuilt cluster lacks."""
        accounts = [sides.account(self._file, self._name, None, old.copy)]
        for group, node in rebuilt(self._folder).owners.items():
            accounts.append(sides.Account(node=node, rescued=[group]))
        return sides.splits(self._file, accounts)

    async def carry_out(self, reason: str) -> None:
        """Each step looks at what is there, so a second run goes on where the first one ended."""
        rollout, name = self._rollout, self._name
        cluster = await rollout.cluster()
        if self._lost:
            await confirm_off(rollout, name)
        await self._ignore_expected()
        if self._keeps_keys:
            await self._renew_store()
        else:
            await self._give_new_keys()
        cluster.absent.discard(name)
        await rollout.survey()
        await rollout.prepare()
        ours = next(one for one in rollout.places if one.name == name)
        if "recovery" not in ours.stale and await self._lacks_journals(ours.remote):
            ours.stale.append("recovery")
        await rollout.change(advises=False)
        await ours.remote.run(rollout.steps.ready, ours.files)
        if rollout.base is not None:
            rollout.base = await cluster.store_configuration(
                rollout.text, rollout.base, edited=True
            )
        await renewing.renew(cluster.bus, self._file, name, self._volumes)
        await renewing.await_copies(cluster.bus, name, self._volumes)
        await self._await_replicas()
        await rollout.finish(concludes=False)
        shutting_out.note_move(self._folder, name, None)
        await rollout.install_keys(rollout.places)
        await recording.record(
            cluster.bus, self._file, "replace", place=name, address=self._address, reason=reason
        )
        await auditing.acknowledge(rollout.home.which.find(), [name], reason or "replaced")

    async def _lacks_journals(self, remote: Remote) -> bool:
        """Return whether a running recovery has lost its folder, which only its restart makes."""
        status = await (await self._rollout.cluster()).status()
        signals = (one for node in status.nodes if node.node == self._name for one in node.signals)
        if self._rollout.home.settings().image or all(s.probe != ProbeName.FILES for s in signals):
            return False
        lacks, _ = await remote.shell(f"test -d {STATE}/recovery/groups")
        return lacks

    async def _await_replicas(self) -> None:
        """Wait until a voter that a rebuild has left out keeps the records too."""
        cluster, voters = await self._rollout.cluster(), self._file.cluster.voters
        deadline = monotonic() + cluster.timeout
        while self._name in rebuilt(self._folder).absent:
            with contextlib.suppress(HoldfastError):
                streams = await replicas.reports(cluster.bus)
                if not any(replicas.lacks(stream, self._name, voters) for stream in streams):
                    return
            if monotonic() > deadline:
                raise HoldfastError("does not keep the records", place=self._name, cure=AGAIN)
            await asyncio.sleep(POLL)

    async def _ignore_expected(self) -> None:
        """Until the copies are renewed, no restart waits for what that will cure.

        Nothing waits for an unusable copy on another node either, which needs its own `replace`.
        """
        cluster = await self._rollout.cluster()
        status = await cluster.status()
        unusable = (copy for copy in status.volumes if copy.pulse.problem and copy.heard)
        cluster.left_for_later |= {
            volume_entity(copy.pulse.volume) for copy in unusable if copy.node != self._name
        }
        down = [one.group for one in status.groups if one.phase != "active"]
        cluster.ignored |= {*map(volume_entity, self._volumes), *map(group_entity, down)}

    async def _renew_store(self) -> None:
        rollout, name = self._rollout, self._name
        cluster = await rollout.cluster()
        spared = await _store_can_be_spared(rollout, name)
        status = await cluster.status()
        damaged = status.notice_says(name, Code.RECORD_DAMAGED)
        reported = damaged or status.notice_says(name, Code.STORE_FAILS)
        remote, files = (
            rollout.home.remote(rollout.text, name),
            rollout.home.bundle(rollout.text, name),
        )
        if done := await remote.run(disaster_steps.renew_store, files, reported, damaged, spared):
            report(f"{name}: {done}")

    async def _give_new_keys(self) -> None:
        rollout, name = self._rollout, self._name
        cluster = await rollout.cluster()
        if key_list.stored(self._folder).left.get(name) == self._address:
            shutting_out.note_move(self._folder, name, None)
        shutting_out.require_new_keys_possible(self._folder)
        if not (self._folder / name / _SEED).exists() and not self._found:
            shutting_out.give_new_keys(self._folder, self._file, name)  # a bundle needs keys
        await rollout.try_new_certificates(also=name)
        await rollout.survey(also=name, rebuilds=True)
        await rollout.prepare(running=False)
        ours = next(one for one in rollout.places if one.name == name)
        if not self._lost and heard(await cluster.status(), self._file, name):
            await cluster.empty(name)
            await cluster.move_leader_off(name, self._file)
            await cluster.settled()
            if not self._found:
                await membership.retire(rollout, self._in_use, name, self._options, gone=False)
        if self._found:
            await membership.require_empty(rollout, name)
            if self._outdated:
                mark = msgspec.json.encode(Mark(id=uuid7(), ending=True)).decode()
                await ours.remote.run(
                    disaster_steps.halt, mark, ours.environment, name in self._file.nodes
                )
            await ours.remote.run(disaster_steps.stop_services)
        await membership.retire(rollout, rollout.text, name, self._options, gone=True)
        if self._address != self._old_address:
            shutting_out.note_move(self._folder, name, self._old_address)
        shutting_out.give_new_keys(self._folder, self._file, name)
        await membership.tell_others(rollout, name)
        if self._found and (self._outdated or self._found.mark().id):
            await ours.remote.run(disaster_steps.reset, ours.files)


async def _store_can_be_spared(rollout: Rollout, name: str) -> bool:
    """Whether the other voters alone keep all records. An election is waited out."""
    cluster, deadline = await rollout.cluster(), monotonic() + LEADER_WITHIN
    while monotonic() < deadline:
        with contextlib.suppress(HoldfastError):
            streams = await replicas.reports(cluster.bus)
            if all(replicas.can_spare(stream, name) for stream in streams):
                return True
        await asyncio.sleep(POLL)
    return False
