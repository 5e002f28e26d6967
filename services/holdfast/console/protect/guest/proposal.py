"""Proposes a group for a guest, checks it on the nodes, and prints it. Nothing is changed."""

from dataclasses import dataclass
from xml.etree import ElementTree

from msgspec import UNSET

from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.client.leader import read_status
from holdfast.client.terminal import Console
from holdfast.config import ClusterFile
from holdfast.config.capacity import refused
from holdfast.config.volume_check import replicated, volumes_of
from holdfast.config.volumes import size_in_bytes
from holdfast.console.protect import data_plan, firewalls, preflight, proposal, surveying
from holdfast.console.protect.draft import Draft, Found, appended, as_name, without
from holdfast.console.protect.guest import finding
from holdfast.console.protect.guest import plan as plans
from holdfast.console.protect.guest.disks import redirect
from holdfast.console.protect.guest.plan import Guest, Plan
from holdfast.console.protect.guest.switching import Switch, about
from holdfast.console.protect.proposal import GroupOptions
from holdfast.errors import HoldfastError
from holdfast.kinds.folders.task import printable
from holdfast.kinds.vm import definition, requirements
from holdfast.local.boot import boot_id
from holdfast.local.paths import COPIES
from holdfast.parsing.sizes import spelled
from holdfast.structs import replace
from holdfast.wire.surveys import MOST, Proposal, Surveyed


@dataclass(frozen=True, kw_only=True)
class Proposed:
    """`base` is the cluster file in use, without the group and with its volumes."""

    plan: Plan
    base: bytes
    problems: list[str]
    warnings: list[str]


async def propose(
    bus: Bus, now: configurations.Revision, found: Found, options: GroupOptions, switch: Switch
) -> Proposed:
    """Raises HoldfastError."""
    cluster, status = now.cluster(), await read_status(bus)
    home = next((one.node for one in status.nodes if one.boot == boot_id()), "")
    has = preflight.group_with(cluster, found.service)
    owner = next((one.owner for one in status.groups if one.group == has), None)
    if home not in (cluster.groups[has].nodes if has else cluster.nodes) or owner not in (
        home,
        None,
    ):
        where = owner or " or ".join(cluster.groups[has].nodes if has else cluster.nodes)
        problem = f"its group {has} does not run here" if has else "this host is no running node"
        raise HoldfastError(problem, place=found.title, cure=f"run this on {where}")
    whole = has is not None and preflight.whole(cluster.groups[has])
    with about(found.name):
        guest = await finding.inspect(switch, as_stored=whole)
        plan = _plan(now, found, guest, options, home)
        answers = await survey(bus, plan)
    if plan.stage == "new" and plans.not_live(plan, answers):
        plan = plan.with_keys(live_migration=UNSET)
    problems = [*plans.of_guest(plan, cluster), *plans.of_nodes(plan, answers)]
    base = without(now.text, has) if has else now.text
    if plan.stage == "begun":
        problems += preflight.of_begun(plan.draft, base, cluster)
    elif plan.stage == "new" and not problems:
        for key, volume in plan.volumes.items():
            base = appended(base, data_plan.volume_section(plan.draft.volumes[key], volume)).text
        new = appended(base, plan.draft.section()).cluster
        problems += [f"{one.problem}: {one.cure}" for one in refused(new, cluster)]
        problems += (await firewalls.closed_ports(bus, base, plan.draft))[0]
    # With a refusal, the reasons against a live migration would mostly repeat it.
    warnings = [] if problems else list(plans.warnings(plan, answers))
    differing = next((one.differing for one in status.groups if one.group == has), {})
    warnings += plans.replaced(plan, differing)
    return Proposed(plan=plan, base=base, problems=problems, warnings=warnings)


