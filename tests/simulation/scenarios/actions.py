"""What a timed line of a scenario can do to the model of the cluster.

Each function is registered under the form of its line. A word in capitals is an argument, whose
valid values `scenario.py` checks.
"""

from collections.abc import Callable

from holdfast.config.model import ClusterFile
from holdfast.events.fields import Health, resource_entity
from holdfast.structs import replace
from holdfast.wire import Begun, GroupReport, Refused
from holdfast.wire.rehearsals import Standing
from holdfast.wire.requests import Seen
from tests.simulation.scenarios.local_recovery import LocalRecovery
from tests.simulation.scenarios.world import ScenarioWorld
from tests.support.recovery_world import GROUP, NODE
from tests.support.rehearsed import rehearsed

Reply = Begun | Refused
Action = Callable[..., Reply | None]
ACTIONS: dict[str, Action] = {}


def action(form: str) -> Callable[[Action], Action]:
    def register(function: Action) -> Action:
        ACTIONS[form] = function
        return function

    return register


# --- hosts and the network ------------------------------------------------------------------


@action("power-off NODE")
def power_off(world: ScenarioWorld, node: str) -> None:
    world.kill(node)


@action("shut-down NODE")
def shut_down(world: ScenarioWorld, node: str) -> None:
    world.shut_down(node)


@action("power-on NODE")
def power_on(world: ScenarioWorld, node: str) -> None:
    world.boot(node)
    if node in world.deciders:
        world.start_decider(node, world.hosts[node].boot)


@action("reboot NODE")
def reboot(world: ScenarioWorld, node: str) -> None:
    """A reset so short that no fence device sees the host off."""
    power_off(world, node)
    power_on(world, node)


@action("booting NODE TEXT")
def booting(world: ScenarioWorld, node: str, text: str) -> None:
    """Recovery reports that its host has not finished booting, and what it waits for."""
    world.hosts[node].booting = text


@action("booted NODE")
def booted(world: ScenarioWorld, node: str) -> None:
    world.hosts[node].booting = ""


@action("disconnect NODE")
def disconnect(world: ScenarioWorld, node: str) -> None:
    world.hosts[node].cut_off = True


@action("reconnect NODE")
def reconnect(world: ScenarioWorld, node: str) -> None:
    world.hosts[node].cut_off = False


@action("fence-device NODE fails")
def fence_device_fails(world: ScenarioWorld, node: str) -> None:
    world.fence_says[node] = lambda _: ("failed", "no route to the device")


# --- recovery on a host ---------------------------------------------------------------------


@action("recovery NODE freezes")
def recovery_freezes(world: ScenarioWorld, node: str) -> None:
    """The host and its monitor keep running."""
    world.hosts[node].frozen = True


@action("recovery NODE misses orders")
def recovery_misses_orders(world: ScenarioWorld, node: str) -> None:
    world.deaf.add(node)


@action("recovery NODE reports GROUP STATE")
def recovery_reports(world: ScenarioWorld, node: str, group: str, state: str) -> None:
    world.report(node, state, group)
    reason = {"failed": "its check fails", "unknown": "its probe gives no answer"}.get(state, "")
    reports = world.hosts[node].groups
    reports[group] = replace(reports[group], reason=reason)


@action("rehearsal of GROUP on NODE fails TEXT")
def rehearsal_fails(world: ScenarioWorld, group: str, node: str, text: str) -> None:
    reports = world.hosts[node].groups
    reports[group] = rehearsed(reports[group], Standing(outcome="failed", reason=text))


@action("rehearsal of GROUP on NODE passes")
def rehearsal_passes(world: ScenarioWorld, group: str, node: str) -> None:
    reports = world.hosts[node].groups
    reports[group] = rehearsed(reports[group], Standing(outcome="passed"))


@action("data of GROUP stays on NODE in TEXT")
def data_stays(world: ScenarioWorld, group: str, node: str, text: str) -> None:
    world.hosts[node].local_data[group] = {next(iter(world.file.groups[group].resources)): text}


@action("data of GROUP on NODE is settled")
def data_is_settled(world: ScenarioWorld, group: str, node: str) -> None:
    del world.hosts[node].local_data[group]


@action("instance of GROUP on NODE fails TEXT")
def instance_fails(world: ScenarioWorld, group: str, node: str, text: str) -> None:
    """The node's own instance of the service that the group follows."""
    world.instance(node, group, Health.FAILED, text)


@action("instance of GROUP on NODE cannot be checked TEXT")
def instance_is_unchecked(world: ScenarioWorld, group: str, node: str, text: str) -> None:
    world.instance(node, group, Health.DEGRADED, text)


