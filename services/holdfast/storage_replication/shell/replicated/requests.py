"""Carries out and answers operators' requests for a replicated volume."""

from collections.abc import Awaitable, Callable

from holdfast import clock
from holdfast.codes import Code, Coded, code_of
from holdfast.config.volumes import size_in_bytes
from holdfast.errors import HoldfastError
from holdfast.ids import uuid7
from holdfast.storage_replication.control import FallBack, State
from holdfast.storage_replication.core import membership, transitions
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.replicated.client import Client
from holdfast.storage_replication.shell.replicated.renewal import renew
from holdfast.storage_replication.shell.reports import Cause, created, set_changed
from holdfast.volumes import LOSS_VALID_FOR, VolumeRecord
from holdfast.wire.volumes import (
    AcceptLoss,
    ChangeMember,
    CreateVolume,
    FallBackVolume,
    RepairVolume,
    ResizeVolume,
    ResolveSplit,
    VerifyVolume,
    VolumeAnswer,
    VolumeRequest,
)

WITHIN = 8.0
"""Seconds for one step."""
GROW_WITHIN = 30.0
FALL_BACK_WITHIN = 30.0
"""Seconds: more than a data path takes to say that it goes on."""
CREATE_WITHIN = 30.0
"""Seconds: a cluster that has just been started may still be making the bucket."""


Compare = Callable[[VerifyVolume | RepairVolume, Cause], Awaitable[str]]


async def carry_out(
    agent: Agent, request: VolumeRequest, compare: Compare | None = None
) -> VolumeAnswer:
    """To its end, or to where it goes on by itself. A refusal is an answer, not an exception.

    `compare` begins a verify or a repair.
    """
    cause = agent.reports.request_received(request)
    try:
        text = await _done(agent, request, cause, compare)
    except HoldfastError as error:
        text, code = f"{error.problem}; {error.cure}", code_of(error.problem)
        return VolumeAnswer(ok=False, text=text, incident=cause.incident, code=code)
    return VolumeAnswer(ok=True, text=text, incident=cause.incident)


async def _done(agent: Agent, request: VolumeRequest, cause: Cause, compare: Compare | None) -> str:
    match request:
        case CreateVolume():
            return await _create(agent, request, cause)
        case ChangeMember(action="renew"):
            return await renew(agent, cause)
        case ChangeMember():
            return await _member(agent, request, cause)
        case ResizeVolume():
            return await _resize(agent)
        case VerifyVolume() | RepairVolume():
            assert compare is not None
            return await compare(request, cause)
        case FallBackVolume():
            return await _fall_back(agent, cause)
        case AcceptLoss():
            return await _accept_loss(agent, request)
        case ResolveSplit():
            place = f"volume {agent.volume}"
            raise ChangeRefused("it has no split brain", place=place, cure="nothing is to be done")


async def _create(agent: Agent, request: CreateVolume, cause: Cause) -> str:
    copy = agent.copy
    if (present := agent.record) is not None:
        return _created(present, copy.node, request)
    if problem := copy.of_another_record(""):
        raise ChangeRefused(
            problem,
            place=f"volume {agent.volume}",
            cure="run `holdfast rebuild --new-records`",
        )
    record = membership.create(
        agent.volume,
        uuid7(),
        size_in_bytes(copy.config.size),
        list(copy.config.members),
        copy.node,
        overwrite=request.overwrite,
    )
    try:
        await agent.record_store.create(
            record, within=CREATE_WITHIN, owes=lambda _, first: created(first, copy.node, cause)
        )
    except ChangeRefused:
        if (present := agent.record) is None:
            raise
        return _created(present, copy.node, request)
    return f"{record.size} bytes, with the content that {copy.node} has"


def _created(record: VolumeRecord, node: str, request: CreateVolume) -> str:
    """It was made before, by itself or by somebody. Raises ChangeRefused if that is not what is
    asked for: the node's content is not the volume's, or others are to lose what they hold."""
    whole = ", ".join(record.in_sync)
    if node not in record.in_sync or request.overwrite:
        raise ChangeRefused(
            f"it exists already, with the content that {whole} has",
            place=f"volume {record.volume}",
            cure="`holdfast volume status` shows it; a copy that does not start because it holds "
            "data: `holdfast volume members remove`, then `add --overwrite`",
        )
    return f"it exists already: {record.size} bytes, with the content that {whole} has"


