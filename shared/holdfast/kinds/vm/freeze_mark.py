"""The mark of a guest that recovery may have frozen for a snapshot, and has not thawed yet.

It tells a restarted recovery to thaw the guest, the monitor to expect failing checks, and a live
migration to wait. It lies in /run, because a reboot of the host also ends the guest.
"""

from holdfast import clock
from holdfast.kinds.vm import guard
from holdfast.local import absent

_SUFFIX = ".frozen"


def put(domain: str) -> None:
    """Mark the domain, before it is asked to freeze. Raises OSError."""
    guard.write_mark(guard.MARKS / f"{domain}{_SUFFIX}", repr(clock.monotonic()))


def remove(domain: str) -> None:
    """Remove the mark, once the domain is known to be thawed. Raises OSError."""
    (guard.MARKS / f"{domain}{_SUFFIX}").unlink(missing_ok=True)


def age(domain: str) -> float | None:
    """Return the seconds since the domain was marked, or None if it has no readable mark."""
    try:
        return clock.monotonic() - float((guard.MARKS / f"{domain}{_SUFFIX}").read_text())
    except OSError, ValueError:
        return None


def marked_domains() -> list[str]:
    """Return the domains that have a mark. Raises OSError."""
    return [one.name.removesuffix(_SUFFIX) for one in absent.glob(guard.MARKS, f"*{_SUFFIX}")]
