"""`holdfast node add` and `remove`, `witness`, `voters set`: change the places and their votes.

New voters take two rounds of restarts: after the first every service asks for both majorities, and
the voters change over by themselves (`holdfast.lease.reconfiguration`). The second drops the old
list.
"""

from pathlib import Path

from holdfast.client.leader import status_where
from holdfast.config.model import Cluster
from holdfast.console.deploy import cluster_file
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.flags import NO_FENCING, Fencing
from holdfast.console.deploy.preflight import heard, owned
from holdfast.console.deploy.remote import NoAnswer
from holdfast.console.deploy.rollout import USUAL, Options, Rollout, begin
from holdfast.console.deploy.running import AGAIN, report
from holdfast.console.keys import revocation
from holdfast.console.keys.distribution import KeyFolder
from holdfast.console.provision import key_list, shutting_out
from holdfast.errors import HoldfastError
from holdfast.lease.reconfiguration import AGREED
from holdfast.wire import StatusReply

UNFENCED_FOR = 86_400.0
"""Seconds in which a removal that was cut short can be finished."""


async def add_node(
    node: str,
    package: Path | None = None,
    /,
    *,
    fencing: Fencing = NO_FENCING,
    distant: bool = False,
    options: Options = USUAL,
) -> int:
    """Add a host without a vote. The other places are restarted one at a time; groups keep running.

    Parameters
    ----------
    node
        The new host, as gamma=10.0.0.4.
    package
        The wheel, or folder of wheels, of the cluster's version. Not needed in containers, or with
        the package.
    distant
        The host is at a second site: its copies are asynchronous, and it never takes over by
        itself.
    """
    name, address = cluster_file.pair(node, "NODE")
    async with begin(options, f"node add {name}", package) as rollout:
        in_use = await rollout.in_use()
        rollout.text = cluster_file.with_node(in_use, name, address, fencing, distant=distant)
        await _add(rollout, in_use, name)
    report(f"To let a group run on {name}, add it to the group's `nodes`: holdfast config edit")
    return 0


async def add_witness(
    witness: str, package: Path | None = None, /, *, options: Options = USUAL
) -> int:
    """Add a witness. It has no vote until `holdfast voters set` gives it one.

    Parameters
    ----------
    witness
        The new witness, as arbiter=10.0.0.9.
    package
        The wheel, or folder of wheels, of the cluster's version. Not needed in containers, or with
        the package.
    """
    name, address = cluster_file.pair(witness, "WITNESS", "arbiter=10.0.0.9")
    async with begin(options, f"witness add {name}", package) as rollout:
        in_use = await rollout.in_use()
        known = parsed(in_use).witnesses.get(name)
        if known is not None and known.address != address:
            cure = "choose another name, or move it with `holdfast witness replace`"
            raise HoldfastError("the cluster has such a witness", place=name, cure=cure)
        rollout.text = cluster_file.with_witness_at(in_use, name, address)
        await _add(rollout, in_use, name)
    return 0


async def _add(rollout: Rollout, in_use: str, name: str) -> None:
    if name not in parsed(in_use).places():
        await rollout.try_new_certificates(also=name)
        # Also after an earlier attempt, which may have had another machine.
        shutting_out.give_new_keys(rollout.home.path, parsed(rollout.text), name)
        shutting_out.note_move(rollout.home.path, name, None)
    elif name in key_list.shut_out(rollout.home.path):
        raise HoldfastError("is shut out", place=name, cure=f"`holdfast keys admit {name}`")
    await rollout.survey()
    await rollout.prepare()
    await rollout.change()
    await rollout.finish()


