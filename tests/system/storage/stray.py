"""A second writer: a program on an old owner that Holdfast does not know, and that tries on."""

import contextlib
from collections import Counter
from collections.abc import Iterator

from tests.hosts.machine import WholeMachine

_TRY = """
touch /run/stray
(
    flock 9
    try() {{ if {write}; then echo accepted; else echo refused; fi; }}
    while [ -e /run/stray ]; do try; sleep 2; done
    try
) >/run/strayed 2>/dev/null 9>/run/straying &
"""
_END = "rm /run/stray; flock /run/straying cat /run/strayed"
ENDS_WITHIN = 180.0


@contextlib.contextmanager
def refused(host: WholeMachine, write: str, tally: Counter[str]) -> Iterator[None]:
    """The shell command `write` fails there all the while, and once more at the end."""
    host.run(_TRY.format(write=write))
    yield
    answers = host.run(_END, within=ENDS_WITHIN).split()
    assert set(answers) == {"refused"}, f"two writers: {answers}"
    tally["stray writes refused"] += len(answers)
