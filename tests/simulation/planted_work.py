"""Bugs to plant in what is promised while work on the network is announced."""

from typing import Any
from unittest.mock import patch

from holdfast.failover_decider.core.nodes import revoking
from holdfast.lease import extension
from tests.simulation.planted import Bug
from tests.simulation.simulator import decider


def work_binds_no_voter() -> Any:
    """A host that is cut off as announced is taken over as one that fell silent."""
    return patch.object(extension, "against", lambda *_: (0.0, ""))


def work_forgotten_with_the_process() -> Any:
    """A voter that restarts while the network is worked on knows of no promise but a ttl's."""
    return patch.object(decider, "inherited", lambda *_: {})


def revocation_makes_no_way() -> Any:
    """A leader and a host that rebooted want the old lease, and each keeps the votes it has."""
    return patch.object(revoking, "_rivals", lambda *_: False)


BUGS: list[Bug] = [
    work_binds_no_voter,
    work_forgotten_with_the_process,
    revocation_makes_no_way,
]
FOUND_AT: dict[str, tuple[int, ...]] = {
    "work_binds_no_voter": (534, 760),
    "work_forgotten_with_the_process": (760, 1119),
    "revocation_makes_no_way": (516, 741),
}
