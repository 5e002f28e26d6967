"""`holdfast rebuild`: a whole cluster again, after a rescue or the loss of its keys."""

import dataclasses
import os
from pathlib import Path
from typing import Annotated, NoReturn

from cyclopts import Parameter

from holdfast.client import recording
from holdfast.client.arguments import Yes
from holdfast.client.connection import state_folder
from holdfast.client.terminal import report
from holdfast.config.light_witness import LightWitness
from holdfast.config.load import load
from holdfast.console.deploy import cluster_file, custody
from holdfast.console.deploy.archives import Source, is_archive
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.flags import Fence
from holdfast.console.deploy.home import LAST_PACKAGE, SETTINGS, Home, Settings, exclusive
from holdfast.console.deploy.machine import CLUSTER, as_bytes, as_text
from holdfast.console.deploy.remote import Remote
from holdfast.console.deploy.rollout import begin
from holdfast.console.deploy.running import AGAIN, USUAL, Options
from holdfast.console.disaster import (
    key_folder,
    local,
    rebuild_plan,
    sighting,
    sources,
    survivors,
)
from holdfast.console.disaster import new_records as recreating
from holdfast.console.disaster.rebuild_plan import NEW_KEYS, Plan
from holdfast.console.disaster.replacement import Replacement, confirm_off
from holdfast.console.disaster.survivors import Machines, Survivor
from holdfast.console.frame.endings import Unchanged, confirm
from holdfast.console.frame.results import framed
from holdfast.console.keys.rotation import procedure as rotation
from holdfast.console.provision.files import delete_folder, folder, unwritable
from holdfast.console.provision.unfinished import rotating
from holdfast.errors import HoldfastError
from holdfast.ids import uuid7
from holdfast.keys.operators import REGISTER
from holdfast.structs import replace


@Parameter(name="*")
@dataclasses.dataclass(frozen=True, kw_only=True)
class How:
    """What the new cluster is made from."""

    source: Annotated[str | None, Parameter(name="--from")] = None
    """The surviving host whose configuration is used, as [USER@]ADDRESS. The default is this
    host."""
    package: Path | None = None
    """The archive for blank machines. The default is the package or release of this command."""
    fence: Fence = ()
    new_records: bool = False
    """Create new ownership records because the old ones are lost, even though a leader answers."""
    discard: tuple[str, ...] = ()
    """Give up this host's writes, when both a rescued host and its old cluster have written. You
    can repeat this flag."""


AS_FOUND = How()


@framed
async def rebuild(
    *places: str, how: How = AS_FOUND, yes: Yes = False, options: Options = USUAL
) -> int:
    """Rebuild the whole cluster with new keys, after a rescue or when the keys are lost.

    The command works over ssh, installs blank machines, and deletes no data. After a rescue or
    without a majority, it creates new ownership records for the surviving data and restarts the
    groups once. Otherwise the groups keep running. The keys are written to --state, by default a
    folder named after the cluster in your home folder. If the command is interrupted, run it again.

    The command exits with 0 if the cluster is rebuilt and healthy or needs no rebuild, 1 if you
    decline or `holdfast status` still finds a problem, and 2 after a refusal or an error.

    Parameters
    ----------
    places
        Places whose machine has a new address, such as alpha=10.0.0.7.
    """
    addresses = dict(cluster_file.pair(one, "PLACE") for one in places)
    named = state_folder(options.state) if options.state or "HOLDFAST_HOME" in os.environ else None
    archive = how.package if how.package and is_archive(how.package) else None
    software = Source(archive, named / LAST_PACKAGE if named else None)
    source, user = await _source(how.source, named, addresses, software)
    home = _home(named, parsed(source.text()).cluster.name)
    options = dataclasses.replace(options, state=home)
    plan = rebuild_plan.unfinished(home)
    if plan and not plan.agrees_with(addresses, how.fence, how.discard):
        report("The plan of an interrupted rebuild is not followed, because this command differs.")
        plan = None
    if plan:
        machines = await survivors.find(parsed(as_text(plan.text)), user, software)
        if any(survivor.mark().running() for survivor in machines.survivors.values()):
            plan = None  # a rescue has come after it
    if not plan:
        text = cluster_file.with_machines(source.text(), addresses, how.fence)
        machines = await survivors.find(parsed(text), user, software)
    resumed = plan is not None
    try:
        if plan:
            report("An interrupted rebuild goes on, with its plan.")
            await confirm("Go on?", yes=yes, dry_run=options.dry_run)
        else:
            plan = replace(await _plan(text, source, machines, how, user), reason=options.reason)
            if not plan.new_records and (home / REGISTER).exists():
                _not_needed(plan, home)
            report("\n".join(rebuild_plan.lines(plan, machines, home)))
            await confirm("Rebuild it?", yes=yes, dry_run=options.dry_run)
            with exclusive(folder(home)):
                plan = await _prepare(plan, home, machines, how, options)
        return await _carry_out(plan, home, how, options, resumed=resumed)
    except OSError as error:
        raise unwritable(Path(error.filename or home), error) from error


