"""The folder that `holdfast init` creates: cluster file, keys, bundles and deployment settings."""

import errno
import fcntl
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

import msgspec

from holdfast import structs
from holdfast.bus.members import ROUTE_TOKEN
from holdfast.channels.files import FOLDER as CHANNEL_FILES
from holdfast.client.connection import Which, state_folder, this_place
from holdfast.config import light_witness
from holdfast.config.comparison import same
from holdfast.config.light_witness import LightWitness
from holdfast.config.load import load
from holdfast.config.model import ClusterFile
from holdfast.console.config import copies
from holdfast.console.config.validation import read_new, refuse_claims, refuse_watchdogs
from holdfast.console.deploy import bundle
from holdfast.console.deploy.archives import Source, is_archive
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.cluster_file import new_cluster
from holdfast.console.deploy.flags import NO_LAYOUT, NO_MAILING, Deployment, Layout
from holdfast.console.deploy.light_remote import LightRemote
from holdfast.console.deploy.machine import CLUSTER, as_bytes, as_text
from holdfast.console.deploy.remote import NoAnswer, Remote
from holdfast.console.deploy.steps import Files
from holdfast.console.provision import credentials, key_list
from holdfast.console.provision.certificates import keep_days, require_authority
from holdfast.console.provision.encryption import has_tls
from holdfast.console.provision.files import write
from holdfast.errors import HoldfastError
from holdfast.keys import operators, pins
from holdfast.keys.confirmation import OPERATOR
from holdfast.keys.operators import SHARED
from holdfast.rescue.mark import REBUILT

SETTINGS, LAST_PACKAGE = "deployment.json", "package.json"
OPERATOR_PLACES = "operator_places"
"""Among a place's secrets: the places that have the operator's key."""


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """What `holdfast init` was told that is not part of the cluster file."""

    image: str | None = None
    """None: the places run under systemd."""
    ssh_user: str = "root"
    operators: list[str] = []
    """The places that get the operator's key."""
    former_operators: list[str] = []
    """The places that were taken from that list, and delete the key."""
    exposed: dict[str, str] = {}
    """By place, the operator's public key whose seed it had when it was shut out."""
    chooses_watchdogs: bool = False
    """A virtual node is installed only once the worth of its watchdog was chosen. False for a
    cluster from before 0.5, which must be able to replace a host as it is."""

    def check(self, image_flag: str = "--compose") -> None:
        """Raises HoldfastError."""
        if not re.fullmatch(r"\w[\w.@-]*", self.ssh_user):
            raise HoldfastError(
                "is not a user name", place="--ssh-user", cure="give one like admin"
            )
        if self.image is not None and not re.fullmatch(r"\w[\w./:@-]*", self.image):
            raise HoldfastError("is no image", place=image_flag, cure="give one like holdfast:0.1")