async def remove_node(node: str, /, *, gone: bool = False, options: Options = USUAL) -> int:
    """Remove an empty place without a vote: stop its services and revoke its keys. Its data stays.

    Parameters
    ----------
    node
        The host or witness.
    gone
        The machine is off for good: do not try to reach it.
    """
    async with begin(options, f"node remove {node}") as rollout:
        in_use, cluster = await rollout.in_use(), await rollout.cluster()
        if node in parsed(in_use).cluster.all_voters():
            cure = "give its vote to another place first: `holdfast voters set`"
            raise HoldfastError("has a vote", place=node, cure=cure)
        # The folder's file has it until a removal is complete.
        if node not in parsed(in_use).places() | parsed(rollout.text).places():
            cure = f"one of: {', '.join(parsed(in_use).places())}"
            raise HoldfastError("there is no such place", place=node, cure=cure)
        await require_empty(rollout, node)
        rollout.text = cluster_file.without_node(in_use, node)
        cluster.absent.add(node)
        await rollout.survey()
        await rollout.prepare()
        # A machine that is shut out is not contacted: it may be in other hands.
        gone = gone or node in key_list.shut_out(rollout.home.path)
        if node in parsed(in_use).places():
            await _require_reached(rollout, in_use, node, gone=gone)
            await cluster.settled()
            if node in parsed(in_use).nodes:
                await cluster.begin_maintenance(node, UNFENCED_FOR)
            await require_empty(rollout, node)
            await retire(rollout, in_use, node, options, gone=gone)
        rollout.home.take_operator_key(node, exposed=gone)
        shutting_out.forget(rollout.home.path, node)
        await tell_others(rollout, node)
        await rollout.change()
        await cluster.release(node)
        await rollout.finish()
        _tell_what_remains(rollout, in_use, node, gone=gone)
    return 0


async def replace_witness(
    witness: str, package: Path | None = None, /, *, gone: bool = False, options: Options = USUAL
) -> int:
    """Move a witness to a new machine, under the same name and with new keys. Groups keep running.

    Parameters
    ----------
    witness
        Its name and the new machine's address, as witness=10.0.0.9.
    package
        The wheel, or folder of wheels, of the cluster's version. Not needed in containers, or with
        the package.
    gone
        The old machine is off for good: do not try to reach it.
    """
    name, address = cluster_file.pair(witness, "WITNESS", "witness=10.0.0.9")
    async with begin(options, f"witness replace {name}", package) as rollout:
        in_use, cluster = await rollout.in_use(), await rollout.cluster()
        if name not in parsed(in_use).witnesses:
            cure = "keep the old witness's name, or use `witness add` and `holdfast voters set`"
            raise HoldfastError("is no witness", place=name, cure=cure)
        rollout.text = cluster_file.with_witness_at(in_use, name, address)
        folder, old = rollout.home.path, parsed(in_use).witnesses[name].address
        # An earlier attempt may have retired the old machine; one that is shut out is left alone.
        left = key_list.stored(folder).left.get(name)
        gone = gone or left == old or name in key_list.shut_out(folder)
        if left == address:
            shutting_out.note_move(folder, name, None)
        await rollout.try_new_certificates(also=name)
        await rollout.survey(also=name)
        new = next(one for one in rollout.places if one.name == name)
        if not new.runs:
            shutting_out.require_new_keys_possible(folder)
        elif name in key_list.shut_out(folder):
            cure = f"if that machine is repaired, run `holdfast keys admit {name}`"
            raise HoldfastError(f"is shut out, and runs on {address}", place=name, cure=cure)
        await rollout.prepare()
        if not new.runs:
            if address != old:
                await _retire_witness(rollout, in_use, name, options, gone=gone)
                shutting_out.note_move(folder, name, old)
            cluster.absent.discard(name)
            if gone:
                rollout.home.take_operator_key(name, exposed=True)
            shutting_out.give_new_keys(folder, parsed(rollout.text), name)
            await tell_others(rollout, name)
        await rollout.change()
        await rollout.finish()
        shutting_out.note_move(folder, name, None)
        _tell_what_remains(rollout, in_use, name, gone=gone)
    return 0


async def _retire_witness(
    rollout: Rollout, text: str, name: str, options: Options, *, gone: bool
) -> None:
    cluster = await rollout.cluster()
    await _require_reached(rollout, text, name, gone=gone)
    cluster.absent.add(name)
    await cluster.settled()
    await cluster.move_leader_off(name, parsed(rollout.text))
    await retire(rollout, text, name, options, gone=gone)


async def tell_others(rollout: Rollout, name: str) -> None:
    """At once: the restarts take minutes, and may fail."""
    await rollout.install_keys([one for one in rollout.places if one.name != name and one.runs])


