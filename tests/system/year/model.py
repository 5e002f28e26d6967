"""What the operator wants, and what differs from that in a view from outside. Pure."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from tests.support.debian import POSTGRESQL

HOSTS = ("alpha", "beta")
"""These have a vote and a copy of the volume."""
WITNESS, THIRD = "witness", "gamma"
VOTERS = (*HOSTS, WITNESS)
APPS = ("app1", "app2", "app3")
ADDRESSES = {
    name: f"10.9.0.{octet}" for octet, name in enumerate(("nginx", "database", "wiki", *APPS), 10)
}
UNITS = {
    "nginx": "nginx.service",
    "database": f"postgresql@{POSTGRESQL}-main.service",
    "wiki": "wiki.service",
}
VOLUME, FIRST_SIZE, GROWTH = "database", 320, 64
"""Sizes are in MiB."""
MOVED_SIZE = 1024
"""What `protect --move-data` chooses for the database."""
DATA = f"/var/lib/postgresql/{POSTGRESQL}/main"


@dataclass(frozen=True)
class App:
    """A group with a program that serves the page of its `edition`."""

    edition: int = 1
    max_moves: int = 10


@dataclass(frozen=True)
class Model:
    version: Literal["released", "present"] = "released"
    protected: frozenset[str] = frozenset()
    """Groups around a unit without data."""
    size: int = 0
    """Of the database's volume; 0: there is no database yet."""
    moved: bool = False
    """Whether `protect --move-data` has made the database's group."""
    apps: Mapping[str, App] = field(default_factory=dict)
    earlier_apps: Mapping[str, App] | None = None
    """What a rollback leads to; None if the last change was to something else."""
    stopped: frozenset[str] = frozenset()
    third_host: bool = False
    profile: str = "standard"
    fence_timeout: int = 20
    telemetry: bool = False
    shared_key: bool = True
    unprotected_once: bool = False
    adopted_once: bool = False
    away: str = ""
    """The place that is off, within a step."""
    drained: str = ""
    """The host that is to be empty, within a step."""

    @property
    def hosts(self) -> tuple[str, ...]:
        return (*HOSTS, THIRD) if self.third_host else HOSTS

    @property
    def places(self) -> tuple[str, ...]:
        return (*self.hosts, WITNESS)

    @property
    def groups(self) -> list[str]:
        return sorted({*self.protected, *self.apps, *(["database"] if self.size else [])})

    @property
    def running(self) -> list[str]:
        return [one for one in self.groups if one not in self.stopped]

    def with_apps(self, apps: Mapping[str, App]) -> Model:
        return replace(
            self,
            apps=apps,
            earlier_apps=self.apps,
            stopped=self.stopped - (self.apps.keys() - apps.keys()),
        )

    def configured(self, **changes: Any) -> Model:
        """After a change of the configuration that no step rolls back."""
        return replace(self, earlier_apps=None, **changes)


@dataclass(frozen=True)
class View:
    """What is seen without asking Holdfast."""

    answers: Mapping[str, str]
    """By group, what its address answered; for the database, the host that took a new write."""
    runs: Mapping[str, Mapping[str, str]]
    """By group and host, an id that changes with each start of its program."""
    addresses: Mapping[str, list[str]]
    """By group, the hosts that have its address."""
    files: Mapping[str, Mapping[str, Any]]
    """By place and service, the cluster file that the service has loaded."""
    services: Mapping[tuple[str, str], str]
    """By place and unit of Holdfast, an id that changes with each start; empty: it is down."""
    megabytes: int = 0
    """Of the database's file system."""


def unserved(model: Model, view: View) -> Iterator[str]:
    """Each group that is not as wanted."""
    for group in ADDRESSES:
        hosts, holders = sorted(view.runs.get(group, {})), view.addresses.get(group, [])
        if group not in model.running:
            if hosts or holders:
                yield f"{group} should be stopped: it runs on {hosts}, its address is on {holders}"
        elif len(hosts) != 1 or hosts != holders:
            yield f"{group} runs on {hosts}, and its address is on {holders}"
        elif hosts == [model.drained]:
            yield f"{group} is still on the drained {model.drained}"
        else:
            edition = f" {model.apps[group].edition}" if group in model.apps else ""
            if (said := view.answers.get(group)) != f"{hosts[0]}{edition}":
                yield f"{group} answers {said!r}, not {hosts[0] + edition!r}"


def volume_of(applied: Mapping[str, Any]) -> str:
    """The name of the database's volume, which is a new one after each `unprotect`."""
    resources = applied.get("groups", {}).get("database", {}).get("resources", {})
    return next((one["volume"] for one in resources.values() if "volume" in one), VOLUME)


def misconfigured(model: Model, view: View, applied: Mapping[str, Any]) -> Iterator[str]:
    """Each difference between the model, the file that was applied last, and what is in use."""
    volume = applied.get("volumes", {}).get(volume_of(applied), {})
    groups = applied.get("groups", {})
    for what, found, wanted in (
        ("groups", sorted(groups), model.groups),
        ("nodes", tuple(applied["nodes"]), model.hosts),
        ("size", volume.get("size", "0MiB").replace("1GiB", "1024MiB"), f"{model.size}MiB"),
        ("profile", applied["cluster"].get("profile", "standard"), model.profile),
        ("telemetry", "telemetry" in applied, model.telemetry),
        (
            "fence timeout",
            applied["nodes"]["alpha"]["fence"][0].get("timeout", 20),
            model.fence_timeout,
        ),
        (
            "max_moves",
            [groups.get(name, {}).get("max_moves") for name in model.apps],
            [app.max_moves for app in model.apps.values()],
        ),
    ):
        if found != wanted:
            yield f"the configuration has {what} {found}, not {wanted}"
    for name, file in view.files.items():
        if keys := sorted(key for key in {*file, *applied} if file.get(key) != applied.get(key)):
            yield f"{name} does not use the last configuration: it differs in {keys}"
    for place in model.places:
        if place != model.away and not any(one.startswith(f"{place}/") for one in view.files):
            yield f"{place} has no configuration"
    for (place, unit), started in view.services.items():
        if not started:
            yield f"{unit} is down on {place}"
    # The log of the file system takes 64 MiB.
    if "database" in model.running and view.megabytes <= model.size - 64 - GROWTH / 2:
        yield f"the file system has {view.megabytes} MiB on a volume of {model.size} MiB"


@dataclass(frozen=True)
class Disturbs:
    """What a step may restart."""

    groups: frozenset[str] = frozenset()
    hosts: frozenset[str] = frozenset()
    """The groups that ran on these."""
    places: frozenset[str] = frozenset()
    """Holdfast's services on these."""


def restarted(before: View, after: View, allowed: Disturbs) -> Iterator[str]:
    """Each healthy program that was stopped or restarted although the step did not call for it."""
    for group, was in before.runs.items():
        spared = was and group not in allowed.groups and not allowed.hosts & was.keys()
        if spared and (now := after.runs.get(group)) != was:
            yield f"the healthy group {group} was restarted: {was}, now {now}"
    for (place, unit), started in before.services.items():
        if place not in allowed.places and after.services.get((place, unit)) != started:
            yield f"the healthy {unit} on {place} was restarted"


def exit_code(model: Model) -> int:
    """Of `status`, while every group is served."""
    return 1 if model.away else 0
