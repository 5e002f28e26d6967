"""The checks of the cluster as a whole, by its configuration and what its leader says. Pure."""

from collections.abc import Iterator

from holdfast.client import rehearsals
from holdfast.client.findings import findings
from holdfast.config import machines
from holdfast.config.agent_table import why_no_proof
from holdfast.config.light_witness import LightWitness
from holdfast.config.model import LogChannel
from holdfast.console.deploy import preflight
from holdfast.console.deploy.machine import unit_name
from holdfast.console.doctor.evidence import Evidence, Verdict
from holdfast.wire.comparisons import cure_of

_NO_FILE = Verdict("skip", "there is no cluster file", "give one with --config")


def _not_running(evidence: Evidence) -> Verdict:
    return Verdict("skip", "no leader answers" if evidence.leaderless else "--host asks no cluster")


def places(evidence: Evidence) -> Iterator[Verdict]:
    """Who answered."""
    if evidence.leaderless:
        yield Verdict("fail", evidence.leaderless.problem, evidence.leaderless.cure)
    for name, one in evidence.unexamined.items():
        if evidence.keys and name in evidence.keys.shut_out:
            cure = f"`holdfast keys admit {name}` when it is repaired; or remove or replace it"
            yield Verdict("fail", "it is shut out", cure, name)
        elif (
            not one.skipped
            and evidence.cluster
            and (light := LightWitness.of(evidence.cluster, name))
        ):
            yield Verdict("fail", one.problem, light.advice, name)
        else:
            yield Verdict("skip" if one.skipped else "fail", one.problem, one.cure, name)
    for name in evidence.examined:
        if name not in evidence.unexamined:
            yield Verdict("pass", "examined", place=name)


def keys(evidence: Evidence) -> Iterator[Verdict]:
    """A nats-server that has loaded an older list of keys still accepts what was revoked since."""
    found = {name: one.facts.keys for name, one in evidence.examined.items()}
    loaded = {name: revision for name, revision in found.items() if revision is not None}
    newest = max([evidence.keys.revision if evidence.keys else 0, *loaded.values()])
    if not (loaded and newest):
        yield Verdict("skip", "no nats-server shows a list of keys")
        return
    for name, revision in loaded.items():
        if revision < newest:
            text = f"its list of keys is behind: it has revision {revision}, not {newest}"
            cure = "`holdfast deploy`; in a manual setup, copy its keys and run `bus-config` anew"
            yield Verdict("fail", text, cure, name)
        else:
            yield Verdict("pass", "its list of keys is the newest", place=name)
    for name in sorted(found.keys() - loaded.keys()):
        yield Verdict("skip", "it does not tell which list its nats-server has", place=name)


def backup(evidence: Evidence) -> Iterator[Verdict]:
    """Keys that only one machine has are lost with it."""
    if evidence.custody is None:
        yield Verdict("skip", "only the folder of `holdfast init` shows who has its keys")
    elif not evidence.custody:
        yield Verdict("pass", "the keys that this command uses have a second copy")
    for text, cure in evidence.custody or ():
        yield Verdict("warn", text, cure)


def configuration(evidence: Evidence) -> Iterator[Verdict]:
    """What `holdfast config check` says."""
    if (judged := evidence.judged) is None:
        yield _NO_FILE
        return
    for one in judged.problems:
        yield Verdict("fail", f"{one.key}: {one.problem}", one.cure)
    for text in judged.weaknesses:
        yield Verdict("warn", text, "change the configuration, unless you accept that")
    if not (judged.problems or judged.weaknesses):
        yield Verdict("pass", "`config check` finds nothing")


def health(evidence: Evidence) -> Iterator[Verdict]:
    """What `holdfast status` says, the probes included."""
    if evidence.running is None:
        yield _not_running(evidence)
        return
    problems = [
        Verdict(
            "fail" if one.wrong else "warn",
            one.text,
            f"`{one.command}`" if one.command else "see `holdfast status` and `holdfast health`",
        )
        for one in findings(evidence.running.status)
    ]
    yield from problems or [Verdict("pass", "`status` and the probes find nothing")]