def _tell_what_remains(rollout: Rollout, text: str, name: str, *, gone: bool) -> None:
    """Of a machine that has not deleted its files."""
    if gone:
        revocation.tell_known_secrets(parsed(text), name)
        folder = KeyFolder(rollout.home.path, parsed(rollout.text), "deployed")
        for gap in revocation.remaining_access(folder, name):
            report(gap, style="yellow")


async def require_empty(rollout: Rollout, node: str) -> None:
    if groups := owned(await (await rollout.cluster()).status(), node):
        cure = f"run `holdfast node drain {node}` until it exits with 0"
        raise HoldfastError(f"still owns {', '.join(groups)}", place=node, cure=cure)


async def _require_reached(rollout: Rollout, text: str, name: str, *, gone: bool) -> None:
    """The machine must answer over ssh; or, if it is said to be gone, be silent in the cluster."""
    if gone:
        if heard(await (await rollout.cluster()).status(), parsed(text), name):
            cure = f"leave --gone out; or, if it is in other hands, `holdfast keys revoke {name}`"
            raise HoldfastError("is still heard", place=name, cure=cure)
        return
    try:
        await rollout.home.remote(text, name).run(
            rollout.steps.inspect_machine, rollout.home.bundle(text, name)
        )
    except NoAnswer as error:
        error.cure += "; if that machine is off and will never start again, give --gone"
        raise


async def retire(rollout: Rollout, text: str, name: str, options: Options, *, gone: bool) -> None:
    remote, cluster = rollout.home.remote(text, name), parsed(text)
    if not gone:
        report(f"{name}: stopping Holdfast on {remote.address}")
        await remote.run(rollout.steps.leave, rollout.home.bundle(text, name))
    bus = (await rollout.cluster()).bus
    if not await status_where(bus, lambda now: not heard(now, cluster, name), options.timeout):
        cure = "find the machine that runs under this name, and switch it off"
        raise HoldfastError("is still heard", place=name, cure=cure)


async def set_voters(*places: str, options: Options = USUAL) -> int:
    """Give the votes to these places. All are restarted twice, one at a time; groups keep running.

    If it is interrupted, run it again.

    Parameters
    ----------
    places
        An odd number of the cluster's hosts and witnesses, from 3 to 15.
    """
    names = " ".join(places).replace(",", " ").split()
    async with begin(options, "voters set") as rollout:
        rollout.text = final = cluster_file.with_voters(await rollout.in_use(), names)
        await rollout.survey()
        rollout.need_all()
        if old := to_leave([parsed(one.found["text"]).cluster for one in rollout.places], names):
            report(f"asking for a majority of {', '.join(old)}, and one of {', '.join(names)}")
            await _round(rollout, cluster_file.with_voters(final, old, names))
            await _agreed(rollout, {*old, *names}, options.timeout)
            report(f"the voters are {', '.join(names)}: dropping the old list")
        await _round(rollout, final)
        await rollout.finish()
    return 0


def to_leave(found: list[Cluster], wanted: list[str]) -> list[str]:
    """The list that the first round leads away from, by what the places have; empty if that round
    is over, not needed, or called off before it reached them all. Raises HoldfastError."""
    if any(set(one.voters) == set(wanted) and not one.next_voters for one in found):
        return []
    for one in found:
        if one.next_voters and set(one.next_voters) != set(wanted):
            cure = f"finish it first: holdfast voters set {' '.join(one.next_voters)}"
            raise HoldfastError("another change is under way", place="the voters", cure=cure)
    return found[0].voters


async def _round(rollout: Rollout, text: str) -> None:
    rollout.text = text
    await rollout.survey()
    await rollout.prepare()
    await rollout.change()


async def _agreed(rollout: Rollout, voters: set[str], timeout: float) -> None:
    def behind(status: StatusReply) -> list[str]:
        notices = {one: status.notices.get(one, "it does not vote") for one in sorted(voters)}
        return [f"{one}: {notice}" for one, notice in notices.items() if notice != AGREED]

    cluster = await rollout.cluster()
    if not await status_where(cluster.bus, lambda status: not behind(status), timeout):
        problem = f"have not changed over: {'; '.join(behind(await cluster.status()))}"
        raise HoldfastError(problem, place="the voters", cure=AGAIN)