@action("instance of GROUP on NODE works")
def instance_works(world: ScenarioWorld, group: str, node: str) -> None:
    world.instance(node, group, Health.OK)


@action("recovery NODE loses its journal")
def recovery_loses_its_journal(world: ScenarioWorld, node: str) -> None:
    reports = world.hosts[node].groups
    reports.update({name: GroupReport(group=name, epoch=0, state="stopped") for name in reports})


@action("recovery NODE omits GROUP")
def recovery_omits(world: ScenarioWorld, node: str, group: str) -> None:
    """Recovery runs with a cluster file that lacks the group."""
    world.forgotten.add((node, group))


@action("recovery NODE runs GROUP as NAME")
def recovery_runs_as(world: ScenarioWorld, node: str, group: str, name: str) -> None:
    """The group's resources still run under the name that an earlier cluster file gave it."""
    left = list(world.file.groups[group].resources)
    world.hosts[node].groups[name] = GroupReport(group=name, epoch=1, state="active", left=left)


@action(f"{GROUP} crashes on {NODE}")
def crashes(world: ScenarioWorld) -> None:
    """Recovery's real core handles the failure. No other group or node can be named."""
    _local_recovery(world).crash()


@action(f"{GROUP} is asked to restart on {NODE}")
def asked_to_restart(world: ScenarioWorld) -> None:
    _local_recovery(world).ask_for_restart()


@action(f"{GROUP} times out on {NODE} with NAME")
def times_out(world: ScenarioWorld, finding: str) -> None:
    """Until the resource is restarted. Each such line replaces the signals of the one before."""
    _local_recovery(world).time_out(finding)


@action(f"the service in the guest of {GROUP} breaks on {NODE}")
def service_breaks(world: ScenarioWorld) -> None:
    """From now on no start of that service succeeds, on any node."""
    _local_recovery(world).break_service()


@action(f"the guest of {GROUP} hangs on {NODE}")
def guest_hangs(world: ScenarioWorld) -> None:
    _local_recovery(world).hang()


def _local_recovery(world: ScenarioWorld) -> LocalRecovery:
    host = world.hosts[NODE]
    report = host.groups[GROUP]
    if not host.alive or report.state != "active":
        raise ValueError(f"{GROUP} is not active on {NODE}; move this line to a time when it is")
    if world.local_recovery is None or world.local_recovery.epoch != report.epoch:
        world.local_recovery = LocalRecovery(world)
    return world.local_recovery


@action("starts NODE hang")
def starts_hang(world: ScenarioWorld, node: str) -> None:
    world.hosts[node].start_hangs = True


@action("starts NODE OUTCOME")
def starts(world: ScenarioWorld, node: str, outcome: str) -> None:
    world.hosts[node].start_fails = outcome == "fail"
    world.hosts[node].start_hangs = False


@action("stops NODE OUTCOME")
def stops(world: ScenarioWorld, node: str, outcome: str) -> None:
    world.hosts[node].stop_fails = outcome == "fail"


# --- live migrations ------------------------------------------------------------------------


@action("migrations take SECONDS")
def migrations_take(world: ScenarioWorld, seconds: float) -> None:
    world.migrations.takes = seconds


@action("migrations fail TEXT")
def migrations_fail(world: ScenarioWorld, text: str) -> None:
    """Near their end, and the guest runs on. With an empty text they succeed again."""
    world.migrations.failure = text


@action("preflight NODE forbids migrations TEXT")
def preflight_forbids(world: ScenarioWorld, node: str, text: str) -> None:
    world.not_live[node] = text


# --- the monitor on a host ------------------------------------------------------------------


@action("probe NODE NAME fails TEXT")
def probe_fails(world: ScenarioWorld, node: str, probe: str, text: str) -> None:
    world.finds(node, probe, reason=text)


@action("probe NODE NAME warns TEXT")
def probe_warns(world: ScenarioWorld, node: str, probe: str, text: str) -> None:
    world.finds(node, probe, "degraded", reason=text)


@action("probe NODE NAME clears")
def probe_clears(world: ScenarioWorld, node: str, probe: str) -> None:
    world.finds(node, probe, "ok")


@action("neighbour NODE starves GROUP")
def neighbour_starves(world: ScenarioWorld, node: str, group: str) -> None:
    """The group's first resource waits for the processors, and its check times out."""
    entity = resource_entity(group, next(iter(world.file.groups[group].resources)))
    world.finds(node, "neighbour-cpu", "degraded", entity=entity, reason="batch takes the CPUs")
    world.finds(node, "http-0", entity=entity, reason="no answer in time", slow=True)