@dataclass(frozen=True)
class Home:
    """One such folder. Every method raises HoldfastError."""

    path: Path
    package: Path | None = None
    """The archive or image that the command has named."""
    _remotes: dict[tuple[str, str], Remote] = field(default_factory=dict, init=False, compare=False)

    @cached_property
    def source(self) -> Source:
        """Where its machines get their releases from."""
        is_image = self.package and self.settings().image and not is_archive(self.package)
        return Source(None if is_image else self.package, self.path / LAST_PACKAGE)

    @property
    def which(self) -> Which:
        """Its cluster, for other commands."""
        return Which(config=self.path / CLUSTER, secrets=self.path)

    def text(self) -> str:
        """Its cluster file, checked."""
        return as_text(read_new(self.path / CLUSTER).text)

    def settings(self) -> Settings:
        """The defaults, for a folder that was made without bundles."""
        path = self.path / SETTINGS
        try:
            return msgspec.json.decode(path.read_bytes(), type=Settings)
        except FileNotFoundError:
            return Settings()
        except (OSError, ValueError) as error:
            cure = "delete it, and run `holdfast init` again"
            raise HoldfastError(f"cannot be read: {error}", place=str(path), cure=cure) from error

    def keep_settings(self, settings: Settings) -> None:
        """Replace the folder's settings."""
        write(self.path / SETTINGS, msgspec.json.encode(settings))

    def take_operator_key(self, place: str, *, exposed: bool) -> None:
        """Give a place the operator's key no more. `exposed`: its machine has not deleted it."""
        before = self.settings()
        if place in before.operators:
            key = key_list.read_register(self.path)[OPERATOR]
            changed = structs.replace(
                before,
                operators=[one for one in before.operators if one != place],
                former_operators=sorted({*before.former_operators, place}),
                exposed=before.exposed | ({place: key} if exposed else {}),
            )
            self.keep_settings(changed)

    def knows_operator_key(self, place: str) -> bool:
        """Whether a machine that was shut out has an operator's key that still counts."""
        key = self.settings().exposed.get(place)
        return key is not None and operators.read(self.path).active(key) is not None

    def make_keys(self, cluster: ClusterFile) -> None:
        """For places that have none yet. The authority may be offline otherwise."""
        tls = has_tls(self.path)
        known = key_list.places_in(self.path)
        # An interruption may have left a new place with seeds only.
        known = [one for one in known if not (tls and self._lacks_certificates(one))]
        new = [one for one in self.admitted(cluster) if one not in known]
        if new and tls:
            require_authority(self.path)
        credentials.initialise(cluster, self.path, tls=tls and bool(new))

    def _lacks_certificates(self, place: str) -> bool:
        return (self.path / place).is_dir() and not (self.path / place / "client.pem").exists()

    def admitted(self, cluster: ClusterFile) -> list[str]:
        """The places of a cluster that are not shut out."""
        shut_out = key_list.shut_out(self.path)
        return [one for one in cluster.places() if one not in shut_out]

    def remote(self, text: str, place: str) -> Remote:
        """The machine of a place, by that cluster file, unless it must get no keys."""
        address, listed = parsed(text).places()[place].address, pins.read(self.path)
        if listed and listed.left.get(place) == address:
            cure = "finish `holdfast witness replace`: run it again"
            raise NoAnswer(f"is being moved away from {address}", place=place, cure=cure)
        if light := LightWitness.of(parsed(text), place):
            return LightRemote(place, address, "", light, self.path, source=self.source)
        remote = Remote(place, address, self.settings().ssh_user, source=self.source)
        return self._remotes.setdefault((place, address), remote)  # it remembers the releases

    def bundle(self, text: str, place: str) -> Files:
        """The bundle of a place, with that cluster file. It lacks keys that were moved there."""
        own = self._keys(place) if (self.path / place).exists() else {}
        lists = self._files(*key_list.LISTS, pins.SYSTEM_TOKEN, REBUILT)
        settings, secrets = self.settings(), self._files(ROUTE_TOKEN) | own | lists
        if place in settings.operators and not LightWitness.of(parsed(text), place):
            secrets |= {f"{OPERATOR}/{name}": key for name, key in self._keys(OPERATOR).items()}
        if settings.operators or settings.former_operators:
            secrets[OPERATOR_PLACES] = "".join(f"{one}\n" for one in settings.operators)
        if "notifier" in bundle.services(parsed(text), place):
            found = self._keys(CHANNEL_FILES) if (self.path / CHANNEL_FILES).exists() else {}
            secrets |= {f"{CHANNEL_FILES}/{name}": content for name, content in found.items()}
        former = place in settings.former_operators
        chooses = settings.chooses_watchdogs
        return bundle.make(
            text, place, secrets, settings.image, no_operator=former, chooses_watchdogs=chooses
        )

    def keep(self, text: str) -> None:
        """Make this its cluster file, and write the bundles anew."""
        file = self.path / CLUSTER
        if file.exists() and (before := file.read_bytes()) != as_bytes(text):
            write(self.path / f"{CLUSTER}.before", before)
        write(file, as_bytes(text))
        self.write_bundles(text)

    def write_bundles(self, text: str) -> None:
        """Write the bundle of each place that is not shut out."""
        for place in self.admitted(parsed(text)):
            bundle.save(self.path / f"{place}.tar.gz", self.bundle(text, place))

    def _files(self, *names: str) -> Files:
        found = (self.path / name for name in names)
        return {one.name: as_text(one.read_bytes()) for one in found if one.exists()}

    def _keys(self, owner: str) -> Files:
        folder = self.path / owner
        try:
            found = sorted(one for one in folder.iterdir() if re.fullmatch(r"\w[\w.-]*", one.name))
            return {one.name: as_text(one.read_bytes()) for one in found if one.is_file()}
        except OSError as error:
            cure = "restore it from your copy, or with `holdfast restore`"
            raise HoldfastError(f"cannot be read: {error}", place=str(folder), cure=cure) from error


@contextmanager
def locked(state: Path | None) -> Iterator[Home]:
    """The folder meant, for this command alone. Raises HoldfastError."""
    path = state_folder(state)
    if state is None and "HOLDFAST_HOME" not in os.environ and not path.exists():
        path = _named_after_cluster() or path
    try:
        credentials.seed_file(path, OPERATOR).open("rb").close()
    except OSError as error:
        problem = f"is not a folder made by `holdfast init`: {error.strerror}"
        cure = (
            "give that with --state, or in HOLDFAST_HOME. If it is lost, `holdfast restore` a "
            "backup, or run `holdfast rebuild`"
        )
        raise HoldfastError(
            problem, place=str(path), cure=cure, command="holdfast rebuild"
        ) from error
    _refuse_personal(path)
    with exclusive(path):
        yield Home(path)


def ssh_user(state: Path | None) -> str:
    """Return the ssh user of `deploy`, or root if this machine has no key folder."""
    folder = state or os.environ.get("HOLDFAST_HOME") or _named_after_cluster()
    return Home(Path(folder)).settings().ssh_user if folder else "root"


def _named_after_cluster() -> Path | None:
    """The folder with the name of this place's cluster in the home folder, if there is one."""
    with suppress(HoldfastError, RuntimeError):  # RuntimeError: this user has no home folder
        if place := this_place():
            folder = state_folder(Path.home() / load(Path(place["CONFIG"])).cluster.name)
            return folder if os.path.isdir(folder) else None
    return None


