"""`holdfast node add` and `remove`, `witness`, `voters set`: change the places and their votes.

New voters take two rounds of restarts: after the first every service asks for both majorities, and
the voters change over by themselves (`holdfast.lease.reconfiguration`). The second drops the old
list.
"""

from pathlib import Path

from holdfast.client.terminal import report
from holdfast.console.deploy import cluster_file
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.flags import NO_FENCING, NOT_LIGHT, Fencing, Light
from holdfast.console.deploy.operation import operation, preview
from holdfast.console.deploy.running import USUAL, Options
from holdfast.console.frame.endings import Unchanged
from holdfast.console.frame.results import framed
from holdfast.console.membership import (
    add_place,
    await_agreement,
    require_empty,
    require_reached,
    retire,
    retire_witness,
    roll_out,
    tell_others,
    tell_what_remains,
    to_leave,
)
from holdfast.console.provision import key_list, shutting_out
from holdfast.errors import HoldfastError

UNFENCED_FOR = 86_400.0
"""Seconds in which a removal that was cut short can be finished."""


@framed
async def add_node(
    node: str,
    package: Path | None = None,
    /,
    *,
    fencing: Fencing = NO_FENCING,
    distant: bool = False,
    options: Options = USUAL,
) -> int:
    """Add a host without a vote.

    Holdfast restarts on the other places, one at a time, while the groups keep running.

    The command exits with 0 if the host is in the cluster, and 2 after a refusal or an error.

    Parameters
    ----------
    node
        The new host, such as gamma=10.0.0.4.
    package
        The archive of the cluster's version. You do not need this with the deb or rpm package.
    distant
        The host is at a second site. Its copies are asynchronous, and it never takes over
        automatically.
    """
    name, address = cluster_file.pair(node, "NODE")
    async with operation(options, f"node add {name}", package) as rollout:
        in_use = await rollout.in_use()
        rollout.text = cluster_file.with_node(in_use, name, address, fencing, distant=distant)
        await add_place(rollout, in_use, name)
    report(f"To let a group run on {name}, add it to the group's `nodes`: holdfast config edit")
    return 0


@framed
async def add_witness(
    witness: str,
    package: Path | None = None,
    /,
    *,
    light: Light = NOT_LIGHT,
    options: Options = USUAL,
) -> int:
    """Add a witness. It has no vote until `holdfast voters set` gives it one.

    The command exits with 0 if the witness is in the cluster, and 2 after a refusal or an error.

    Parameters
    ----------
    witness
        The new witness, such as arbiter=10.0.0.9.
    package
        The archive of the cluster's version. You do not need this with the deb or rpm package.
    """
    name, address = cluster_file.pair(witness, "WITNESS", "arbiter=10.0.0.9")
    async with operation(options, f"witness add {name}", package) as rollout:
        in_use = await rollout.in_use()
        known = parsed(in_use).witnesses.get(name)
        rollout.text = cluster_file.with_witness_at(in_use, name, address, light)
        if known not in (None, parsed(rollout.text).witnesses[name]):
            cure = "choose another name, or move it with `holdfast witness replace`"
            raise HoldfastError("the cluster has such a witness", place=name, cure=cure)
        await add_place(rollout, in_use, name)
    return 0


@framed
async def remove_node(node: str, /, *, gone: bool = False, options: Options = USUAL) -> int:
    """Remove a host or witness that has no groups and no vote.

    Its services are stopped and its keys are revoked. Its data is kept.

    The command exits with 0 if the place is removed, even if it already was, and 2 after a refusal
    or an error.

    Parameters
    ----------
    node
        The host or witness.
    gone
        Do not contact the machine, because it is permanently off.
    """
    async with operation(options, f"node remove {node}") as rollout:
        in_use, cluster = await rollout.in_use(), await rollout.cluster()
        if node in parsed(in_use).cluster.all_voters():
            cure = "give its vote to another place first: `holdfast voters set`"
            raise HoldfastError("has a vote", place=node, cure=cure)
        # The folder's file has it until a removal is complete.
        if node not in parsed(in_use).places() | parsed(rollout.text).places():
            if node in key_list.shut_out(rollout.home.path):
                raise Unchanged(f"{node} is removed already")
            cure = f"one of: {', '.join(parsed(in_use).places())}"
            raise HoldfastError("there is no such place", place=node, cure=cure)
        await require_empty(rollout, node)
        rollout.text = cluster_file.without_node(in_use, node)
        cluster.absent.add(node)
        await preview(rollout, f"{node} is removed, and its keys are revoked. Its data stays.")
        rollout.changed = True
        await rollout.survey()
        await rollout.prepare()
        # A machine that is shut out is not contacted: it may be in other hands.
        gone = gone or node in key_list.shut_out(rollout.home.path)
        if node in parsed(in_use).places():
            await require_reached(rollout, in_use, node, gone=gone)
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
        tell_what_remains(rollout, in_use, node, gone=gone)
    return 0


