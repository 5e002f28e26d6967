"""A quarter of the ordinary seeds per test file: files are what the test runner spreads."""

import os

from tests.simulation.simulator.crowd import Figures, play_here
from tests.simulation.simulator.faults import Faults
from tests.simulation.simulator.run import TROUBLE
from tests.simulation.simulator.world import World

SEEDS = int(os.environ.get("SIMULATION_SEEDS", "400"))
QUARTERS = 4
WITHIN = 6 * SEEDS // QUARTERS
"""Seconds for one quarter."""
PER_500_SEEDS = {
    "clocks at different rates": 300,
    "boot with disk": 100,
    "boot without disk": 15,
    "voter's file lost": 15,
    "voter's file lost in the first start": 40,
    "fault during a fault": 1000,
    "message cut off": 20000,
    "message held back by a cut": 1000,
    "message lost": 2000,
    "message late": 1000,
    "message twice": 500,
    "old message arrives": 250,
    "write stalled": 250,
    "write refused": 10,
    "write in doubt": 8,
    "write overtaken": 30,
    "fence device works": 400,
    "fence device hangs": 4,
    "fence device fails": 9,
    "fence device says on": 8,
    "fence device slow": 2,
    "fence device stays on": 6,
    "fence order overtaken": 50,
    "fence run: off": 60,
    "fence run: on": 300,
    "fence run: failed": 15,
    "stop hangs": 25,
    "stop fails": 10,
    "leader elected": 600,
    "suspect heard again": 300,
    "lease revoked": 60,
    "decided: owner_proven_dead": 20,
    "decided: owner_silent_past_ttl": 50,
    "decided: owner_stopped_it": 100,
    "decided: owner_rebooted": 12,
    "decided: reboot_unconfirmed": 1,
    "silent after a failed stop": 7,
    "a host stays off": 40,
    "a host stays without recovery": 25,
    "a plug of another outlet": 6,
    "a stall from an order to a fence": 4,
    "decided: failed_at_owner": 40,
    "completed: failover": 40,
    "completed: relocate": 30,
    "completed: switchover": 30,
    "refusal": 70,
    "order refused": 150,
    "roll-back of a start": 35,
    "move failed at its stop": 10,
    "group held": 12,
    "local recovery": 40,
    "escalation": 30,
    "adoption": 100,
    "self-stop": 150,
    "orderly reboot": 30,
    "workload ended by the shutdown": 8,
    "decided: owner_leaves": 20,
    "decided: failback": 8,
    "decided: misplaced": 2,
    "a failure left alone in maintenance": 40,
    "killed by the dead man's switch": 60,
    "volume promoted": 40,
    "volume record stalled": 35,
    "volume record overtaken": 10,
    "write acknowledged": 700,
    "copy lost": 6,
    "data path killed": 5,
    "host dies with the only copy in sync": 4,
    "members apart while the store stalls": 2,
    "loss accepted": 3,
    "loss accepted, of something": 1,
    "a stop command returns early": 30,
    "what all need is away": 20,
    "a program is removed": 12,
    "a program is installed": 15,
    "decided: tried_again": 10,
    "told": 1000,
    "told alike with stepped clocks": 60,
    "event given again": 100,
    "acknowledgement lost": 100,
    "notifier: killed": 20,
    "a copy of a host": 20,
    "fence device misleads": 2,
    "recovery killed late in its lease": 4,
    "network away, announced": 8,
    "lease kept without the network": 15,
    "voter restarted while the network is away": 30,
}
"""What must have happened at least so often, or a kind of trouble has been switched off unnoticed.
About a quarter to a third of what was seen when this was written."""


def play_quarter(number: int) -> None:
    """No history breaks an invariant, every one comes to rest, and the trouble was real."""
    figures = Figures()
    for result in play_here(range(number, SEEDS, QUARTERS)):
        figures.add(result)
    assert figures.found == [], f"replay it (make simulate SEED=...): {figures.found}"
    assert figures.seeds == len(range(number, SEEDS, QUARTERS))
    assert figures.virtual > figures.seeds * TROUBLE
    share = figures.seeds / 500
    kinds = Faults(World(4)).kinds  # a seed with policies, so with all kinds
    assert min(figures.faults[kind] for kind in kinds) >= int(20 * share)
    assert figures.faults.total() > 5 * figures.seeds
    # Policies may contradict each other; then a refusal with the reason is the right rest.
    # So it is where a host stays off, a program is missing, an operator stopped the group, or a
    # stop failed with the lease alone.
    assert figures.outcomes["active"] > 0.78 * figures.outcomes.total()
    rare = {
        name: f"{figures.seen[name]} instead of {least * share:.0f}"
        for name, least in PER_500_SEEDS.items()
        # Of what is to be seen once or less, few seeds may have none.
        if least * share >= 2 and figures.seen[name] < int(least * share)
    }
    assert rare == {}, rare