def _plan(
    now: configurations.Revision, found: Found, guest: Guest, options: GroupOptions, home: str
) -> Plan:
    cluster = now.cluster()
    has = preflight.group_with(cluster, found.service)
    group = has or options.group or as_name(found.name)
    nodes = (_nodes_of(cluster, has) if has else []) or options.nodes or list(cluster.nodes)
    proposal.check_names(cluster, None if has else group, nodes)
    nodes = list(dict.fromkeys([home, *nodes]))
    draft = Draft(group=group, nodes=nodes, found=found, address=None)
    if has and preflight.whole(cluster.groups[has]):
        return Plan(guest=guest, draft=draft, stage="protected")
    if has:
        return plans.begun(cluster, guest, draft)
    # An earlier group of that name may have left the records and files of its volumes.
    stem = f"{group[:40]}-{now.latest + 1}" if group in now.stopped else group[:50]
    folder = options.move.folder if options.move else COPIES
    plan = plans.new(cluster, guest, draft, stem=stem, folder=folder, move=bool(options.move))
    if plan.volumes:
        data_plan.check_members(nodes)
    for name in plan.draft.volumes.values():
        if name in cluster.volumes:
            cure = "give another name with --group"
            raise HoldfastError("it exists already", place=f"volume {name}", cure=cure)
    return plan


def _nodes_of(cluster: ClusterFile, group: str) -> list[str]:
    """Those that were chosen for the group, if the cluster file shows them."""
    if preflight.whole(cluster.groups[group]):
        return cluster.groups[group].nodes
    volumes = filter(None, map(replicated(cluster).get, volumes_of(cluster, group)))
    return next((list(one.members) for one in volumes), [])


async def survey(bus: Bus, plan: Plan, nodes: list[str] | None = None) -> dict[str, Surveyed]:
    """What the nodes say of the guest as it will be. Raises HoldfastError and ActionFailed."""
    guest = plan.guest
    switch = Switch(guest.name)
    needs = await requirements.needs(switch.domain, "--inactive")
    future = definition.parse(needs.definition)
    # After an interrupted switch, the definition may still name the volume of a pool.
    begun = {key: one.destination for key, one in switch.marks().items() if one.destination.export}
    for disk in future.iterfind("devices/disk"):
        redirect(disk, begun | plan.destinations)
    home = plan.draft.nodes[0]
    copies = [one.members[home].path for one in plan.volumes.values() if home in one.members]
    asked = Proposal(
        service=plan.section,
        guest=replace(needs, definition=ElementTree.tostring(future, encoding="unicode")),
        # These are copied, come with the group, or are refused by the plan.
        moving=[guest.layers[target][0] for target in guest.local][:MOST],
        paths=[*copies, *guest.shared][:MOST],
        copy=copies[0] if copies else "",
    )
    return dict(await surveying.ask(bus, asked, nodes or plan.draft.nodes))


def show(console: Console, proposed: Proposed) -> None:
    """The plan, and what speaks against it."""
    plan, draft = proposed.plan, proposed.plan.draft
    heading = {
        "new": f"is on {draft.nodes[0]}",
        "begun": "is being taken over; this resumes that",
        "protected": f"is in the group {draft.group} already",
    }
    console.print(f"{draft.found.title} {heading[plan.stage]}", style="bold")
    for sentence in plans.sentences(plan):
        console.print(printable(f"  {sentence}"))
    if plan.stage != "protected":
        console.print(f"\n{draft.section()}")
    for key, volume in plan.volumes.items():
        size, file = spelled(size_in_bytes(volume.size)), next(iter(volume.members.values())).path
        where = f"{file} on {', '.join(volume.members)}"
        console.print(printable(f"the volume {draft.volumes[key]}: {size}, in {where}"))
    for warning in proposed.warnings:
        console.print(printable(f"! {warning}"), style="yellow")
    for problem in proposed.problems:
        console.print(printable(f"refused: {problem}"), style="bold red")
    if not proposed.problems and plan.stage != "protected" and plan.guest.state.running:
        console.print("the guest keeps running: no downtime", style="bold")
