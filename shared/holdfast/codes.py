"""The codes by which programs tell messages apart.

A message carries its code beside its text. A few codes also have a phrase, for texts that come
without a code. This is the only table of such phrases.
"""

import re
from enum import StrEnum
from typing import Annotated, Self

from msgspec import UNSET, Meta, UnsetType

SentCode = Annotated[str, Meta(description="what the reason says, for programs")] | UnsetType
"""The type of a field that holds a code. It is no enum, so a later version's code can be read."""
NO_PHRASE = "(?!)"
"""The pattern of a code that is always sent in a field. It matches no text."""


class Code(StrEnum):
    """What a message says. The values are public; `phrase` finds the same in its text."""

    phrase: re.Pattern[str]

    def __new__(cls, value: str, phrase: str = NO_PHRASE) -> Self:
        """Return the member for one row of the table. A new code needs only its value."""
        member = str.__new__(cls, value)
        member._value_, member.phrase = value, re.compile(phrase)
        return member

    # fmt: off
    # A leader's refusal of a request that asks for what is so already, and a storage service's.
    NEEDLESS = "needless"
    NOTHING_TO_GROW = "nothing_to_grow"

    # A leader's refusal of a planned move.
    DATA_STAYS = "data_stays"
    IDS_DIFFER = "ids_differ"
    JOB_STAYS = "job_stays"
    LEFT_DOWN = "left_down"
    MOVED_MEANWHILE = "moved_meanwhile"
    REHEARSAL_FAILED = "rehearsal_failed"

    # What a voter tells with its votes.
    NO_MEMORY = "no_memory"
    VOTERS_AGREED = "voters_agreed"
    STORE_FAILS = "store_fails"
    RECORD_DAMAGED = "record_damaged"

    # What the watcher of a resource sees. Kinds of other packages say the last two in words alone.
    RESTART_ASKED = "restart_asked"
    UNHEALTHY = ("unhealthy", "^the health check of")
    PAUSED = ("paused", "^it is paused")

    # Recovery's journal, the last rehearsal and the event of a service that stops. These phrases
    # only read what was stored without a code, so new messages may be worded differently.
    LEASE_PASSED = ("lease_passed", "^the lease ran out while the recovery service was away$")
    NEW_BOOT = ("new_boot", "^a new boot: finding out whether anything still runs$")
    NO_CHECK = ("no_check", "(?m)^a request to the service: the group has no such check$")
    NOT_REPEATABLE = ("not_repeatable", "^it passed before, and cannot be rehearsed now: ")
    SERVICE_FAILED = ("service_failed", "^failure")

    # Notes that a command stores as its reason, and reads when it is run again.
    STOPPED_FOR_RESTORE = ("stopped_for_restore",
        r"\(for a restore(?:; it ran on (?P<node>[\w-]+))?\)")
    UNPROTECTED = ("unprotected", r"^unprotect (?P<group>[\w-]+),")
    KEYS_ROTATE = ("keys_rotate", "^keys rotate$")

    # The last line of the program that grows a file system.
    GROWN = ("grown", "has grown$")

    # Findings that the console completes with a cure.
    DATA_PATH_FAILS = ("data_path_fails", "data path")
    GUEST_STATE_STAYS = ("guest_state_stays", "^a failover would lose ")
    UNIT_DATA_STAYS = ("unit_data_stays", "^keeps data in ")
    DOMAIN_DIFFERS = ("domain_differs", r" of the domain (?P<guest>.+?)(?: \(|,| and \d+ more$|$)")

    # An obstacle of `holdfast try` that only says that the node could not tell.
    UNCHECKED = "unchecked"
    # fmt: on

    def applies(self, sent: SentCode, text: str) -> bool:
        """Return whether a message says this: by its code if that is known, else by its text."""
        return sent == self if sent in _KNOWN else self.phrase.search(text) is not None


_KNOWN = frozenset(Code)


class Coded(str):
    """A reason with its code, for an interface that passes only a text."""

    __slots__ = ("code",)
    code: Code

    def __new__(cls, text: str, code: Code) -> Self:
        """Return the text, with the code beside it."""
        coded = super().__new__(cls, text)
        coded.code = code
        return coded


def code_of(reason: str) -> SentCode:
    """Return the code that a `Coded` reason has."""
    return reason.code if isinstance(reason, Coded) else UNSET