@contextmanager
def exclusive(keys: Path) -> Iterator[None]:
    """Keep other commands from changing a key folder meanwhile. Raises HoldfastError."""
    with ExitStack() as stack:
        try:
            with suppress(FileNotFoundError):
                lock = os.open(keys, os.O_RDONLY)
                stack.callback(os.close, lock)
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            problem, cure = "another command is changing this cluster", "wait until it has finished"
            raise HoldfastError(problem, place=str(keys), cure=cure) from None
        except OSError as error:
            # NFS locks only what is open for writing, which a folder never is.
            if error.errno != errno.EBADF:
                cure = "run this as the owner of the folder"
                raise HoldfastError(str(error), place=str(keys), cure=cure) from error
        yield


def _refuse_personal(path: Path) -> None:
    if operators.own_user(path) != OPERATOR:
        cure = "this command needs the folder of `holdfast init`"
        raise HoldfastError("is a personal folder", place=str(path), cure=cure)


def create_home(
    out: Path,
    config: Path | None,
    layout: Layout,
    deployment: Deployment,
    *,
    renew: bool,
    names: dict[str, list[str]],
    tls: bool = False,
    days: int | None = None,
) -> list[str]:
    """Fill the folder with cluster file, keys and bundles; returns the places.

    Raises HoldfastError, for bad flags before anything is written.
    """
    _refuse_personal(out)
    home = Home(out)
    text, before = _cluster_text(home, config, layout), home.settings()
    cluster = parsed(text)
    if not (out / OPERATOR).exists():
        refuse_claims(cluster, str(config or out / CLUSTER))
        refuse_watchdogs(cluster, str(config or out / CLUSTER))
    if (out / CLUSTER).exists() and not same(parsed(home.text()), cluster):
        cure = "change that file and run `holdfast init` without flags, or take another folder"
        raise HoldfastError(
            "already exists with other content", place=str(out / CLUSTER), cure=cure
        )
    for place in {*deployment.operator, *names} - cluster.places().keys():
        cure = f"one of: {', '.join(cluster.places())}"
        raise HoldfastError("there is no such place", place=place, cure=cure)
    for place in (name for name in deployment.operator if LightWitness.of(cluster, name)):
        raise HoldfastError("a light witness gives no commands", place=place, cure="name a host")
    chosen = _operators(out, deployment, before)
    settings = Settings(
        image=deployment.compose or before.image,
        ssh_user=deployment.ssh_user or before.ssh_user,
        operators=chosen,
        former_operators=sorted({*before.former_operators, *before.operators} - {*chosen}),
        exposed=before.exposed,
        chooses_watchdogs=before.chooses_watchdogs or not (out / OPERATOR).exists(),
    )
    settings.check()
    tls = tls or not (out / OPERATOR).exists() or (out / "ca").exists()
    keep_days(out, days)
    credentials.initialise(cluster, out, tls=tls, renew=renew, names=names)
    home.keep_settings(settings)
    _copy_secret_files(out, cluster)
    home.keep(text)
    copies.note_seen(out, as_bytes(text))
    return home.admitted(cluster)


def _copy_secret_files(out: Path, cluster: ClusterFile) -> None:
    """Give light witnesses the fence devices' secret files that this machine has and they lack."""
    for place in (name for name in cluster.witnesses if LightWitness.of(cluster, name)):
        for path in light_witness.secret_files(cluster):
            if (out / place).is_dir() and not (copy := out / place / path.name).exists():
                with suppress(OSError):  # `init` and `deploy` name what is missing
                    write(copy, Path(path).read_bytes())


def _operators(out: Path, deployment: Deployment, before: Settings) -> list[str]:
    """The places that are to have the shared operator's key."""
    if not deployment.operator:
        return [] if deployment.no_operator else before.operators
    if deployment.no_operator:
        raise HoldfastError("contradicts --operator", place="--no-operator", cure="give one only")
    if (out / operators.REGISTER).exists() and SHARED not in operators.read(out).names():
        cure = "copy a person's folder of `holdfast operator add` to that place instead"
        raise HoldfastError("the shared key was removed", place="--operator", cure=cure)
    return list(deployment.operator)


def _cluster_text(home: Home, config: Path | None, layout: Layout) -> str:
    has_file = config is not None or (home.path / CLUSTER).exists()
    if has_file and layout != NO_LAYOUT and replace(layout, mailing=NO_MAILING) == NO_LAYOUT:
        cure = "add a mail channel to that file: see `holdfast manual channels`"
        raise HoldfastError("there is a cluster file already", place="--mail", cure=cure)
    if config is not None:
        if layout != NO_LAYOUT:
            cure = "give either the file, or --node and the like"
            raise HoldfastError("the cluster is described twice", place="--config", cure=cure)
        return as_text(read_new(config).text)
    if layout == NO_LAYOUT and (home.path / CLUSTER).exists():
        return home.text()
    return new_cluster(
        layout.name,
        layout.node,
        layout.witness,
        layout.fencing,
        lease_only=layout.lease_only,
        profile=layout.profile,
        mailing=layout.mailing,
        light=layout.light,
    )
