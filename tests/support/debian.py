"""What differs between the releases of Debian, for the one that runs the tests."""

import platform
import re

_NAMES = {"bookworm": ("15", "8.2", "postfix@-"), "trixie": ("17", "8.4", "postfix")}
_OURS = platform.freedesktop_os_release().get("VERSION_CODENAME", "")
SUITE = _OURS if _OURS in _NAMES else "bookworm"
"""On another system, the tests that need these packages find none, and are skipped."""
POSTGRESQL, PHP, POSTFIX = _NAMES[SUITE]


def adapted(text: str) -> str:
    """A text of the manual, which has the names of Debian 12, with those of this release."""
    text = re.sub(r"(?<=[@/-])15(?=-main|/main|/bin)", POSTGRESQL, text)
    return text.replace("php8.2", f"php{PHP}").replace("postfix@-", POSTFIX)
