"""A rollout as a command of its own: its `--dry-run`, its `--reason`, and whether it was needed."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from holdfast.applied.local_file import edited_settings
from holdfast.client.recording import record_reason
from holdfast.client.terminal import report
from holdfast.config.live import fixed
from holdfast.console.deploy import machine, previous, previous_facts
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.drivers import Place, side_by_side
from holdfast.console.deploy.light_remote import LightRemote
from holdfast.console.deploy.remote import NoAnswer, NoRelease
from holdfast.console.deploy.rollout import Rollout, begin
from holdfast.console.deploy.running import Options
from holdfast.console.frame.endings import OnlyPlanned, Unchanged
from holdfast.console.provision import key_list
from holdfast.keys import outdated


@asynccontextmanager
async def operation(
    options: Options, name: str, package: Path | None = None, kept: str = ""
) -> AsyncIterator[Rollout]:
    """As `begin`. Raises Unchanged at the end if no place has needed anything."""
    async with begin(options, name, package, kept) as rollout:
        yield rollout
    if not rollout.changed:
        raise Unchanged
    if options.reason:
        await record_reason(rollout.home.which, name, options.reason)


async def require_previous(rollout: Rollout) -> dict[str, previous.Facts]:
    """Refuse a cluster with anything older than the previous release, and return the facts.

    A machine that does not answer stops the command. One that is shut out is not asked, and gets
    its software anew when it returns.
    """
    home = rollout.home

    async def gather(name: str) -> previous.Facts:
        remote = home.remote(rollout.text, name)
        if not isinstance(remote, LightRemote):
            installed = machine.ETC / machine.CLUSTER
            failed, said = await remote.shell(f"test ! -e {installed} || echo {installed}")
            if failed:
                raise remote.no_answer(said)
            if str(installed) not in said:  # A blank machine may not be able to run steps yet.
                return previous.Facts()
        return await remote.run(previous_facts.gather, bool(home.settings().image))

    names = home.admitted(parsed(rollout.text))
    machines = dict(zip(names, await side_by_side(map(gather, names)), strict=True))
    previous.require_previous(machines)
    outdated.refuse(home.path)
    return machines


async def preview(rollout: Rollout, *changes: str) -> None:
    """With `--dry-run`, show what each place would get, and raise OnlyPlanned.

    To be examined, a machine may get a release, which nothing uses and which is reported.
    `changes` say what the command is for, if every service has to restart for it.
    Raises HoldfastError if the state of the cluster forbids the restarts.
    """
    if not rollout.options.dry_run:
        return
    for sentence in changes:
        report(sentence, "bold")
    names = rollout.home.admitted(parsed(rollout.text))
    found = await side_by_side(_examine(rollout, name, all_stale=bool(changes)) for name in names)
    for name, (sentence, _) in zip(names, found, strict=True):
        report(f"  {name} {sentence}")
    rollout.places = [place for _, place in found if place]
    if any(one.runs and one.stale for one in rollout.places):
        moves = "move if needed" if rollout.options.may_move else "keep running"
        moves = "move off each host first" if rollout.options.move else moves
        report(f"The places restart one at a time, and the groups {moves}.")
        await rollout.permit()
    raise OnlyPlanned("nothing is changed")


async def _examine(rollout: Rollout, name: str, *, all_stale: bool) -> tuple[str, Place | None]:
    remote, place = rollout.home.remote(rollout.text, name), None
    if name in key_list.places_in(rollout.home.path):  # an inspection needs the place's keys
        with suppress(NoAnswer, NoRelease):
            place = await rollout.inspect(name)
    if place is None:
        failed, said = await remote.shell("true")
        if failed:
            raise remote.no_answer(said)
        return "gets Holdfast, and is started", None
    place.environment = place.found["environment"]
    if not (place.runs and place.environment):
        return "is started" if place.environment else "gets Holdfast, and is started", place
    place.files, place.stale = rollout.home.bundle(rollout.text, name), place.found["running"]
    if not all_stale:
        stale = await remote.run(rollout.steps.check, place.files, place.environment)
        place.stale = [one for one in stale if one != machine.WORKLOADS]
    if place.stale:
        return f"restarts {', '.join(place.stale)}", place
    theirs, ours = parsed(place.found["text"]), parsed(rollout.text)
    if fixed(theirs, ours) or edited_settings(theirs, ours, None):
        return "has other settings than this folder: see `holdfast config plan`", place
    return "needs no restart", place
