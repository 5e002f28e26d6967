"""A running program as `holdfast protect` finds it."""

from holdfast.console.protect import port_check, processes
from holdfast.console.protect.draft import Found
from holdfast.kinds.systemd.section import SystemdResource


def examined(*pids: int, http: tuple[int, ...] = (), dry_run: bool = False) -> Found:
    """Return the service that consists of these processes and their descendants."""
    family = [member for pid in pids for member in processes.family(pid)]
    found = Found(
        title="shop.service",
        name="shop",
        service=SystemdResource(unit="shop.service"),
        running=["1"],
        listeners=processes.listeners(family),
        written=[],
        read=[],
        pids=family,
    )
    return port_check.with_protocols(found, http, dry_run=dry_run)