async def _source(
    given: str | None, home: Path | None, addresses: dict[str, str], software: Source
) -> tuple[Survivor, str]:
    """The host of `--from`, and the user for ssh. A place's name stands for its address."""
    here, cure = local.find(), "run this as root on a surviving host, or give --from ADDRESS"
    if not (given := given or (here.place if here else "")):
        raise HoldfastError("no place is found here", place="this machine", cure=cure)
    user, _, name = given.rpartition("@")
    user = user or (Home(home).settings().ssh_user if home else "root")
    Settings(ssh_user=user).check()
    known = (
        here.cluster
        if here
        else load(home / CLUSTER)
        if home and (home / CLUSTER).exists()
        else None
    )
    addresses = {n: one.address for n, one in (known.places() if known else {}).items()} | addresses
    found = await survivors.look_at(Remote(name, addresses.get(name, name), user, source=software))
    if found is None:
        raise HoldfastError("is a blank machine", place=name, cure=cure)
    return found, user


def _home(named: Path | None, cluster: str) -> Path:
    home = named or state_folder(Path.home() / cluster)
    other = (home / CLUSTER).exists() and load(home / CLUSTER).cluster.name != cluster
    if other or (home / "place.env").exists() or (home / "failover_decider.nk").exists():
        problem, cure = (
            "belongs to another cluster, or to a place",
            "give a new folder with --state",
        )
        raise HoldfastError(problem, place=str(home), cure=cure)
    return home


async def _plan(text: str, source: Survivor, machines: Machines, how: How, user: str) -> Plan:
    rebuild_plan.require_majority(text, machines)
    for name in {source.place, *how.discard} - machines.survivors.keys():
        cure = (
            f"the survivors are {', '.join(machines.survivors)}; give new addresses as NAME=ADDRESS"
        )
        raise HoldfastError("is not found at its address", place=name, cure=cure)
    for name, survivor in machines.survivors.items():
        newer = survivor.rebuilt().epoch > source.rebuilt().epoch and not survivor.mark().id
        if newer and not source.mark().id and name not in how.discard:
            cure = f"run `holdfast replace {source.place}` with the folder of that rebuild"
            problem = f"belongs to the cluster from before the rebuild that {name} has had"
            raise HoldfastError(problem, place=source.place, cure=cure)
    left, old = any(one.mark().id for one in machines.survivors.values()), parsed(source.text())
    plan = Plan(
        id=uuid7(),
        text=as_bytes(text),
        source=source.place,
        user=user,
        reason="",
        new_records=True,
        blank=machines.blank,
        absent=machines.absent,
        fence=list(how.fence),
        discard=list(how.discard),
        rescues=[one for host in machines.survivors.values() for one in host.mark().rescues],
    )
    up = await sighting.with_bus(old)
    if not (how.new_records or left):
        with source.keys() as keys:
            if any((await sighting.ask_leader(old, source.place, keys, up)).values()):
                rebuild_plan.require_votes_of_survivors(old, machines)
                return replace(plan, new_records=False)
    # A light witness runs no groups, and has no majority once the survivors are halted.
    for name in (n for n in up if n not in machines.survivors and not LightWitness.of(old, n)):
        problem = f"its old machine at {old.places()[name].address} is on, and may run groups"
        raise HoldfastError(problem, place=name, cure="switch it off, or leave it its place")
    chosen = sources.choose(parsed(text), machines.survivors, how.discard)
    stopped = sources.find_stopped(parsed(text), machines.survivors, source.place)
    text = cluster_file.with_disabled(text, [*sources.without_data(parsed(text), chosen), *stopped])
    return replace(plan, text=as_bytes(text), copies=chosen)


