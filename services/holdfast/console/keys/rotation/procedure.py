"""`holdfast keys rotate`: replace keys, the route token or the authority while groups run."""

from dataclasses import dataclass
from typing import Annotated

from cyclopts import Parameter

from holdfast.client.arguments import Timeout, Yes
from holdfast.client.connection import Which
from holdfast.client.terminal import report
from holdfast.console.frame.endings import OnlyPlanned, Refusal, agrees
from holdfast.console.keys import distribution
from holdfast.console.keys.distribution import KeyFolder
from holdfast.console.keys.rotation import plan, record, scope
from holdfast.console.keys.rotation.plan import Phase, Rotation, Scope, Step
from holdfast.console.keys.rotation.run import PlacesBehind, Run
from holdfast.console.progress import Progress
from holdfast.errors import HoldfastError
from holdfast.structs import replace

_DOING = {
    Phase.TRUST: "trust the old and the new keys",
    Phase.HAND_OUT: "write the new folders of people and programs",
    Phase.USE: "use the new keys",
    Phase.DROP: "drop the old keys",
    Phase.RETIRE: "fix what the operators' old keys have signed",
}


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class What:
    """What is replaced besides the keys of those who are named."""

    token: bool = False
    """Replace the route token, with which the nats-servers admit each other."""
    authority: bool = False
    """Replace the certificate authority, and with it everybody's keys."""
    everything: Annotated[bool, Parameter(name="--all")] = False
    """Replace all keys, the route token and the authority."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class How:
    """How far the command goes."""

    plan: Annotated[bool, Parameter(name=["--dry-run", "--plan"])] = False
    """Only show the plan, or the progress of an unfinished rotation."""
    yes: Yes = False
    pause: Annotated[bool, Parameter(negative="--no-pause")] = True
    """Pause once people's new folders are written, so that they can fetch them in time."""
    finish: bool = False
    """Continue after the pause. The old folders then stop working."""
    copied: bool = False
    """Continue after you have copied the files that the last run asked for to their place."""
    move_if_needed: bool = False
    """Has no effect: every volume loads new certificates while it is in use."""
    timeout: Timeout = 180.0
    """How long to wait for the cluster at each step, such as 90s or 5m."""


NAMES_ONLY, USUAL = What(), How()


async def carry_out(names: tuple[str, ...], what: What, how: How, which: Which) -> int:
    """Begin or resume a rotation. Returns the exit code, unless it ends early."""
    with distribution.opened(which) as folder:
        wanted = scope.chosen(
            folder, names, token=what.token, authority=what.authority, everything=what.everything
        )
        begun = record.read(folder.path)
        run = Run(folder, begun or _new(folder, wanted, how), how.timeout)
        _require_same(run, wanted)
        _show(run)
        if how.plan:
            raise OnlyPlanned
        if begun is None:
            await run.permit()
            if not (how.yes or await agrees("Replace them?")):
                report("nothing was changed; in a script, give --yes")
                raise Refusal
            places = run.rotation.places
            run.rotation = record.begin(folder.path, folder.cluster, wanted, places)
        else:
            await run.permit_again()
        return await _go_on(folder, run, how)


def _new(folder: KeyFolder, wanted: Scope, how: How) -> Rotation:
    if wanted == Scope():
        unfinished = how.finish or how.copied
        raise HoldfastError(
            "no rotation is unfinished" if unfinished else "nothing is named",
            place="keys rotate",
            cure="name a place, an operator, `reader` or an NBD client, or give --token, "
            "--authority or --all",
        )
    return Rotation(scope=wanted, places=scope.order(folder))


def _require_same(run: Run, wanted: Scope) -> None:
    begun = run.rotation.scope
    left = replace(begun, holders=[one for one in begun.holders if one not in run.absent])
    if wanted not in (Scope(), left):
        raise HoldfastError(
            f"another rotation is unfinished, of {_described(begun)}",
            place="keys rotate",
            cure="finish it first: `holdfast keys rotate --finish`",
        )


def _described(replaced: Scope) -> str:
    parts = [f"the keys of {', '.join(replaced.holders)}"] if replaced.holders else []
    parts += ["the route token"] if replaced.token else []
    return "; ".join([*parts, *(["the authority"] if replaced.authority else [])])


def _show(run: Run) -> None:
    report(f"To be replaced: {_described(run.rotation.scope)}", style="bold")
    steps, left = plan.steps(run.rotation, run.absent), run.remaining()
    for number, phase in enumerate(dict.fromkeys(one.phase for one in steps), 1):
        where = [
            f"{one.place or 'here'}{'' if one in left else ' (done)'}"
            for one in steps
            if one.phase is phase
        ]
        report(f"  {number}. {_DOING[phase]}: {', '.join(where)}")
    if people := run.rotation.people():
        report(f"These need their folders anew: {', '.join(people)}")


async def _go_on(folder: KeyFolder, run: Run, how: How) -> int:
    total = len(plan.steps(run.rotation, run.absent))
    # Only the pause of an earlier run gave people the time.
    stops = how.pause and not (how.finish and plan.pauses(run.rotation))
    copied = run.rotation.prepared if how.copied else None
    try:
        with Progress("keys rotate", total, steps=True) as progress:
            while (left := run.remaining()) and not (stops and plan.pauses(run.rotation)):
                progress.update(total - len(left), note=_named(left[0]))
                await run.take(left[0], copied=left[0] == copied)
    except HoldfastError as error:
        _report_stop(folder, run, error)
        return 1
    if run.remaining():
        report("Paused: the old and the new keys both work.", style="green")
        _report_folders(folder, run.rotation, "Whoever has a copy of these must fetch it anew:")
        report("Then end the old keys: holdfast keys rotate --finish")
        return 0
    record.end(folder.path)
    report(f"done: replaced {_described(run.rotation.scope)}", style="green")
    _report_folders(folder, run.rotation, "Copies of these from before the rotation are useless:")
    if run.rotation.scope.authority:
        report(
            "Copies from the pause work, but trust the old authority until they get this ca.pem."
        )
    report("Earlier backups hold the old keys: make a new one with `holdfast backup`.")
    return 0


def _named(step: Step) -> str:
    return f"{step.place}: {_DOING[step.phase]}" if step.place else _DOING[step.phase]


def _report_stop(folder: KeyFolder, run: Run, error: HoldfastError) -> None:
    report(f"stopped at {_named(run.remaining()[0])}", style="yellow")
    behind = error.causes if isinstance(error, PlacesBehind) else {error.place: error}
    for place, cause in behind.items():
        report(f"{place}: {cause.problem}", style="yellow")
        report(f"cure: {cause.cure}")
    if isinstance(error, PlacesBehind):
        if folder.setup != "manual":
            report("When the place can be reached, run this command again.")
        report("If you bring the files there yourself, go on with: holdfast keys rotate --copied")
    report("The rotation can stay at this step: every key in use is trusted.")


def _report_folders(folder: KeyFolder, rotation: Rotation, heading: str) -> None:
    if rotation.people():
        report(heading)
    for holder in rotation.people():
        report(f"  {folder.path / holder}")
