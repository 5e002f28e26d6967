"""`holdfast protect --follow`: gives an address to a service that runs on every node.

The group has only the address, so there is nothing to take over, and one configuration does it.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, replace
from ipaddress import ip_interface

import tomlkit

from holdfast.checks.names import endpoint
from holdfast.config import ClusterFile
from holdfast.config.capacity import refused
from holdfast.config.following import followers
from holdfast.console import verdict
from holdfast.console.frame.endings import confirm
from holdfast.console.protect import (
    disk_search,
    firewalls,
    further_checks,
    plan_text,
    port_check,
    preflight,
    reachability,
    routing,
)
from holdfast.console.protect.draft import Draft, Found, appended, as_name, inline_keys
from holdfast.console.protect.processes import outermost
from holdfast.console.protect.proposal import GroupOptions, check_names
from holdfast.console.protect.result import assess, deny, summary, unreached
from holdfast.console.protect.running import Run
from holdfast.console.protect.surveying import survey
from holdfast.errors import HoldfastError
from holdfast.kinds.folders.task import printable
from holdfast.kinds.section import Check, HttpCheck, TcpCheck
from holdfast.kinds.systemd.section import SystemdResource


@dataclass(frozen=True, kw_only=True)
class FollowingDraft(Draft):
    """A group whose address follows the found unit."""

    def section(self, *, alone: bool = False, managed: bool = True) -> str:
        """Return the group as TOML. It has no intermediate forms."""
        assert self.address is not None
        follows: dict[str, object] = {"unit": self.found.title}
        if chosen := self.checks[self.found.title]:
            follows["checks"] = listed = tomlkit.array().multiline(multiline=True)
            listed.extend(map(inline_keys, chosen))
        ports = {} if self.client_ports is None else {"client_ports": self.client_ports}
        resources = {"address": dict(inline_keys(self.address))}
        group = {"nodes": self.nodes, **ports, "follows": follows, "resources": resources}
        return tomlkit.dumps({"groups": {self.group: group}})


def check_options(found: Found, options: GroupOptions) -> None:
    """Raises HoldfastError for what cannot be combined with --follow."""
    if not isinstance(found.service, SystemdResource):
        cure = "write a group with `follows`: see `holdfast manual follow`"
        raise HoldfastError("--follow is only for systemd units", place=found.title, cure=cure)
    if options.address is None:
        raise HoldfastError("nothing would follow it", place="--follow", cure="add --address")
    given = {"--move-data": options.move, "--leave": options.leave, "--with": found.companions}
    for option in filter(given.get, given):
        raise HoldfastError("it does not go with --follow", place=option, cure="leave it out")


def refuse_takeover(cluster: ClusterFile, found: Found) -> None:
    """Raises HoldfastError if a group follows the unit, which a takeover would stop elsewhere."""
    for group in followers(cluster, found.title):
        cure = f"add --follow, or run `holdfast unprotect {group}` first"
        raise HoldfastError(f"the group {group} follows it", place=found.title, cure=cure)


async def protect(run: Run, found: Found, options: GroupOptions) -> int:
    """Show the plan, ask, and apply it. Raises HoldfastError."""
    cluster, console = run.now.cluster(), run.console
    if group := _repeated(cluster, found, options):
        console.print(f"the address of {group} follows {found.title} already")
        change = run.change(group)
        changed = await further_checks.add_named(change, found, yes=run.yes)
        return await run.end_repeated(change, found, options, changed=changed)
    chosen, advice = await _checks(found)
    draft, answers = await _drafted(run, found, options, chosen)
    accepted = options.any_firewall
    draft = firewalls.with_client_ports(run.now.text, draft, accepted=accepted)
    closed, doubts = await firewalls.closed_ports(run.bus, run.now.text, draft, accepted=accepted)
    extended = appended(run.now.text, draft.section())
    new = extended.cluster
    if not options.local_data:
        whole = await disk_search.searched(run.bus, cluster, found, draft.nodes, [])
        data = (one.path for one in whole.extras if one.nature == "data")
        found = replace(draft.found, written=outermost({*found.written, *data}))
        draft = replace(draft, found=found)
    problems = [
        *_problems(draft, cluster, answers, local_data=options.local_data),
        *(f"{one.problem}: {one.cure}" for one in refused(new, cluster)),
        *await routing.refusals(draft.address, draft.nodes[0]),
        *closed,
        *([] if accepted else await reachability.refusals(draft)),
    ]
    console.print(f"{found.title} keeps running on {', '.join(draft.nodes)}", style="bold")
    console.print("  only the address moves; Holdfast neither starts nor stops the service")
    (console if run.dry_run else run.details).print(f"\n{draft.section()}")
    for warning in (*preflight.warnings(draft, answers), *advice, *doubts):
        console.print(printable(f"! {warning}"), style="yellow")
    plan_text.refuse(console, problems)
    await confirm("Protect it?", yes=run.yes, dry_run=run.dry_run, refused=bool(problems))

    takeover = run.takeover(draft, run.now.text)
    await takeover.require_watchdog()
    try:
        await takeover.apply(extended, "its address follows it")
        await takeover.start(run.timeout)
    except HoldfastError, asyncio.CancelledError:
        await takeover.undo()
        raise
    draft = replace(draft, checks=await further_checks.identify(takeover, [found]))
    tried = await reachability.trial(run.bus, new, draft)
    problems = await assess(takeover, new, unreached(draft, tried), run.timeout)
    headline = f"\nthe address of {draft.group} follows {found.title}"
    console.print("" if problems else headline, style="bold green")
    for line in (*tried.lines(moves=True), *summary(draft, new, [], "")):
        console.print(printable(line))
    if problems:
        return deny(console, found, problems)
    console.print(f"to see it move: holdfast switchover {draft.group}")
    await verdict.mention(run.bus, new)
    return 0


def _repeated(cluster: ClusterFile, found: Found, options: GroupOptions) -> str | None:
    """Return the group whose address follows the unit already. Raises HoldfastError if a group
    runs the unit."""
    if group := preflight.group_with(cluster, found.service):
        problem = f"the group {group} runs it on one node"
        cure = f"run `holdfast unprotect {group}` first, and start it on every node"
        raise HoldfastError(problem, place=found.title, cure=cure)
    group = preflight.group_with(cluster, options.address) if options.address else None
    return group if group and group in followers(cluster, found.title) else None


async def _drafted(
    run: Run, found: Found, options: GroupOptions, chosen: list[Check]
) -> tuple[Draft, preflight.Answers]:
    cluster = run.now.cluster()
    group, nodes = options.group or as_name(found.name), options.nodes or list(cluster.nodes)
    check_names(cluster, group, nodes)
    answers = await survey(run.bus, found, options.address, nodes)
    if (home := preflight.home(found, answers)) is None:
        reasons = [f"{node}: {one.unable or 'not this host'}" for node, one in answers.items()]
        cure = "fix that, and run this on one of the group's nodes"
        raise HoldfastError("; ".join(reasons), place=found.title, cure=cure)
    draft = FollowingDraft(
        group=group,
        nodes=list(dict.fromkeys([home, *nodes])),
        found=replace(found, notes=[]),
        address=options.address,
        checks={found.title: chosen},
    )
    return draft, answers


async def _checks(found: Found) -> tuple[list[Check], list[str]]:
    """Return the checks of the ports that speak HTTP, and what the operator should know of them.

    A proxy may pass any other connection on, to a server that bans clients which never log in.
    """
    chosen, advice = await port_check.choose(found, None)
    pages = [check for check in chosen if isinstance(check, HttpCheck)]
    if pages and (at := endpoint(pages[0])):
        return [TcpCheck(host=at[0], port=at[1]), *pages], advice
    return [], advice


def _problems(
    draft: Draft, cluster: ClusterFile, answers: preflight.Answers, *, local_data: bool
) -> Iterator[str]:
    """Yield the reasons to refuse. Pure."""
    assert draft.address is not None
    found, ip = draft.found, str(ip_interface(draft.address.address).ip)
    ports = {at[1] for at in map(endpoint, draft.checks[found.title]) if at}
    for node in draft.nodes:
        answer = answers[node]
        if answer.unable:
            yield f"{node}: {answer.unable}"
        elif not answer.running:
            start = f"systemctl enable --now {found.title}"
            yield f"{node}: {found.title} does not run: run `{start}` there"
        elif closed := ports - set(answer.ports_in_use):
            yield f"{node}: nothing answers on port {min(closed)}: configure it as on this node"
        if answer.address_in_use:
            taken = f"{draft.address.address} is in use, {answer.address_in_use}"
            yield f"{node}: {taken}: stop keepalived on every node, or choose a free address"
    if group := preflight.group_with(cluster, draft.address):
        yield f"{ip} belongs to the group {group}: choose a free address"
    if found.listeners and not any(one.serves(ip) for one in found.listeners):
        yield f"it would not answer at {ip}: let it listen on all addresses on every node"
    for path in [] if local_data else found.written:
        yield (
            f"it keeps data in {path}, which would not follow the address: give `--local-data` if "
            "each node may have its own, or protect it without --follow"
        )
