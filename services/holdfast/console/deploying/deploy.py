"""`holdfast deploy`, `holdfast upgrade`: all places, over ssh."""

from pathlib import Path

from holdfast.config.live import fixed, with_live
from holdfast.config.problem import ConfigError
from holdfast.console.deploying.bundle import parsed
from holdfast.console.deploying.doubts import not_rolling
from holdfast.console.deploying.installer import CLUSTER
from holdfast.console.deploying.package import read_package
from holdfast.console.deploying.rollout import USUAL, Options, Rollout, begin
from holdfast.console.deploying.running import say
from holdfast.errors import HoldfastError


async def deploy(package: Path | None = None, /, *, options: Options = USUAL) -> int:
    """Install and start every place over ssh, and wait until the cluster is healthy.

    In a running cluster it sets up places that are blank or have a new Python, and brings renewed
    certificates and changed fence devices to the others, one at a time. It can be run again at any
    time.

    Parameters
    ----------
    package
        For places without a working Holdfast: its wheel, or a folder with all wheels.
    """
    software = read_package(package) if package else None
    async with begin(options, "deploy") as rollout:
        await rollout.survey()
        voters = parsed(rollout.text).cluster.voters
        if sum(one.runs for one in rollout.places if one.name in voters) * 2 > len(voters):
            rollout.text = await _wanted(rollout)
            await rollout.prepare(software)
            await rollout.permit()
            await rollout.change()
        else:
            _require_one_file(rollout)
            await rollout.prepare(software)
            await rollout.start(rollout.places)
        await rollout.finish()
    return 0


async def upgrade(package: Path, /, *, options: Options = USUAL) -> int:
    """Bring every place to another version, newer or older, one place at a time.

    Groups keep running. It stops at the first problem, with exit code 2. Run it again to resume, or
    with the earlier package to go back.

    Parameters
    ----------
    package
        Holdfast's wheel, or a folder with all wheels.
    """
    software = read_package(package)
    async with begin(options, "upgrade") as rollout:
        rollout.need_systemd()
        rollout.text = await rollout.in_use()
        await rollout.survey()
        _require_one_file(rollout)
        rollout.need_all()
        await rollout.prepare(software, upgrade=True)
        await rollout.permit()
        await rollout.change()
        await rollout.finish(record=False)
    return 0


async def _wanted(rollout: Rollout) -> str:
    """The folder's file may be older than the cluster's, so it never changes groups."""
    in_use, file = await rollout.in_use(), str(rollout.home.path / CLUSTER)
    old, new = parsed(in_use), parsed(rollout.text)
    if not fixed(old, new):
        if old != new:
            say(f"the groups in use stay; the file that differs is kept as {file}.before")
        return in_use
    if problems := list(not_rolling(old, new)):
        raise ConfigError(file, problems)
    rollout.need_systemd()
    if with_live(old, new) != old:
        raise HoldfastError(
            "its groups, volumes, notifications or monitor are not those in use",
            place=file,
            cure="begin with the file of `holdfast config show`; `config apply` changes those",
        )
    return rollout.text


def _require_one_file(rollout: Rollout) -> None:
    for place in rollout.places:
        if place.found["text"]:
            for problem in fixed(parsed(place.found["text"]), parsed(rollout.text)):
                raise HoldfastError(
                    f"its cluster file differs in {problem.key}",
                    place=place.name,
                    cure=f"finish the command that was changing it, or {problem.cure}",
                )
