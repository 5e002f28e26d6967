"""What differs between the releases of Debian, for the one that runs the tests."""

import os
import platform
import re

_NAMES = {
    "bookworm": ("deb12", "15", "8.2", "postfix@-"),
    "trixie": ("deb13", "17", "8.4", "postfix"),
}
_OURS = platform.freedesktop_os_release().get("VERSION_CODENAME", "")
WHOLE = os.environ.get("WHOLE", "")
"""A release, if the hosts of tests/system/apps are to be whole machines with that release."""
assert WHOLE in ("", *_NAMES), f"WHOLE is {WHOLE!r}; choose from {', '.join(_NAMES)}"
SUITE = WHOLE or (_OURS if _OURS in _NAMES else "bookworm")
"""On another system, the tests that need these packages find none, and are skipped."""
DEB, POSTGRESQL, PHP, POSTFIX = _NAMES[SUITE]
DOCKER = ("docker.io",) if SUITE == "bookworm" else ("docker.io", "docker-cli")


def adapted(text: str) -> str:
    """A text of the manual, which has the names of Debian 12, with those of this release."""
    text = re.sub(r"(?<=[@/-])15(?=-main|/main|/bin)", POSTGRESQL, text)
    return text.replace("php8.2", f"php{PHP}").replace("postfix@-", POSTFIX)
