"""What the steps of both kinds of installation share: `installer.py` and `containers.py`.

Steps run on the place, as root, and every one can be repeated. `holdfast join` imports them; the
other commands run them over ssh, in a release of their own version. The place's services may run
another version, so a step calls that through its command line.
"""

import contextlib
import http.client
import json
import socket
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NotRequired, TypedDict

from holdfast.console.deploy.key_steps import require_own_keys
from holdfast.console.deploy.machine import (
    ASK_WITHIN,
    CLUSTER,
    ETC,
    MANIFEST,
    POLL,
    STEP_WITHIN,
    Failed,
    last_beat,
    write_file,
)
from holdfast.local.machine import is_virtual
lazy from holdfast.rescue.mark import MARK, SUPERSEDED

Files = dict[str, str]


class Manifest(TypedDict):
    """What a bundle is for. `stamp` changes with whatever needs a restart of the services."""

    format: int
    place: str
    addresses: list[str]
    voter: bool
    watchdog: str | None
    services: list[str]
    bus_health: str
    image: str | None
    stamp: str
    no_operator: NotRequired[bool]
    refusal_if_virtual: NotRequired[list[str]]


class Found(TypedDict):
    """What a machine has: its cluster file, its environment, and the services that run.

    The environment is a release's folder or an image. It is empty if the release does not start.
    """

    text: str
    environment: str
    running: list[str]
    version: NotRequired[str]
    """The version in the environment. An image's name tells none."""
    kept: NotRequired[dict[str, str]]
    """By version, the environments that the machine has."""
    left: NotRequired[bool]


def has_left(state: Path) -> bool:
    """Whether a rescue has taken the place out of its cluster."""
    return any((state / name).exists() for name in (MARK, SUPERSEDED))


def manifest_of(files: Files) -> Manifest:
    """Of a bundle."""
    manifest: Manifest = json.loads(files[MANIFEST])
    return manifest


def require_place(files: Files, folder: Path | None = None) -> None:
    """Refuses a machine that is not the place of this bundle. `folder`: a light witness's own."""
    manifest = manifest_of(files)
    for address in manifest["addresses"]:
        try:
            family, kind, _, _, where = socket.getaddrinfo(address, 0)[0]
            with socket.socket(family, kind) as probe:
                probe.bind(where)
        except OSError as error:
            problem = f"{address}, the address of {manifest['place']}, is not this machine's"
            raise Failed(problem, "correct the address, or take this machine's bundle") from error
    require_own_keys(files, manifest["place"], folder)


def require_watchdog(manifest: Manifest) -> None:
    """Refuses a machine that lacks the watchdog of its place, or is virtual and has no choice.

    A place that is installed already is only warned, by `holdfast status`.
    """
    if manifest["watchdog"] and not Path(manifest["watchdog"]).exists():
        raise Failed(f"there is no {manifest['watchdog']}", "load its driver, also at every boot")
    refusal = manifest.get("refusal_if_virtual")
    if refusal and is_virtual() and not (ETC / CLUSTER).exists():
        raise Failed(*refusal)


def judge_fencing(output: str, state: Path, agent_cure: str) -> None:
    """Refuses what `holdfast config check --json` has found. `state` is the place's folder."""
    report = json.loads(output)
    for one in report.get("errors", []):
        raise Failed(one["problem"], one["cure"])
    # A place that runs with a conflict of claims can still be upgraded; its monitor reports it.
    borne = report.get("claims", []) if (state / "failover_decider").exists() else []
    # The leader enforces N+1. A stricter check must not stop an upgrade or a host's replacement.
    weaknesses = report.get("weaknesses", [])
    for one in report["problems"]:
        if one["key"] not in borne and one["problem"] not in weaknesses:
            raise Failed(f"{one['key']}: {one['problem']}", one["cure"])
    for agent in report.get("unchecked", []):
        raise Failed(f"{agent} is missing", agent_cure)


def unpack(files: Files, folder: Path, bus_group: int | None = None) -> None:
    """Write a bundle's files, except its manifest and its units."""
    for name, text in files.items():
        if name in ("secrets/ca.pem", "secrets/server.pem", "secrets/server.key"):
            write_file(folder / name, text, 0o640, bus_group)
        elif name != MANIFEST and not name.startswith("systemd/"):
            write_file(folder / name, text, 0o600)


def wait_until_ready(
    manifest: Manifest, services: Iterable[str], state: Path, log_command: Callable[[str], str]
) -> None:
    """Wait until the bus has caught up with the others, and the other services connect."""
    deadline = time.monotonic() + STEP_WITHIN
    for one, old in [(name, (None, last_beat(state / name))) for name in services]:
        while not (bus_is_well(manifest) if one == "bus" else last_beat(state / one) not in old):
            if time.monotonic() > deadline:
                problem = f"{one} is not ready after {STEP_WITHIN:.0f} s"
                raise Failed(problem, f"see `{log_command(one)}`, and the firewall")
            time.sleep(POLL)


def bus_is_well(manifest: Manifest) -> bool:
    link = http.client.HTTPConnection(manifest["bus_health"], timeout=ASK_WITHIN)
    with contextlib.closing(link), contextlib.suppress(OSError, http.client.HTTPException):
        link.request("GET", "/healthz")
        return link.getresponse().status == http.HTTPStatus.OK
    return False
