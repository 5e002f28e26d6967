"""What /proc/mdstat says about software RAID arrays. A check or a resync is no fault."""

import re

from holdfast.events.fields import Health
from holdfast.findings.finding import Finding

_ARRAY = re.compile(r"^[ \t]*(md[\w-]{1,32}) : (active|inactive|broken)\b(.*)", re.MULTILINE)
_MEMBERS = re.compile(r"\[([0-9]{1,4})/([0-9]{1,4})\] \[[U_]+\]")
_FAULTY = re.compile(r"([\w-]{1,32})\[[0-9]{1,4}\](?:\([A-Z]\)){0,3}\(F\)")
_LEVEL = re.compile(r"\braid[0-9]{1,2}\b")
_WORK = re.compile(r"\b(recovery|resync|reshape|check|repair) *= *([0-9.]{1,5})%")
_MAY_LOSE = {"raid4": 1, "raid5": 1, "raid6": 2}
"""Members. Other levels count as lost only without any: that of RAID 10 depends on its layout."""


def findings(text: str) -> list[Finding]:
    """One finding for each array.

    Inactive arrays without a failed member are left out: containers of firmware RAID are always
    inactive, and so are arrays on shared disks that another host uses.
    """
    parts = _ARRAY.split(text)[1:]
    arrays = (parts[start : start + 4] for start in range(0, len(parts), 4))
    return [found for array in arrays if (found := _finding(*array))]


def _finding(name: str, activity: str, members: str, details: str) -> Finding | None:
    faulty = _FAULTY.findall(members)
    if activity == "inactive" and not faulty:
        return None
    level = found[0] if (found := _LEVEL.search(members)) else "array"
    counts = _MEMBERS.search(details)
    wanted, working = (int(counts[1]), int(counts[2])) if counts else (0, 0)
    lost = bool(wanted) and wanted - working > _MAY_LOSE.get(level, wanted - 1)
    words = [f"{working} of {wanted} members work"] if wanted else []
    if activity == "inactive":
        state, words = Health.DEGRADED, ["inactive"]
    elif lost or activity == "broken":
        state, words = Health.FAILED, ["the array has failed", *words]
    else:
        state = Health.DEGRADED if faulty or working < wanted else Health.OK
    if faulty:
        words.append(f"failed: {', '.join(faulty)}")
    if work := _WORK.search(details):
        words.append(f"{work[1]} at {work[2]} %")
    return Finding(
        object=name,
        state=state,
        reason=f"{name} ({level}): {'; '.join(words) or 'active'}",
        measurements={"members": float(wanted), "working": float(working)} if wanted else {},
    )