async def _member(agent: Agent, request: ChangeMember, cause: Cause) -> str:
    state, _, _ = served(agent)
    node, member = agent.copy.node, request.member
    if request.action == "add":
        if member not in agent.copy.hosts:
            raise ChangeRefused(
                f"the cluster file names no member {member}",
                place=f"volume {agent.volume}",
                cure=f"add `[volumes.{agent.volume}.members.{member}]` with `holdfast config edit`",
            )
        await agent.member_sync.settled(within=WITHIN)  # of an earlier membership nothing is left
        await agent.record_store.change(
            agent.volume,
            lambda now: membership.add_member(
                now, node, state.epoch, member, overwrite=request.overwrite
            ),
            within=WITHIN,
            owes=lambda _, after: set_changed(after, node, "added", member, cause),
        )
        agent.member_sync.wake()
        return f"{member} gets a copy now; `holdfast volume status` shows how far it is"
    await agent.record_store.change(
        agent.volume,
        lambda now: membership.remove_member(now, node, state.epoch, member),
        within=WITHIN,
        owes=lambda _, after: set_changed(after, node, "removed", member, cause),
    )
    await agent.member_sync.settled(within=WITHIN)
    return f"{member} keeps its data, but is no longer a copy of the volume"


async def _resize(agent: Agent) -> str:
    """The volume grows by itself. This waits for that."""
    _, _, record = served(agent)
    wanted, place = size_in_bytes(agent.copy.config.size), f"volume {agent.volume}"
    if wanted < record.size:
        raise ChangeRefused(
            f"it has {record.size} bytes, the cluster file says {wanted}",
            place=place,
            cure="a volume only grows: set `size` to what it has, or more",
        )
    if not await agent.growth.settled(within=GROW_WITHIN):
        raise ChangeRefused(
            f"it has not grown yet: {agent.growth.problem or 'its data path does not answer'}",
            place=place,
            cure="every copy needs room for the new size; the volume then grows by itself",
        )
    if served(agent)[2].size == record.size:
        problem = f"there is nothing to grow: it has the {wanted} bytes of the configuration in use"
        raise ChangeRefused(
            Coded(problem, Code.NOTHING_TO_GROW),
            place=place,
            cure="raise `size` with `holdfast config edit`, which also grows it",
        )
    return f"it has grown to {wanted} bytes"


async def _fall_back(agent: Agent, cause: Cause) -> str:
    client = agent.supervisor.client
    state = agent.supervisor.state
    if client is None or state is None:
        raise _no_data_path(agent)
    if state.connected:
        raise ChangeRefused(
            f"the primary keeps the copy on {agent.copy.node} up to date",
            place=f"volume {agent.volume}",
            cure="let its resync end",
        )
    if not (state.resyncing and state.fallback):
        raise ChangeRefused(
            f"the copy on {agent.copy.node} "
            + ("has nothing to go back to" if state.resyncing else "has no unfinished resync"),
            place=f"volume {agent.volume}",
            cure="let the resync end; if no other copy has the data, restore it from a backup"
            if state.resyncing
            else f"start its group with `--on {agent.copy.node} --accept-loss`, as a last resort",
        )
    await agent.record_store.change(
        agent.volume, lambda now: transitions.fall_back(now, agent.copy.node), within=WITHIN
    )
    done = await client.order(
        lambda n: FallBack(id=n, epoch=state.epoch, incident=cause.incident, cause=cause.event),
        within=FALL_BACK_WITHIN,
    )
    if done.warning:
        return "begun; `holdfast volume status` shows how far it is, `volume_fell_back` the end"
    return "the copy is as it was before its resync began"


async def _accept_loss(agent: Agent, request: AcceptLoss) -> str:
    node = agent.copy.node
    state = agent.supervisor.state
    if state is None:
        raise _no_data_path(agent)
    if agent.record is not None:
        transitions.require_restored(agent.record, node)  # no fallback cures that
    if state.resyncing:
        raise ChangeRefused(
            f"the copy on {node} is inconsistent",
            place=f"volume {agent.volume}",
            cure=f"`holdfast volume fallback {agent.volume} {node}` first",
        )
    await agent.record_store.change(
        agent.volume,
        lambda now: transitions.accept_loss(
            now, node, request.operator, request.stated, now=clock.read()
        ),
        within=WITHIN,
    )
    return f"{node} may be promoted within {LOSS_VALID_FOR / 60:g} minutes"


def served(agent: Agent) -> tuple[State, Client, VolumeRecord]:
    """Raises ChangeRefused if the volume is not served here."""
    state, client, record = agent.supervisor.state, agent.supervisor.client, agent.record
    if state is None or client is None or record is None or state.role != "primary":
        raise ChangeRefused(
            f"the volume is not served on {agent.copy.node}",
            place=f"volume {agent.volume}",
            cure="ask the node that runs the group; start the group if none does",
        )
    return state, client, record


def _no_data_path(agent: Agent) -> ChangeRefused:
    return ChangeRefused(
        agent.supervisor.problem, place=f"volume {agent.volume}", cure=f"see {agent.copy.folder}"
    )
