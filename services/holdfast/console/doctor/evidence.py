"""What the doctor has collected, and what a check makes of it."""

from typing import Literal

import msgspec

from holdfast.checks.ports import ClosedPorts
from holdfast.client.findings import Finding
from holdfast.config import ClusterFile
from holdfast.console.config.validation import Judged
from holdfast.keys.clocks import Clock
from holdfast.keys.pins import Pins
from holdfast.local.facts import Endpoint, Facts
from holdfast.wire import StatusReply, Tried
from holdfast.wire.inspections import DeviceProblem

Result = Literal["pass", "warn", "fail", "skip"]


class Verdict(msgspec.Struct, frozen=True):
    """What a check says. `place` is empty if it is about the cluster."""

    result: Result
    text: str
    cure: str = ""
    place: str = ""


class Examined(msgspec.Struct, frozen=True, kw_only=True):
    """A place that has answered."""

    facts: Facts
    clock: Clock
    blank: bool = False
    """Holdfast is not installed there."""
    held: list[Endpoint] = []
    """The ports of a blank machine that the doctor tried to hold open."""
    devices: list[DeviceProblem] = []


class Unexamined(msgspec.Struct, frozen=True):
    """A place that has not. `skipped`: it was not asked, which is no fault."""

    problem: str
    cure: str
    skipped: bool = False
    answers: bool = False
    """Its decider takes the doctor's requests, but could not gather."""


class Running(msgspec.Struct, frozen=True, kw_only=True):
    """What a cluster with a leader says of itself."""

    status: StatusReply
    tried: dict[str, list[Tried]] = {}
    """By group; a group is missing if no answer came."""
    ran_on: dict[str, list[str]] | None = None
    """By group, the nodes that the record shows a start on; None if it cannot be read."""
    channels: list[Finding] = []


class Evidence(msgspec.Struct, frozen=True, kw_only=True):
    """All that the checks go by."""

    cluster: ClusterFile | None = None
    """None for `--host` without a cluster file."""
    judged: Judged | None = None
    examined: dict[str, Examined] = {}
    unexamined: dict[str, Unexamined] = {}
    closed: list[ClosedPorts] = []
    running: Running | None = None
    leaderless: Unexamined | None = None
    """Why the cluster did not answer; None if it did, or was not asked."""
    keys: Pins | None = None
    """The list of keys that this machine has."""
    custody: list[tuple[str, str]] | None = None
    """Which keys only one machine has, each with its cure; None if that cannot be told here."""
    for_containers: bool = False
    """The machines were reached over ssh, and `holdfast init` made bundles for Compose."""