def rollout(evidence: Evidence) -> Iterator[Verdict]:
    """What `holdfast deploy` and `holdfast upgrade` ask before they restart anything."""
    if evidence.running is None:
        yield _not_running(evidence)
        return
    status = evidence.running.status
    problems = [
        Verdict("warn", f"an upgrade would not begin: {one.key} {one.problem}", one.cure)
        for one in preflight.in_maintenance(status)
    ]
    if preflight.health_problems(status):
        text = "an upgrade would not begin: the cluster is not healthy"
        problems.append(Verdict("warn", text, "cure what the check `health` names"))
    yield from problems or [Verdict("pass", "the cluster is fit for an upgrade")]


def groups(evidence: Evidence) -> Iterator[Verdict]:
    """What `holdfast try` says of each group."""
    if evidence.running is None or evidence.cluster is None:
        yield _not_running(evidence)
        return
    enabled = [name for name, group in evidence.cluster.groups.items() if group.enabled]
    problems = []
    for name in enabled:
        again = f"`holdfast try {name}`"
        if name not in evidence.running.tried:
            problems.append(Verdict("skip", f"no answer about {name} in time", again))
        for one in evidence.running.tried.get(name, []):
            cure = f"correct that, then {again}"
            if one.unable:
                text = f"cannot {'stop' if one.runs else 'run'} {name}: {one.unable}"
                problems.append(Verdict("fail", text, cure, one.node))
            elif one.not_live:
                text = f"cannot migrate {name} live: {one.not_live}"
                problems.append(Verdict("warn", text, cure, one.node))
            about = f"runs {name}, but" if one.runs else f"may not start {name}:"
            problems += [
                Verdict("warn", f"{about} {text}", cure, one.node) for text in one.obstacles
            ]
    well = Verdict("pass", "every group could run on each of its nodes")
    yield from problems or [well if enabled else Verdict("skip", "no group is enabled")]


def setup(evidence: Evidence) -> Iterator[Verdict]:
    """Whether a standby has come to differ from the owner, as the leader has just found."""
    if evidence.running is None:
        yield _not_running(evidence)
        return
    problems = []
    for name, tried in evidence.running.tried.items():
        for one in tried:
            if one.differs is None:
                text, cure = f"its setup of {name} could not be compared", "see its log of recovery"
                problems.append(Verdict("skip", text, cure, one.node))
            elif one.differs:
                cure = cure_of(name, one.differs)
                problems.append(Verdict("warn", f"in {name}, {one.differs}", cure))
    yield from problems or [Verdict("pass", "no standby is seen to have come to differ")]


def rehearsed(evidence: Evidence) -> Iterator[Verdict]:
    """The last rehearsal of each standby. The doctor starts none."""
    if evidence.running is None:
        yield _not_running(evidence)
        return
    found = evidence.running.status.rehearsals
    for one in found:
        if warnings := list(rehearsals.warnings(one)):
            yield from (Verdict("warn", text, cure) for text, cure in warnings)
        else:
            text = ": ".join(filter(None, [one.group, rehearsals.brief(one), one.reason]))
            yield Verdict("pass" if one.outcome == "passed" else "skip", text, place=one.node)
    groups = evidence.cluster.groups if evidence.cluster else {}
    movable = {name for name, group in groups.items() if group.enabled and len(group.nodes) > 1}
    if untried := sorted(movable - {one.group for one in found}):
        text = f"no standby has rehearsed {', '.join(untried)}"
        yield Verdict("skip", text, f"`holdfast rehearse {untried[0]}`")
    elif not found:
        yield Verdict("skip", "no group has a standby")


