"""`holdfast health explain`: what a saved report of a disk, a board or the kernel means."""

import re
import sys
from json import dumps
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter

from holdfast.errors import HoldfastError
from holdfast.events.fields import Health
from holdfast.findings import ipmi, kernel_log, mdstat, redfish, smart
from holdfast.findings.documents import documents
from holdfast.findings.finding import Finding
from holdfast.parsing.text import BLANKS, UNSEEN, TextError, decoded_loosely, printable

MAX_BYTES = 32 * 1024 * 1024
_VERDICTS = {
    Health.FAILED: "failing",
    Health.DEGRADED: "warn",
    Health.UNKNOWN: "unknown",
    Health.OK: "ok",
}
"""The worst first."""
_EXIT_CODES = {"ok": 0, "warn": 1, "failing": 1, "unknown": 2}
_PLAIN = str.maketrans({**dict.fromkeys(BLANKS, " "), **dict.fromkeys(UNSEEN)})
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
_UNRECOGNISED = (
    "no health data: give the output of `smartctl --json --all`, `ipmitool sdr elist` or `dmesg`, "
    "a Redfish resource, or /proc/mdstat"
)


def explain(
    file: Annotated[str, Parameter(allow_leading_hyphen=True)], /, *, json: bool = False
) -> int:
    """Explain a saved report from a disk, a management board or the kernel.

    The command needs no cluster. It prints a verdict, and then a line for each finding. It applies
    the rules of the probes, but a single file cannot show whether a counter is growing.

    The command exits with 0 if the verdict is `ok`, 1 if it is `warn` or `failing`, and 2 if it is
    `unknown`.

    Parameters
    ----------
    file
        The output of `smartctl --json --all`, `ipmitool sdr elist`, `dmesg` or `journalctl -k`, a
        Redfish resource, or /proc/mdstat. `-` is standard input.
    json
        Print the verdict and the findings as JSON.
    """
    found = sorted(findings_in(_read(file)), key=lambda one: list(_VERDICTS).index(one.state))
    verdict = _VERDICTS[found[0].state]
    if json:
        rows = [
            {
                "object": printable(one.object),
                "verdict": _VERDICTS[one.state],
                "reason": printable(one.reason),
                "measurements": one.measurements,
            }
            for one in found
        ]
        lines = [dumps({"verdict": verdict, "findings": rows})]
    else:
        lines = [verdict]
        lines += [f"  {_VERDICTS[one.state]:<8} {printable(one.reason)}" for one in found]
    said = "".join(f"{line}\n" for line in lines)
    sys.stdout.buffer.write(said.encode(sys.stdout.encoding, errors="replace"))
    return _EXIT_CODES[verdict]


def findings_in(raw: bytes) -> list[Finding]:
    """At least one finding, whatever the bytes are. A file may hold several reports."""
    if len(raw) > MAX_BYTES:
        return [_unknown(f"larger than {MAX_BYTES >> 20} MiB: give a part of it")]
    try:
        content = _COLOUR.sub("", decoded_loosely(raw, "the file")[0]).translate(_PLAIN)
    except TextError as error:
        return [_unknown(f"{error.problem}: {error.cure}")]
    found = [*mdstat.findings(content), *ipmi.findings(content), *kernel_log.findings(content)]
    try:
        objects = documents(content)
    except ValueError as error:
        return [*found, _unknown(f"its JSON is broken ({error}): save it again, whole")]
    found += [smart.finding(one) for one in objects if smart.recognises(one)]
    found += redfish.findings(objects)
    return found or [_unknown(_UNRECOGNISED)]


def _unknown(why: str) -> Finding:
    return Finding(object="file", state=Health.UNKNOWN, reason=f"file: {why}")


def _read(file: str) -> bytes:
    try:
        if file == "-":
            return sys.stdin.buffer.read(MAX_BYTES + 1)
        with Path(file).open("rb") as opened:
            return opened.read(MAX_BYTES + 1)
    except OSError as error:
        cure = "name a file that you may read, or `-` for standard input"
        raise HoldfastError(f"cannot be read: {error.strerror}", place=file, cure=cure) from error
