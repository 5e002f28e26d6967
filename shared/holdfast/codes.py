"""The codes by which programs tell messages apart, and the phrases that stood for them up to 1.0.0.

This is the only table of such phrases. A message carries its code beside its text, and the phrase
is looked for only where no known code came: from an older peer, or from what one has stored.
"""

import re
from enum import Enum, StrEnum
from typing import Annotated, Self

from msgspec import UNSET, Meta, UnsetType

SentCode = Annotated[str, Meta(description="what the reason says, for programs")] | UnsetType
"""The type of a field that holds a code. It is no enum, so a later version's code can be read."""


class Stays(Enum):
    """How long Holdfast's own messages must keep a phrase."""

    FOR_OLD_PEERS = "while 1.0.0 may run beside this version, or may be gone back to"
    ALWAYS = "no field carries the code, or kinds of other packages say the phrase"


_OLD, _ALWAYS = Stays.FOR_OLD_PEERS, Stays.ALWAYS
NO_PHRASE = "(?!)"
"""The pattern of a code that is always sent in a field. It matches no text."""


class Code(StrEnum):
    """What a message says. The values are public; `phrase` finds the same in its text."""

    phrase: re.Pattern[str]
    stays: Stays

    def __new__(cls, value: str, stays: Stays = _OLD, phrase: str = NO_PHRASE) -> Self:
        """Return the member for one row of the table. A new code needs only its value."""
        member = str.__new__(cls, value)
        member._value_, member.stays, member.phrase = value, stays, re.compile(phrase)
        return member

    # fmt: off
    # A leader's refusal of a request that asks for what is so already, and a storage service's.
    NEEDLESS = ("needless", _OLD,
        " (is not in maintenance|has no failures to clear|is proven off already|is scheduled)$")
    NOTHING_TO_GROW = ("nothing_to_grow", _OLD, "there is nothing to grow: it has")

    # A leader's refusal of a planned move. REHEARSAL_FAILED below is one, too.
    DATA_STAYS = "data_stays"
    IDS_DIFFER = "ids_differ"
    JOB_STAYS = "job_stays"
    LEFT_DOWN = "left_down"
    MOVED_MEANWHILE = "moved_meanwhile"

    # What a voter tells with its votes.
    NO_MEMORY = ("no_memory", _OLD, "^this voter has no memory yet and is asking the others$")
    VOTERS_AGREED = ("voters_agreed", _OLD,
        "^it has taken the new list of voters: move `next_voters` to `voters` at every place$")
    STORE_FAILS = ("store_fails", _OLD,
        r"the nats-server of \S+ (cannot use its store|does not keep the cluster's|does not run)")
    RECORD_DAMAGED = ("record_damaged", _OLD, r"the nats-server of \S+ has a damaged record")

    # What the watcher of a resource sees.
    RESTART_ASKED = ("restart_asked", _OLD, "asks for a restart, as planned$")
    UNHEALTHY = ("unhealthy", _ALWAYS, "^the health check of")
    PAUSED = ("paused", _ALWAYS, "^it is paused")

    # What recovery stores and reports.
    LEASE_PASSED = ("lease_passed", _OLD, "^the lease ran out while the recovery service was away$")
    NEW_BOOT = ("new_boot", _OLD, "^a new boot: finding out whether anything still runs$")
    NO_CHECK = ("no_check", _OLD, "(?m)^a request to the service: the group has no such check$")
    NOT_REPEATABLE = ("not_repeatable", _OLD, "^it passed before, and cannot be rehearsed now: ")
    # Only 1.0.0 looks for this phrase. Later versions read the rehearsal's outcome.
    REHEARSAL_FAILED = ("rehearsal_failed", _OLD, "^its last rehearsal failed")

    # The event of a service that stops.
    SERVICE_FAILED = ("service_failed", _OLD, "^failure")

    # Notes that a command stores as its reason, and reads when it is run again.
    STOPPED_FOR_RESTORE = ("stopped_for_restore", _ALWAYS,
        r"\(for a restore(?:; it ran on (?P<node>[\w-]+))?\)")
    UNPROTECTED = ("unprotected", _ALWAYS, r"^unprotect (?P<group>[\w-]+),")
    KEYS_ROTATE = ("keys_rotate", _ALWAYS, "^keys rotate$")

    # The last line of the program that grows a file system.
    GROWN = ("grown", _ALWAYS, "has grown$")

    # Findings that the console completes with a cure.
    DATA_PATH_FAILS = ("data_path_fails", _ALWAYS, "data path")
    GUEST_STATE_STAYS = ("guest_state_stays", _ALWAYS, "^a failover would lose ")
    UNIT_DATA_STAYS = ("unit_data_stays", _ALWAYS, "^keeps data in ")
    DOMAIN_DIFFERS = ("domain_differs", _ALWAYS,
        r" of the domain (?P<guest>.+?)(?: \(|,| and \d+ more$|$)")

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