def attachments(evidence: Evidence) -> Iterator[Verdict]:
    """Which way the file systems on replicated volumes take to their data paths."""
    if evidence.running is None:
        yield _not_running(evidence)
        return
    # No warning: the kernel may lack the driver, and then there is nothing to do.
    hints = {"FUSE": "; unless SELinux enforces, nbd-client and the nbd driver would be faster"}
    found = [
        Verdict(
            "pass",
            f"{one.pulse.volume} is mounted through {way}{hints.get(way, '')}",
            place=one.node,
        )
        for one in evidence.running.status.volumes
        if (way := one.pulse.attached_by)
    ]
    yield from found or [Verdict("skip", "no replicated volume is reported as mounted")]


def moved(evidence: Evidence) -> Iterator[Verdict]:
    """Only a move shows that a group works on another node."""
    running, cluster = evidence.running, evidence.cluster
    if running is None or cluster is None:
        yield _not_running(evidence)
        return
    if running.ran_on is None:
        yield Verdict("skip", "the record cannot be read", "try again; see `holdfast status`")
        return
    movable = {n: g.nodes for n, g in cluster.groups.items() if g.enabled and len(g.nodes) > 1}
    owners = {one.group: [one.owner] for one in running.status.groups if one.runs}
    problems = [
        Verdict(
            "warn",
            f"the record shows no move of {name}, so its failover is untested",
            f"`holdfast switchover {name}`, at a time when a short outage does no harm",
        )
        for name, nodes in movable.items()
        if len({*running.ran_on.get(name, []), *owners.get(name, [])} & {*nodes}) < 2
    ]
    well = Verdict("pass", "every group has run on at least two nodes")
    yield from problems or [well if movable else Verdict("skip", "no group could move")]


def fence_power(evidence: Evidence) -> Iterator[Verdict]:
    """A host that loses power is failed over only if something can still prove it off."""
    if (cluster := evidence.cluster) is None:
        yield _NO_FILE
        return
    for name, node in cluster.nodes.items():
        levels = [level for level in node.fence_levels() if not any(map(why_no_proof, level))]
        if node.watchdog is not None and machines.watchdog_proves(cluster, name):
            yield Verdict("pass", "its watchdog covers a loss of power", place=name)
        elif why := machines.without_proof(cluster, name):
            problem, _, cure = why.partition(": ")
            yield Verdict("fail", problem, cure, name)
        elif not levels:
            text = "nothing proves it off, so a frozen host may run a group twice"
            yield Verdict("warn", text, "add a fence device or a watchdog", name)
        elif why := machines.unprovable(cluster, name):
            yield Verdict("warn", why, "add a fence device for the machine's power", name)
        elif machines.devices_share_power(cluster, name):
            yield Verdict("warn", *machines.SHARED_POWER, name)
        else:
            yield Verdict("pass", "a level of its fence devices is outside the host", place=name)


def notifications(evidence: Evidence) -> Iterator[Verdict]:
    """Whether somebody would hear of a failure."""
    if evidence.cluster is None:
        yield _NO_FILE
        return
    channels = evidence.cluster.notifications.channels.values()
    cure = "see the log of the notifier, and try `holdfast notify test CHANNEL`"
    complaints = evidence.running.channels if evidence.running else []
    problems = [Verdict("fail" if one.wrong else "warn", one.text, cure) for one in complaints]
    if all(isinstance(one, LogChannel) for one in channels):
        cure = "add one for mail or chat under [notifications]"
        unheard = Verdict("warn", "no channel tells a person of a failure", cure)
        problems = [unheard, *(problems if channels else ())]
    if channels and _no_notifier_at_boot(evidence):
        cure = f"`systemctl enable {unit_name('notifier')}` on two places"
        problems.append(Verdict("fail", "no place starts a notifier after a reboot", cure))
    works = ", and a notifier runs" if evidence.running else ""
    yield from problems or [Verdict("pass", f"a channel is configured{works}")]


def _no_notifier_at_boot(evidence: Evidence) -> bool:
    assert evidence.cluster is not None
    found = [one.facts for one in evidence.examined.values()]
    return len(found) == len(evidence.cluster.places()) and all(
        one.system is not None
        and one.system.installed == "systemd"
        and one.units is not None
        and one.units.get(unit_name("notifier")) != "enabled"
        for one in found
    )