@framed
async def replace_witness(
    witness: str,
    package: Path | None = None,
    /,
    *,
    light: Light = NOT_LIGHT,
    gone: bool = False,
    options: Options = USUAL,
) -> int:
    """Move a witness to a new machine, under the same name and with new keys. Groups keep running.

    The command exits with 0 if the witness runs on the new machine, and 2 after a refusal or an
    error.

    Parameters
    ----------
    witness
        The witness's name and the new machine's address, such as witness=10.0.0.9.
    package
        The archive of the cluster's version. You do not need this with the deb or rpm package.
    gone
        Do not contact the old machine, because it is permanently off.
    """
    name, address = cluster_file.pair(witness, "WITNESS", "witness=10.0.0.9")
    async with operation(options, f"witness replace {name}", package) as rollout:
        in_use, cluster = await rollout.in_use(), await rollout.cluster()
        if name not in parsed(in_use).witnesses:
            cure = "keep the old witness's name, or use `witness add` and `holdfast voters set`"
            raise HoldfastError("is no witness", place=name, cure=cure)
        rollout.text = cluster_file.with_witness_at(in_use, name, address, light)
        folder, old = rollout.home.path, parsed(in_use).witnesses[name].address
        moves = parsed(rollout.text).witnesses[name] != parsed(in_use).witnesses[name]
        await preview(rollout, *[f"{name} moves to {address}, with new keys."] * moves)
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
            if moves:
                await retire_witness(rollout, in_use, name, options, gone=gone)
            if address != old:
                shutting_out.note_move(folder, name, old)
            cluster.absent.discard(name)
            if gone:
                rollout.home.take_operator_key(name, exposed=True)
            shutting_out.give_new_keys(folder, parsed(rollout.text), name)
            await tell_others(rollout, name)
        await rollout.change()
        await rollout.finish()
        shutting_out.note_move(folder, name, None)
        tell_what_remains(rollout, in_use, name, gone=gone)
    return 0


@framed
async def set_voters(*places: str, options: Options = USUAL) -> int:
    """Choose the places that vote.

    Holdfast restarts twice on every place, one place at a time, while the groups keep running. If
    the command is interrupted, run it again.

    The command exits with 0 if these places are the voters, and 2 after a refusal or an error.

    Parameters
    ----------
    places
        An odd number of the cluster's hosts and witnesses, from 3 to 15.
    """
    names = " ".join(places).replace(",", " ").split()
    async with operation(options, "voters set") as rollout:
        in_use = await rollout.in_use()
        rollout.text = final = cluster_file.with_voters(in_use, names)
        differs = set(names) != set(parsed(in_use).cluster.voters)
        await preview(rollout, *[f"{', '.join(names)} get the votes, in two rounds."] * differs)
        await rollout.survey()
        rollout.need_all()
        if old := to_leave([parsed(one.found["text"]).cluster for one in rollout.places], names):
            report(f"asking for a majority of {', '.join(old)}, and one of {', '.join(names)}")
            await roll_out(rollout, cluster_file.with_voters(final, old, names))
            await await_agreement(rollout, {*old, *names}, options.timeout)
            report(f"the voters are {', '.join(names)}: dropping the old list")
        await roll_out(rollout, final)
        await rollout.finish()
    return 0
