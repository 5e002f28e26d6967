"""The flags that describe a cluster and its deployment."""

from dataclasses import dataclass
from typing import Annotated, Literal

from cyclopts import Parameter

from holdfast.config.model import Profile


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Fencing:
    """The flags that say how hosts are proven off."""

    fence: tuple[str, ...] = ()
    """A host's fence device, such as alpha=fence_ipmilan,ip=10.0.9.1,secret_file=PATH. You can
    repeat this flag."""
    watchdog: bool = False
    """Use /dev/watchdog of each host."""
    never_paused: bool = False
    """Promise that these hosts, which are virtual machines, are never paused, suspended or saved.
    Only then can a watchdog prove that a host is off."""


NO_FENCING = Fencing()


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Mailing:
    """The flags that say who is told of incidents."""

    mail: tuple[str, ...] = ()
    """An address that gets mail about incidents. You can repeat this flag."""
    mail_server: str | None = None
    """The SMTP server, as HOST or HOST:PORT. The default is localhost on each place."""
    mail_user: str | None = None
    """The user name for the SMTP server. Write the password into channels.d/mail in the folder."""


NO_MAILING = Mailing()


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Light:
    """The flags that say how a witness runs."""

    witness_as: Literal["container", "user", "system"] | None = None
    """Run the witness without ssh, as one container or as one service of an ordinary user. With
    `system`, the default for a new witness, it is installed like a host."""
    witness_port: int | None = None
    """The first of the four ports of such a container or service. The default is derived from the
    cluster's name."""


NOT_LIGHT = Light()


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Layout:
    """The flags that stand for a cluster file."""

    name: str = "holdfast"
    """The cluster's name."""
    node: tuple[str, ...] = ()
    """A host, such as alpha=10.0.0.1. You can repeat this flag."""
    witness: str | None = None
    """The witness, such as witness=10.0.0.3."""
    light: Light = NOT_LIGHT
    fencing: Fencing = NO_FENCING
    lease_only: bool = False
    """Allow hosts with neither a fence device nor a watchdog, at the risk that a group runs
    twice."""
    profile: Profile | None = None
    """The timing profile. The default is standard."""
    mailing: Mailing = NO_MAILING


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Deployment:
    """The flags that the folder remembers."""

    compose: str | None = None
    """Run the places in containers of this image, not under systemd."""
    ssh_user: str | None = None
    """The ssh user for `holdfast deploy`, who must be root or able to use sudo."""
    operator: tuple[str, ...] = ()
    """A place on which root may give commands to the cluster. You can repeat this flag."""
    no_operator: bool = False
    """Remove the operator's key from all places at the next `holdfast deploy`."""


NO_LAYOUT, AS_BEFORE = Layout(), Deployment()

Fence = Annotated[
    tuple[str, ...],
    Parameter(help="A new machine's fence device, as for `init`. The default is the old device."),
]
