"""The flags that describe a cluster and its deployment."""

from dataclasses import dataclass
from typing import Annotated

from cyclopts import Parameter

from holdfast.config.model import Profile


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Fencing:
    """The flags that say how hosts are proven off."""

    fence: tuple[str, ...] = ()
    """A host's fence device, as alpha=fence_ipmilan,ip=10.0.9.1,secret_file=PATH; may be
    repeated."""
    watchdog: bool = False
    """Use /dev/watchdog of each host."""
    never_paused: bool = False
    """Promise that nothing pauses, suspends or saves these hosts, which are virtual machines: only
    then does a watchdog prove one off."""


NO_FENCING = Fencing()


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Mailing:
    """The flags that say who is told of incidents."""

    mail: tuple[str, ...] = ()
    """An address that gets mail about incidents; may be repeated."""
    mail_server: str | None = None
    """The SMTP server, as HOST or HOST:PORT; default: that of each place, on localhost."""
    mail_user: str | None = None
    """The name to sign in with; write the password into channels.d/mail in the folder."""


NO_MAILING = Mailing()


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Layout:
    """The flags that stand for a cluster file."""

    name: str = "holdfast"
    """The cluster's name."""
    node: tuple[str, ...] = ()
    """A host, as alpha=10.0.0.1; may be repeated."""
    witness: str | None = None
    """The witness, as witness=10.0.0.3."""
    fencing: Fencing = NO_FENCING
    lease_only: bool = False
    """Allow hosts without fence device and watchdog, at the risk of two owners."""
    profile: Profile | None = None
    """Timing profile: fast, standard (the default) or tolerant."""
    mailing: Mailing = NO_MAILING


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Deployment:
    """The flags that the folder remembers."""

    compose: str | None = None
    """Run the places in containers of this image, not under systemd."""
    ssh_user: str | None = None
    """The user for `holdfast deploy` over ssh: root, or one with sudo."""
    operator: tuple[str, ...] = ()
    """A place on which root may give commands to the cluster; may be repeated."""
    no_operator: bool = False
    """Take the operator's key from all places, at the next `holdfast deploy`."""


NO_LAYOUT, AS_BEFORE = Layout(), Deployment()

Fence = Annotated[
    tuple[str, ...],
    Parameter(help="The fence device of a new machine, as for `init`; default: that of the old."),
]
