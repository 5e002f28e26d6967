"""The program that carries out one step of `holdfast group sync` on a node.

As a process of its own it cannot stall recovery's event loop. It reads a `Job`, and writes
`Done` or `Failed`. Without a job it only undoes an unfinished change.
"""

import asyncio
import contextlib
import sys
from pathlib import Path

import msgspec

from holdfast.checks import Setting
from holdfast.errors import HoldfastError
from holdfast.keys import sealing
from holdfast.kinds import registry
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.setup import setup_of
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import compared, mounts
from holdfast.local.environment import of_resource
from holdfast.recovery.sync import parcel, replacing, units
from holdfast.recovery.sync.entries import Scope
from holdfast.recovery.sync.job import Done, Job, journal_file
from holdfast.recovery.sync.receiving import Receiver
from holdfast.wire.file_sync import Failed, GiveKey, Outcome, Pack, Plan, Replace, Step

_AGAIN = "run the command again"


async def carry_out(job: Job) -> bytes:
    """Return the step's signed result. Raises HoldfastError, ActionFailed, OSError."""
    step: Step = msgspec.msgpack.decode(job.step, type=Step)
    if (step.name, step.group) != (job.name, job.group):
        raise HoldfastError("its request names another step", place=step.name, cure=_AGAIN)
    readers = []
    if isinstance(step, GiveKey):
        content = sealing.public_key(job.secret)
    elif isinstance(step, Pack):
        content, readers = await _pack(job, step), [step.target]
    else:
        content = sealing.seal(msgspec.msgpack.encode(await _receive(job, step)), step.reader)
    purpose = step.purpose(job.cluster, step.name, job.node, *readers)
    return msgspec.msgpack.encode(sealing.sign(content, purpose, Path(job.secrets, "recovery.nk")))


async def _pack(job: Job, step: Pack) -> bytes:
    key = _verify(job, step.key, step.target, step.purpose(job.cluster, "key", step.target))
    scope, found = await _survey(job)
    users = [unit.properties["User"] for unit in found if unit.properties["User"]]
    gathered = parcel.gather(scope, step.files, named=step.named, spared=step.spared, users=users)
    return sealing.seal(msgspec.msgpack.encode(gathered), key)


async def _receive(job: Job, step: Plan) -> Outcome:
    received = parcel.Parcel()
    if step.parcel:
        purpose = step.purpose(job.cluster, "pack", step.source, job.node)
        content = sealing.unseal(_verify(job, step.parcel, step.source, purpose), job.secret)
        received = msgspec.msgpack.decode(content, type=parcel.Parcel).relocated()
    changes = isinstance(step, Replace) or journal_file().exists()
    with replacing.locked() if changes else contextlib.nullcontext():
        scope, found = await _survey(job)
        receiver = Receiver(job, scope, received, found)
        if isinstance(step, Replace):
            return await receiver.carry_out(step.digest)
        return await receiver.plan(content=step.content)


def _verify(job: Job, result: bytes, node: str, purpose: list[str]) -> bytes:
    """Return the content of another node's result. Raises HoldfastError."""
    if node not in job.nodes:
        raise HoldfastError(f"it is no node of {job.group}", place=node, cure=_AGAIN)
    signed = msgspec.msgpack.decode(result, type=sealing.Signed)
    return sealing.verify(signed, purpose, f"recovery@{node}", Path(job.secrets))


async def _survey(job: Job) -> tuple[Scope, list[units.Unit]]:
    """Return where the group's files are on this node, and its units."""
    files, found = [*filter(compared.is_compared, job.read)], []
    for name, service in job.services.items():
        if service.is_guest or await registry.missing(service):
            continue
        files += (await setup_of(service)).files
        if not isinstance(service, SystemdResource):
            continue
        followed = job.follows if name == "follows" else None
        found += [
            units.Unit(
                name=unit,
                properties=properties,
                may_reload=job.is_owner or followed is not None,
                may_restart=followed is not None and not job.is_owner,
                own_checks=followed.checks if followed else (),
                setting=Setting(of_resource(job.group, name, 0, job.node)),
            )
            for unit, properties in (await units.read_daemons(service.name)).items()
        ]
    avoided = mounts.with_shared_storage(job.moving)
    return Scope(configuration=files, avoided=avoided, own=job.own), found


def main() -> None:
    """Carry out the job on standard input."""
    result: Done | Failed
    try:
        if given := sys.stdin.buffer.read():
            result = Done(asyncio.run(carry_out(msgspec.msgpack.decode(given, type=Job))))
        else:
            with replacing.locked():
                result = Done()
    except HoldfastError as error:
        result = Failed(problem=f"{error.place}: {error.problem}", cure=error.cure)
    except (ActionFailed, OSError, msgspec.DecodeError) as error:
        result = Failed(problem=str(error), cure=f"correct that, and {_AGAIN}")
    sys.stdout.buffer.write(msgspec.msgpack.encode(result))


if __name__ == "__main__":
    main()
