"""Recognises a key folder that leaves open what this version always closes.

A cluster that began with 0.1.0 has stored such a folder, unless its operators have closed it since.
"""

from pathlib import Path

from holdfast.errors import HoldfastError
from holdfast.keys import operators, pins


class OutdatedKeys(HoldfastError):
    """The folder allows unsigned requests, or certificates that are not listed."""


def refuse(secrets: Path) -> None:
    """Raise OutdatedKeys for such a key folder, or for a place's copy of one.

    Raises OperatorsUnreadable and PinsUnreadable, too.
    """
    problems, commands = [], []
    if operators.read(secrets).unsigned:
        problems.append("unsigned requests")
        commands += ["operator add NAME", "operator remove shared"]
    if (secrets / "ca.pem").exists() or (secrets / "ca/ca.pem").exists():
        listed = pins.read(secrets)
        if listed is None or listed.unlisted:
            whose = f" for {', '.join(listed.unlisted)}" if listed else ""
            problems.append(f"any certificate of the cluster's authority{whose}")
            commands.append("keys rotate operator reader")
    if problems:
        steps = ", then ".join(f"`holdfast {command}`" for command in commands)
        raise OutdatedKeys(
            f"these keys allow {' and '.join(problems)}",
            place=str(secrets),
            cure=f"with version 1.1.0 on every machine, run {steps}, and upgrade afterwards. "
            f"If that was done, copy {operators.FILE} and {pins.FILE} here from the key folder",
        )