# --- storage --------------------------------------------------------------------------------


@action("storage NODE reaches VOLUME")
def storage_reaches(world: ScenarioWorld, node: str, volume: str) -> None:
    """Until this line, the node's storage service has reported nothing."""
    world.probe(node, volume, "")


@action("storage NODE loses VOLUME")
def storage_loses(world: ScenarioWorld, node: str, volume: str) -> None:
    world.probe(node, volume, "no path to the disk")


# --- the deciders and their store -----------------------------------------------------------


@action("deciders restart")
def deciders_restart(world: ScenarioWorld) -> None:
    for place, state in world.deciders.items():
        if state is not None:
            world.start_decider(place)


@action("deciders restart without NODE")
def deciders_restart_without(world: ScenarioWorld, node: str) -> None:
    """The node was deleted from the cluster file by hand, which `config apply` would refuse."""
    file = world.file
    nodes = {name: one for name, one in file.nodes.items() if name != node}
    groups = {
        name: replace(group, nodes=[one for one in group.nodes if one != node])
        for name, group in file.groups.items()
    }
    world.file = replace(file, nodes=nodes, groups=groups)
    deciders_restart(world)


@action("store stalls for SECONDS")
def store_stalls(world: ScenarioWorld, seconds: float) -> None:
    world.store_stalled_until = world.now + seconds


@action("store loses its records")
def store_loses_its_records(world: ScenarioWorld) -> None:
    world.records.clear()


@action("store is recreated")
def store_is_recreated(world: ScenarioWorld) -> None:
    world.records.clear()
    world.buckets_lost = "the bucket of the ownership records was recreated"


# --- operators ------------------------------------------------------------------------------


@action("operator apply SETTING")
def operator_apply(world: ScenarioWorld, file: ClusterFile) -> None:
    world.configure(file)


@action("operator start GROUP")
def operator_start(world: ScenarioWorld, group: str) -> Reply:
    return world.ask("start", group=group)


@action("operator stop GROUP")
def operator_stop(world: ScenarioWorld, group: str) -> Reply:
    return world.ask("stop", group=group)


@action("operator switchover GROUP NODE")
def operator_switchover(world: ScenarioWorld, group: str, node: str) -> Reply:
    return world.switch_over(group, node)


@action("operator switchover GROUP")
def operator_switchover_anywhere(world: ScenarioWorld, group: str) -> Reply:
    return world.switch_over(group, None)


@action("operator switchover GROUP NODE force")
def operator_switchover_force(world: ScenarioWorld, group: str, node: str) -> Reply:
    return world.switch_over(group, node, anyway=True)


@action("operator switchover GROUP seen on NODE at epoch NAME")
def operator_switchover_seen(world: ScenarioWorld, group: str, node: str, epoch: str) -> Reply:
    return world.switch_over(group, None, seen=Seen(owner=node, epoch=int(epoch)))


@action("operator switchover GROUP NODE offline")
def operator_switchover_offline(world: ScenarioWorld, group: str, node: str) -> Reply:
    return world.switch_over(group, node, offline=True)


@action("operator switchover GROUP NODE at SECONDS")
def operator_schedule(world: ScenarioWorld, group: str, node: str, at: float) -> Reply:
    return world.schedule(group, node, at)


@action("operator drain NODE")
def operator_drain(world: ScenarioWorld, node: str) -> Reply:
    """Only the first request of `node drain`. The switchovers that follow it are further lines."""
    return world.maintain("node", node, drain=True)


@action("operator maintenance on TARGET")
def operator_maintenance_on(world: ScenarioWorld, name: str) -> Reply:
    return world.maintain(_scope(world, name), name)


@action("operator maintenance off TARGET")
def operator_maintenance_off(world: ScenarioWorld, name: str) -> Reply:
    return world.maintain(_scope(world, name), name, on=False)


@action("operator clear TARGET")
def operator_clear(world: ScenarioWorld, name: str) -> Reply:
    return world.clear(_scope(world, name), name)


@action("operator fence confirm NODE")
def operator_fence_confirm(world: ScenarioWorld, node: str) -> Reply:
    return world.vouch("confirm", node)


@action("operator fence allow NODE")
def operator_fence_allow(world: ScenarioWorld, node: str) -> Reply:
    return world.vouch("allow", node)


@action("begin")
def begin(world: ScenarioWorld) -> None:
    """Changes nothing: the timeline shows what happens from the first timed line on."""


@action("end")
def end(world: ScenarioWorld) -> None:
    """The last line of every scenario."""


def _scope(world: ScenarioWorld, name: str) -> str:
    return "node" if name in world.file.nodes else "group"
