"""What the output of `ipmitool sdr elist` says, by the management board's own thresholds.

Only critical heat, and power or cooling that the board calls insufficient, are failing. A fan or a
supply has others beside it, and a voltage may be that of the clock's battery.
"""

import re

from holdfast.events.fields import Health
from holdfast.findings.finding import Finding, distinct

_ROW = re.compile(
    r"^(.{1,32}?) \| ([0-9A-F]{2})h \| (\w{2,3}) {0,2}\| {1,3}([0-9]{1,3})\.[0-9 ]{1,5}\|(.*)",
    re.MULTILINE,
)
_THRESHOLDS = {
    "lnc": "below its warning threshold",
    "lcr": "below its critical threshold",
    "lnr": "below its non-recoverable threshold",
    "unc": "above its warning threshold",
    "ucr": "above its critical threshold",
    "unr": "above its non-recoverable threshold",
}
_DISKS_AND_SUPPLIES = (4, 10, 26)
"""Entity ids. The heat of one such part does not endanger the host."""
_INSUFFICIENT = "insufficient resources"
_FAULTS = re.compile(
    r"failure detected|predictive failure(?! deasserted)|ac lost|ac out-of-range|config error"
    r"|redundancy (lost|degraded)|non-redundant|thermal trip|limit exceeded|drive fault"
    r"|transition to (non-critical|critical|non-recoverable|degraded)"
)
"""States of sensors without thresholds, whose status is `ok` whenever they can be read."""


def findings(text: str) -> list[Finding]:
    """One finding for each sensor that has a reading."""
    rows = _ROW.findall(text)
    names = distinct([(row[0].strip() or "sensor", f"{row[1]}h") for row in rows])
    return [
        _finding(name, status, int(entity), reading.strip())
        for name, (_, _, status, entity, reading) in zip(names, rows, strict=True)
        if status == "ok" or status in _THRESHOLDS
    ]


def _finding(name: str, status: str, entity: int, reading: str) -> Finding:
    state, words = Health.OK, reading or "no fault"
    if status in _THRESHOLDS:
        hot = status in ("ucr", "unr") and "degrees" in reading
        state = Health.FAILED if hot and entity not in _DISKS_AND_SUPPLIES else Health.DEGRADED
        words = f"{reading}, {_THRESHOLDS[status]}"
    elif _INSUFFICIENT in reading.lower():
        state = Health.FAILED
    elif _FAULTS.search(reading.lower()):
        state = Health.DEGRADED
    return Finding(object=name, state=state, reason=f"{name}: {words}")
