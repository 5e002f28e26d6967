"""`kind = "container"` in the cluster file."""

import re
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Annotated

from msgspec import Meta

from holdfast.kinds import adoptable
from holdfast.kinds.container.options import BadOption, mount, port
from holdfast.kinds.section import Claim, Fault
from holdfast.sections import Command

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]+")
_PROJECT = re.compile(r"[a-z0-9][a-z0-9_-]*")
_MADE_BY_US = (
    "command",
    "environment",
    "env_file",
    "volumes",
    "ports",
    "network",
    "user",
    "health",
    "capabilities",
    "devices",
    "security",
)
"""Keys that say how a container is made."""

WholePath = Annotated[str, Meta(pattern="^/", max_length=400)]
Device = Annotated[str, Meta(pattern=r"^(/.+|[abc] [0-9*]+:[0-9*]+ [rwm]+)$", max_length=400)]


class ContainerResource(
    adoptable.AdoptableSection,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    tag_field="kind",
    tag="container",
):
    """A container of docker or podman: made from an image, or one that exists; or all containers of
    a Compose project.
    """

    name: Annotated[str, Meta(min_length=1, max_length=128)] | None = None
    image: Annotated[str, Meta(min_length=1, max_length=400)] | None = None
    command: Command | None = None
    environment: dict[str, str] = {}
    env_file: WholePath | None = None
    volumes: Annotated[list[str], Meta(max_length=64)] = []
    ports: Annotated[list[str], Meta(max_length=64)] = []
    network: Annotated[str, Meta(min_length=1, max_length=128)] | None = None
    user: Annotated[str, Meta(min_length=1, max_length=128)] | None = None
    health: Command | None = None
    capabilities: Annotated[list[str], Meta(max_length=64)] = []
    devices: Annotated[list[Device], Meta(max_length=64)] = []
    security: Annotated[list[str], Meta(max_length=16)] = []
    compose: WholePath | None = None
    project: Annotated[str, Meta(min_length=1, max_length=128)] | None = None
    engine: WholePath | None = None

    @property
    def project_name(self) -> str:
        """As Compose finds it where nobody gives one: from the folder of the file."""
        folder = PurePosixPath(self.compose or "/").parent.name
        return self.project or re.sub(r"[^a-z0-9_-]", "", folder.lower()).lstrip("_-")

    def listens(self) -> list[tuple[str, int]]:
        """Those that it publishes."""
        published = map(port, self.ports)
        return [(one.address, one.outside) for one in published if one.protocol == "tcp"]

    def claims(self) -> list[Claim]:
        """The container, or the Compose project."""
        if self.compose is not None:
            return [Claim("project", self.project_name, "project" if self.project else "compose")]
        return [Claim("container", self.name, "name")] if self.name else []

    def ending(self) -> object:
        """What is stopped, and who is asked to."""
        return self.engine, self.name, self.compose and self.project_name

    def faults(self) -> Iterator[Fault]:
        """What fits no container."""
        if self.compose is None:
            yield from self._of_one()
        else:
            yield from self._of_a_project()

    def _of_one(self) -> Iterator[Fault]:
        if not _NAME.fullmatch(self.name or ""):
            problem = f"`{self.name}` is not a container name" if self.name else "it has no name"
            yield Fault("name", problem, 'give the container a name, e.g. `name = "shop-db"`')
        if self.project:
            yield Fault("project", "only a Compose project has one", "add `compose`, or remove it")
        if not self.image:
            for key in _MADE_BY_US:
                if getattr(self, key):
                    cure = "add `image`, or remove it: a container that exists stays as it was made"
                    yield Fault(key, "it is for a container that Holdfast makes", cure)
        for key, words, read in (("volumes", self.volumes, mount), ("ports", self.ports, port)):
            for word in words:
                try:
                    read(word)
                except BadOption as error:
                    yield Fault(key, error.problem, error.cure)

    def _of_a_project(self) -> Iterator[Fault]:
        for key in ("name", "image", *_MADE_BY_US):
            if getattr(self, key):
                cure = "write it into the Compose file, or remove `compose`"
                yield Fault(key, "a Compose project has its own", cure)
        if not _PROJECT.fullmatch(self.project_name):
            problem = f"`{self.project_name}` is not a Compose project name"
            yield Fault("project", problem, 'give it one, e.g. `project = "shop"`')


MEANINGS = {
    "ContainerResource": {
        **adoptable.MEANINGS,
        "name": "the container's name, as `docker ps` shows it",
        "image": "the image from which the container is recreated at each start; without it the "
        "container must exist on every node",
        "command": "overrides the image's default",
        "environment": "added to the image's; everybody who reads this file sees it",
        "env_file": "a file on the nodes with lines `NAME=value`, for secrets",
        "volumes": "`folder:/path` or `volume:/path`, with `:ro` if it is only read, `:z` or `:Z` "
        "to relabel it for SELinux",
        "ports": "`8080:80`, `10.0.0.10:5432:5432` or `53:53/udp`",
        "network": "a network of the engine, or `host`",
        "user": "overrides the image's default",
        "health": "exits 0 within the container if it works; instead of the image's health check",
        "capabilities": "added to the engine's defaults, e.g. `NET_ADMIN`",
        "devices": "host devices, e.g. `/dev/ttyUSB0`; or a rule such as `b 7:* rwm`",
        "security": "as `docker run --security-opt`, e.g. `no-new-privileges:true`",
        "compose": "the file of a Compose project that exists on every node, an absolute path",
        "project": "the Compose project's name; default the name of the file's folder",
        "engine": "the engine's socket; default docker's, then podman's",
    },
}