def _not_needed(plan: Plan, home: Path) -> NoReturn:
    for name in plan.blank:
        cure = f"run `holdfast replace {name}`; if these keys are outdated, give a new --state"
        problem, command = "has keys, and the cluster has a leader", f"holdfast replace {name}"
        raise HoldfastError(problem, place=str(home), cure=cure, command=command)
    report(f"nothing was changed: the cluster has a leader, and {home} has keys")
    report("For lost records give --new-records, and for outdated keys a new folder with --state.")
    raise Unchanged


async def _prepare(plan: Plan, home: Path, machines: Machines, how: How, options: Options) -> Plan:
    """Make the keys, and halt the survivors if need be. An interruption begins anew."""
    delete_folder(home / rebuild_plan.FOLDER)
    folder(home / rebuild_plan.FOLDER)
    out, source = home / NEW_KEYS, machines.survivors[plan.source]
    settings = key_folder.settings_of(source, plan.user)
    if (home / SETTINGS).exists():
        settings = replace(
            Home(home).settings(), image=settings.image, ssh_user=plan.user, exposed={}
        )
    if plan.new_records:
        key_folder.with_new_keys(out, text := as_text(plan.text), machines)
    else:
        key_folder.with_old_keys(out, text := source.text(), machines, source)
    key_folder.complete(out, text, machines, settings, home)
    if plan.new_records:
        staged = dataclasses.replace(options, state=out)
        async with begin(staged, "rebuild", how.package) as rollout:
            plan = await recreating.halt(rollout, plan, machines)
    plan.store(home)
    return plan


async def _carry_out(plan: Plan, home: Path, how: How, options: Options, *, resumed: bool) -> int:
    with exclusive(home):
        key_folder.put_in_place(home / NEW_KEYS, home, home / "before-rebuild" / plan.id)
    if not plan.new_records:
        await _with_old_records(plan, home, how.package, options)
    async with begin(options, "rebuild", how.package) as rollout:
        if plan.new_records:
            await recreating.start(rollout, plan, resumed=resumed)
        bus, file = (await rollout.cluster()).bus, parsed(rollout.text)
        for count, one in list(enumerate(plan.rescues, 1))[plan.recorded :]:
            about = {"group": one.group, "node": one.node, "by": one.operator, "at": one.at}
            await recording.record(bus, file, "rescue", **about, reason=one.reason, loss=one.loss)
            replace(plan, recorded=count).store(home)
        about = {"source": plan.source, "records": "new" if plan.new_records else "kept"}
        await recording.record(
            bus, file, "rebuild", **about, discard=",".join(plan.discard), reason=plan.reason
        )
        delete_folder(home / rebuild_plan.FOLDER)
        report(f"The cluster is rebuilt. Its folder is {home}", style="green")
        custody.warn(home)
        missing = key_folder.missing_channel_files(home, file)
        healthy = await (await rollout.cluster()).conclude(missing)
    for name in plan.absent:
        report(f"When {name} has a machine again: holdfast replace {name} --state {home}")
    return 0 if healthy else 1


async def _with_old_records(plan: Plan, home: Path, package: Path | None, options: Options) -> None:
    """Get in with the new operator's key, replace the lost places, and then all old keys."""
    wanted = parsed(as_text(plan.text))
    if not rotating(home):
        async with begin(options, "rebuild", package) as rollout:
            for name in wanted.places().keys() - {*plan.blank, *plan.absent}:
                files = rollout.home.bundle(rollout.text, name)
                await rollout.home.remote(rollout.text, name).run(rollout.steps.install_keys, files)
            for name in (*plan.absent, *plan.blank):
                if name not in rollout.home.admitted(wanted):
                    await confirm_off(rollout, name)
        for name in plan.blank:
            async with begin(options, f"replace {name}", package) as rollout:
                in_use, address = await rollout.in_use(), {name: wanted.places()[name].address}
                rollout.text = cluster_file.with_machines(in_use, address, plan.fence)
                found = await survivors.look_for(wanted, name, plan.user, rollout.home.source)
                job = Replacement(rollout, in_use, name, found, options)
                job.plan(await (await rollout.cluster()).status())
                await job.carry_out(plan.reason)
    how = rotation.How(yes=True, pause=False, timeout=options.timeout)
    what = rotation.What(everything=not rotating(home))
    if await rotation.carry_out((), what, how, Home(home).which):
        raise HoldfastError("the lost keys still count", place="rebuild", cure=AGAIN)
