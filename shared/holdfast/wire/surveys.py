"""Trying a service on the nodes before it is in the cluster file, for `holdfast protect`.

Unlike a cluster file a proposal is not signed, so a node executes nothing that it names.
"""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from holdfast.events.fields import BootId, NodeName, Reason
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.kinds.vm.section import VmResource
from holdfast.prose import Bounded
from holdfast.sections import Port
from holdfast.wire.comparisons import Parts, Replicas
from holdfast.wire.domains import GuestFit, GuestNeeds
from holdfast.wire.message import Message

MOST = 64
"""Ports, and paths, of one service."""
MOST_JOBS = 3
"""Jobs that one node names in a survey."""


class Endpoint(msgspec.Struct, frozen=True):
    """A port at which clients are to reach a service."""

    address: Annotated[str, Meta(max_length=255)]
    port: Port
    protocol: Literal["tcp", "udp"]


class JobSearch(msgspec.Struct, frozen=True, kw_only=True):
    """Asks for the timers and cron jobs that use these folders, and do not follow these units."""

    units: Annotated[list[str], Meta(max_length=MOST)]
    folders: Annotated[list[str], Meta(max_length=MOST)]
    containers: Annotated[list[str], Meta(max_length=MOST)] = []
    leave: Annotated[list[str], Meta(max_length=MOST)] | None
    """The files of the jobs that are accepted. None: the group cannot store any."""


class Proposal(msgspec.Struct, frozen=True, kw_only=True):
    """A service, and what it needs of a node."""

    service: SystemdResource | ContainerResource | VmResource
    address: AddressResource | None = None
    ports: Annotated[list[Port], Meta(max_length=MOST)] = []
    """TCP."""
    paths: Annotated[list[Annotated[str, Meta(max_length=4096)]], Meta(max_length=MOST)] = []
    moving: Annotated[list[str], Meta(max_length=MOST)] | None = None
    """The folders that would follow the service; None: `local_data` is not asked for."""
    copy: Annotated[str, Meta(max_length=400)] = ""
    """The file for the node's copy of a new volume."""
    users: Annotated[list[int], Meta(max_length=MOST)] = []
    groups: Annotated[list[int], Meta(max_length=MOST)] = []
    """With `users`, the ids that own its data."""
    needs: Annotated[list[FilesystemResource | FoldersResource], Meta(max_length=2)] = []
    """The resources that would bring its data."""
    places: Annotated[list[Annotated[str, Meta(max_length=4096)]], Meta(max_length=2 * MOST)] = []
    """The paths for which it must be known where they lead."""
    guest: GuestNeeds | None = None
    """Of a `vm`. `moving` then also has the image files that would be copied onto volumes."""
    reach: Annotated[list[Endpoint], Meta(max_length=MOST)] = []
    """If there are any, the node only tries these, as a client would."""
    jobs: JobSearch | None = None
    replicas: Replicas | None = None
    """If one of these two is given, the node answers only that."""


class SurveyRequest(Message, frozen=True, kw_only=True, tag="survey_request"):
    """From an operator to the leading decider."""

    proposal: Proposal
    nodes: Annotated[list[NodeName], Meta(max_length=15)]


class Survey(Message, frozen=True, kw_only=True, tag="survey"):
    """From the decider to recovery on one node."""

    proposal: Proposal
    boot: BootId


class Details(Bounded, frozen=True, kw_only=True):
    """How the service is set up on one node."""

    settings: dict[str, str] = {}
    """A digest of each configuration file by its path, and of each image and command."""
    accounts: dict[str, str] = {}
    """The name of each id, as in `user 101`; empty if it has none."""
    mounts: list[str] = []
    """The paths that its containers mount."""
    filled: list[str] = []
    """Those of the proposal's paths that are folders with something in them."""
    free: int = 0
    """Bytes, on the disk of the proposal's `copy`, less its reserve."""
    has_copy: bool = False
    has_folder: bool = False
    """Whether that file exists, and its folder."""
    lacks: list[Reason] = []
    """Why the node could not run the proposal's `needs`."""
    places: dict[str, str] | None = None
    """Equal values for paths that lead to the same folder."""
    observes: bool = False
    """For 1.1.0: always sent as true, or its `protect` takes the node for too old."""


class Surveyed(Message, frozen=True, kw_only=True, tag="surveyed"):
    """What one node found."""

    unable: Reason = ""
    """Why it could not run the service, or cannot tell whether it does."""
    running: list[str] = []
    """As `Adoptable.running` names it."""
    address_in_use: Reason = ""
    ports_in_use: list[Port] = []
    storage: dict[str, str] = {}
    """What each path lies on, if it exists."""
    package: Reason = ""
    local_data: Reason = ""
    """The data of its containers that would stay on the node."""
    details: Details | None = None
    """None if the node could not be examined."""
    unreleased: dict[str, Reason] | None = None
    """By entry of `[unprotected]`, why it is not released there; None if that is not known."""
    guest: GuestFit | None = None
    """If the proposal has `guest`."""
    answers_from: list[str] = []
    """For each of the proposal's `reach`, the address that has answered; empty if none has."""
    jobs: Annotated[list[Reason], Meta(max_length=MOST_JOBS)] = []
    """A sentence for each job that the proposal's `jobs` finds."""
    equal: Parts = []
    """The parts of the proposal's `replicas` that the node has too."""


class SurveyReply(Message, frozen=True, kw_only=True, tag="survey_reply"):
    """One answer for each node that was named."""

    nodes: dict[NodeName, Surveyed]
