"""I14: each stored change has its events in the record, once."""

from collections import Counter
from itertools import pairwise

from holdfast.events import event_name
from holdfast.events.ownership import OwnershipChanged
from holdfast.overrides import Overrides
from holdfast.ownership import OwnershipRecord, Phase
from tests.simulation.simulator.violation import Violation


def check(world):
    """From the history of the bucket alone, whatever its values say that they owe."""
    wanted, last = Counter(), {}
    for record, revision in world.store.log:
        if isinstance(record, Overrides):
            continue
        before = last.get(record.group, OwnershipRecord(group=record.group))
        last[record.group] = record
        wanted["ownership_changed", revision] += 1
        if (before.phase, record.phase) == (Phase.STARTING, Phase.ACTIVE):
            wanted["move_completed", revision] += 1
        if record.phase == Phase.HELD and (before.phase, before.owner) != (
            Phase.HELD,
            record.owner,
        ):
            wanted["group_held", revision] += 1
    standing = [one for one, _ in world.store.log if isinstance(one, Overrides)]
    marks = [{(m.kind, m.name, m.id) for m in one.marks} for one in (Overrides(), *standing)]
    for before, after in pairwise(marks):
        wanted.update((f"{kind}_began", name) for kind, name, _ in after - before)
        wanted.update((f"{kind}_ended", name) for kind, name, _ in before - after)

    drafts = [draft for _, draft in world.drafts]
    revisions = {d.id: d.data.revision for d in drafts if isinstance(d.data, OwnershipChanged)}
    found = Counter()
    for draft in drafts:
        name = event_name(draft.data)
        if name in ("ownership_changed", "move_completed", "group_held"):
            found[name, revisions.get(draft.id) or revisions.get(draft.cause)] += 1
        elif name.startswith(("maintenance_", "quarantine_")):
            found[name, draft.data.name] += 1
    if found != wanted:
        raise Violation("I14", f"missing: {[*wanted - found]}; too many: {[*found - wanted]}")
