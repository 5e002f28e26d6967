"""What people are told in each scenario of the deciders' real cores."""

import pytest

from holdfast.config.model import ClusterFile
from holdfast.events import Draft, EventData
from holdfast.failover_decider.core.messages import Input
from holdfast.failover_decider.status.events import publications
from holdfast.failover_decider.status.summary import ChangeTracker, GroupSummary
from tests.simulation.scenarios import actions
from tests.simulation.scenarios.scenario import FOLDER, read
from tests.simulation.scenarios.world import ScenarioWorld
from tests.support.decider_world import cluster
from tests.support.listener import Listener, wall


class NotifiedWorld(ScenarioWorld):
    """The leader publishes what it sees, and a notifier reads every event."""

    def __init__(self, file: ClusterFile) -> None:
        self.listener = Listener(file, now=0.0)
        self._last: dict[str, EventData] = {}
        self._leader_saw = ("", ChangeTracker())
        self._looked = 0.0
        super().__init__(file)

    def feed(self, name: str, happened: Input) -> None:
        super().feed(name, happened)
        listener, state = self.listener, self.deciders[name]
        listener.now = self.now
        for _, place, draft in self.drafts:
            listener.take(draft, f"/test/{place}/failover_decider")
        self.drafts.clear()
        if state is not None and state.leading and state.records_loaded:
            listener.cluster = state.cluster
            if self._leader_saw[0] != name:
                self._leader_saw = (name, ChangeTracker())
            if self.now > self._looked:
                self._publish(name)
        if int(self.now) > int(self._looked):
            listener.look()
        self._looked = self.now

    def _publish(self, place: str) -> None:
        for one in self._leader_saw[1].changes(self.deciders[place], self.now):
            incident = f"incident/{one.group}" if isinstance(one, GroupSummary) else ""
            last = self._last.get(one.entity), self._last.get(incident)
            for each in publications(one, *last, wall(self.now), self.mint()):
                self._last[each.keep] = each.data
                began = each.after.incident if each.after else None
                draft = Draft(id=self.mint(), data=each.data, entity=one.entity, incident=began)
                self.listener.take(draft, f"/test/{place}/failover_decider")

    def mint(self) -> str:
        return self.listener.mint()


def told(name: str, then: float = 25.0) -> Listener:
    scenario = read(FOLDER / name / "scenario")
    world = NotifiedWorld(scenario.file)
    for step in scenario.steps:
        world.run(max(0.0, step.at - world.elapsed))
        step.action(world, *step.arguments)
    world.run(then)
    return world.listener


NOT = "one more loss would not be survived"
EXPECTED = {
    "owner_proven_dead": [
        "opened: alpha is lost; web moves to beta",
        f"ended: web answers on beta after 1.7 s; {NOT}",
    ],
    "fence_unproven": [
        "opened: alpha is lost; web waits for a person",
        f"ended: web answers on beta after 11.0 s; {NOT}",
    ],
    "mass_fencing": ["opened: delta and omega are lost; db and web wait for a person"],
    "restart_resource": [
        "opened: web has failed on alpha and is restarted there",
        "ended: web answers on alpha after 1.7 s; one more loss would be survived",
    ],
    "restart_resource-own_load": [
        "opened: web has failed on alpha and waits for a person",
        "ended: web answers on alpha after 60",
    ],
    "tried_again": [
        "opened: web has failed on alpha and waits for a person",
        f"ended: web answers on alpha after 30.3 s; {NOT}",
        "opened: alpha (redundancy): the cluster could not survive its loss: web may start",
    ],
    "noisy_neighbour": ["single: web moves to beta: a neighbour starves it on alpha"],
    "owner_leaves": [],
    "scheduled_switchover": [],
    "start_stopped": [],
}


@pytest.mark.parametrize("name", EXPECTED)
def test_a_scenario_gives_these_messages_and_no_other(name: str) -> None:
    titles = told(name).titles()
    assert len(titles) == len(EXPECTED[name]), titles
    assert all(map(str.startswith, titles, EXPECTED[name], strict=False)), titles


def test_a_person_is_woken_within_30_s_of_a_check_that_keeps_failing() -> None:
    world = NotifiedWorld(read(FOLDER / "restart_resource-own_load/scenario").file)
    world.run(5)
    actions.times_out(world, "own-load")
    world.run(10)
    assert world.listener.told == []
    world.run(10)
    (opened,) = world.listener.told
    assert opened.severity == "critical"
    assert opened.lines[0] == "Cause: the resource is slowed by its own load (own_load on alpha)"


def test_a_lost_host_with_many_groups_is_two_messages_however_long_it_stays_away() -> None:
    world = NotifiedWorld(cluster(groups=8))
    world.run(5)
    world.kill("alpha")
    world.run(25)
    world.listener.wait(7200, step=60)
    opened, ended = world.listener.told
    assert opened.title == "alpha is lost; 8 groups move to beta"
    assert ended.title.startswith("8 groups answer on beta after")
    assert opened.key == ended.key
    for one in (opened, ended):
        assert one.lines[0] == "Cause: the host does not answer (host_lost on alpha)"
        assert one.advice == f"holdfast why {opened.key}"
