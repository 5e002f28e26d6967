"""The steps by which a place joins or leaves a running cluster, and the votes change hands."""

from holdfast.client.leader import LEADER_WITHIN, status_where
from holdfast.client.presence import heard
from holdfast.client.terminal import report
from holdfast.codes import Code
from holdfast.config.model import Cluster
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.operation import preview
from holdfast.console.deploy.ports import require_open
from holdfast.console.deploy.preflight import owned
from holdfast.console.deploy.remote import NoAnswer
from holdfast.console.deploy.rollout import Rollout
from holdfast.console.deploy.running import AGAIN, Options
from holdfast.console.keys import revocation
from holdfast.console.keys.distribution import KeyFolder
from holdfast.console.provision import key_list, shutting_out
from holdfast.errors import HoldfastError
from holdfast.wire import StatusReply


async def add_place(rollout: Rollout, in_use: str, name: str) -> None:
    """Bring a place into the cluster, or finish that."""
    new = name not in parsed(in_use).places()
    await preview(rollout, *[f"{name} joins the cluster, without a vote."] * new)
    if new:
        await rollout.try_new_certificates(also=name)
        # Also after an earlier attempt, which may have had another machine.
        shutting_out.give_new_keys(rollout.home.path, parsed(rollout.text), name)
        shutting_out.note_move(rollout.home.path, name, None)
    elif name in key_list.shut_out(rollout.home.path):
        raise HoldfastError("is shut out", place=name, cure=f"`holdfast keys admit {name}`")
    await rollout.survey()
    await require_open(parsed(rollout.text), rollout.places)
    await rollout.prepare()
    await rollout.change()
    await rollout.finish()


async def retire_witness(
    rollout: Rollout, text: str, name: str, options: Options, *, gone: bool
) -> None:
    cluster = await rollout.cluster()
    await require_reached(rollout, text, name, gone=gone)
    cluster.absent.add(name)
    await cluster.settled()
    await cluster.move_leader_off(name, parsed(rollout.text))
    await retire(rollout, text, name, options, gone=gone)


async def tell_others(rollout: Rollout, name: str) -> None:
    """At once: the restarts take minutes, and may fail."""
    await rollout.install_keys([one for one in rollout.places if one.name != name and one.runs])


def tell_what_remains(rollout: Rollout, text: str, name: str, *, gone: bool) -> None:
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


async def require_reached(rollout: Rollout, text: str, name: str, *, gone: bool) -> None:
    """The machine must answer over ssh; or, if it is said to be gone, be silent in the cluster."""
    if gone:
        bus, cluster = (await rollout.cluster()).bus, parsed(text)
        if not await status_where(bus, lambda now: not heard(now, cluster, name), LEADER_WITHIN):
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


async def roll_out(rollout: Rollout, text: str) -> None:
    rollout.text = text
    await rollout.survey()
    await rollout.prepare()
    await rollout.change()


async def await_agreement(rollout: Rollout, voters: set[str], timeout: float) -> None:
    def behind(status: StatusReply) -> list[str]:
        late = sorted(name for name in voters if not status.notice_says(name, Code.VOTERS_AGREED))
        return [f"{name}: {status.notices.get(name, 'it does not vote')}" for name in late]

    cluster = await rollout.cluster()
    if not await status_where(cluster.bus, lambda status: not behind(status), timeout):
        problem = f"have not changed over: {'; '.join(behind(await cluster.status()))}"
        raise HoldfastError(problem, place="the voters", cure=AGAIN)
