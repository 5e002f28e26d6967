"""Signals as a pulse carries them."""

from itertools import count

from holdfast.events.fields import Health, Layer
from holdfast.probes import ProbeName
from holdfast.wire import SignalSummary

_numbers = count(1)


def signal(probe, state="failed", entity="", node="alpha", **fields):
    """A signal about the node, or about `entity`, in the probe's first layer."""
    number = next(_numbers)
    event = f"00000000-0000-7000-8000-{number:012d}"
    layer = Layer((ProbeName.family_of(probe) or ProbeName(probe)).layers[0])
    defaults = {"layer": layer, "reason": f"{probe} is {state}", "since": float(number)}
    return SignalSummary(
        entity=entity or f"node/{node}",
        node=node,
        probe=probe,
        state=Health(state),
        **{"event": event, "incident": event, **defaults, **fields},
    )
