"""Whether the machine goes down, and with it all that runs here; or only a service is to end.

A service that is told to end cannot see which: both are a SIGTERM. So it asks whoever ends it.
- systemd has its shutdown in the queue before it ends the first unit, and says "stopping".
- `HOLDFAST_SHUTDOWN` names a file where there is no systemd to ask: the machine goes down when the
  file holds this place's boot id. `always`: with this service all that it runs ends, too, as in a
  container of its own.
"""

import logging
import os
from pathlib import Path

from holdfast.local import programs
from holdfast.local.boot import boot_id

VARIABLE = "HOLDFAST_SHUTDOWN"
ALWAYS = "always"
ANSWER_WITHIN = 2.0
"""Seconds; for what waits for the answer, such as the restart of what failed."""
ANSWER_AT_THE_END_WITHIN = 30.0
"""The same for a service that is told to end: who asks goes on working, and a machine that shuts
down has much to do."""
_log = logging.getLogger("holdfast.service")


async def under_way(*, asked_to_end: bool = False) -> bool:
    """Whether it goes down now. `asked_to_end`: this service was told to end.

    Where nobody can tell it does not: then what runs is left to run.
    """
    text = os.environ.get(VARIABLE)
    if text == ALWAYS:
        return asked_to_end
    if text:
        return _holds_our_boot(Path(text))
    timeout = ANSWER_AT_THE_END_WITHIN if asked_to_end else ANSWER_WITHIN
    return await systemctl("is-system-running", timeout=timeout) == "stopping"


def _on_systemd() -> bool:
    """As sd_booted(3)."""
    return Path("/run/systemd/system").is_dir()


def _holds_our_boot(file: Path) -> bool:
    try:
        return file.read_text(encoding="utf-8").strip() == boot_id()
    except OSError, UnicodeDecodeError:
        return False


async def systemctl(*arguments: str, timeout: float = ANSWER_WITHIN) -> str | None:
    """The output of a query, which needs no message bus; None if no systemd answers."""
    if not _on_systemd():
        return None
    ended = await programs.run(["systemctl", *arguments], timeout, merged=False)
    if ended.code in (None, programs.NOT_FOUND):
        _log.warning("systemd does not answer `systemctl %s`: %s", arguments[0], ended.diagnosis)
        return None
    return ended.text.strip()
