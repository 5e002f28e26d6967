"""The restart policies that containers had before Holdfast set them to `no`."""

import contextlib
import re

import msgspec

from holdfast.kinds import changed_settings
from holdfast.kinds.container.models import Container
from holdfast.local import programs

NONE = ("", "no")
LOG_WITHIN = 30.0
_LOGGED = r"the restart policy of (\S+) was ([a-z-]+) and is `no` now"
"""A stored policy may exist only in this line of recovery's log."""


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """The restart policy of the container with the id `container`."""

    container: str
    name: str
    retries: int = 0

    def __str__(self) -> str:
        return f"{self.name}:{self.retries}" if self.retries else self.name


def present(one: Container) -> Policy:
    """The policy that the container has now. Pure."""
    policy = one.host_config.restart_policy
    return Policy(container=one.id, name=policy.name or "no", retries=policy.maximum_retry_count)


def note(one: Container, policy: Policy) -> None:
    """Keep the policy that the container is to get back. May wait for the disk."""
    with contextlib.suppress(OSError):  # the log names the policy, too
        changed_settings.write(one.called, policy)


def earlier(containers: list[Container]) -> dict[str, Policy]:
    """By name, the policy that each is to have without Holdfast. May wait for the log."""
    notes = {one.called: changed_settings.read(Policy, one.called) for one in containers}
    logged = _logged() if None in notes.values() else {}
    found = {}
    for one in containers:
        policy, noted = present(one), notes[one.called]
        if policy.name in NONE and noted is None:
            policy = Policy(container=one.id, name=logged.get(one.called, "no"))
        elif policy.name in NONE and noted is not None and noted.container == one.id:
            policy = noted
        found[one.called] = policy
    return found


def _logged() -> dict[str, str]:
    command = ["journalctl", "--unit=holdfast@recovery", "--output=cat", f"--grep={_LOGGED}"]
    said = programs.run_blocking(command, LOG_WITHIN, merged=False).text
    return dict(re.findall(_LOGGED, said))
