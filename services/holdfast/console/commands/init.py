"""`holdfast init`, `holdfast bus-config`: what a cluster of several machines needs beforehand."""

import os
import shlex
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter
from rich.text import Text

from holdfast.bus.certificates import CURE, ending
from holdfast.client.connection import state_folder
from holdfast.client.terminal import Console, report, warn
from holdfast.config.examination import RESCUE_PORT
from holdfast.config.light_witness import LightWitness
from holdfast.config.load import in_order, load, read
from holdfast.config.machines import unused_devices
from holdfast.config.model import ClusterFile
from holdfast.config.problem import ConfigError
from holdfast.console.config import copies, validation
from holdfast.console.deploy.flags import AS_BEFORE, NO_LAYOUT, Deployment, Layout
from holdfast.console.frame.endings import exit_code
from holdfast.console.frame.results import framed
from holdfast.console.provision import certificates, credentials, key_list
from holdfast.console.provision.bus_access import admit, closed_to, group_of, known_group
from holdfast.console.provision.encryption import TlsMissing, needs_tls
from holdfast.console.provision.files import folder, write
from holdfast.console.provision.permissions import PEOPLE
from holdfast.errors import HoldfastError
from holdfast.keys import pins
from holdfast.keys.confirmation import OPERATOR

# Lazy, because `bus-config` runs at every start of a place in containers.
lazy from holdfast.console.deploy import bundle, light_remote
lazy from holdfast.console.deploy.home import create_home


@framed
def init(
    *,
    layout: Layout = NO_LAYOUT,
    deployment: Deployment = AS_BEFORE,
    config: Annotated[Path | None, Parameter(name=["--config", "-c"])] = None,
    out: Path | None = None,
    bundles: bool = False,
    tls: bool = False,
    renew: bool = False,
    certificate_days: int | None = None,
    san: list[str] | None = None,
) -> int:
    """Create a folder with the cluster file, keys, certificates and a bundle for each place.

    Existing keys are never replaced. With `--config`, the command creates only keys and
    certificates, unless you add `--bundles`.

    The command exits with 0 if the folder is complete, and 2 after a refusal or an error.

    Parameters
    ----------
    config
        A cluster file of your own, instead of `--node` and the like.
    out
        The folder to create. The default is $HOLDFAST_HOME.
    bundles
        With `--config`, also create bundles.
    tls
        Create certificates also for a cluster on loopback, or add them to a folder that has none.
        Every other cluster gets them anyway. The authority's key stays in `ca`.
    renew
        Renew all certificates, with the same authority, keys and names.
    certificate_days
        Limit the term of all certificates that this folder issues from now on. With 0, which is
        the default of a new folder, they last as long as their authority.
    san
        An extra name in a place's certificate, as place=name. You can repeat this flag.
    """
    if out is None and not os.environ.get("HOLDFAST_HOME"):
        cure = "give it, or set HOLDFAST_HOME, to a folder that you keep safe"
        raise HoldfastError("no folder for the keys", place="--out", cure=cure)
    out = out or Path(os.environ["HOLDFAST_HOME"])
    console, days = Console(soft_wrap=True), certificate_days
    certificates.check_days(days)
    before = _contents(out)
    if config is None or bundles or (layout, deployment) != (NO_LAYOUT, AS_BEFORE):
        names = _names(san or [])
        places = create_home(
            out, config, layout, deployment, renew=renew, names=names, tls=tls, days=days
        )
        for place in places:
            console.print(Text(f"made {out / place}.tar.gz"))
            warn_of_ends(out / place)
        cluster = load(out / "cluster.toml")
        _name_shut_out(console, out, cluster)
        _warn_of_unused_devices(cluster)
        found = out.absolute() == state_folder(None)
        deploy = "holdfast deploy" if found else f"holdfast deploy --state {shlex.quote(str(out))}"
        _tell_light_witnesses(out, cluster, places, renew=renew)
        console.print(Text(f"Next: `{deploy}`, or `holdfast join BUNDLE` on each place"))
        return exit_code(0, changed=renew or _contents(out) != before)
    cluster = load(config, new=True)
    if not (out / OPERATOR).exists():  # Compose runs this again at every start
        validation.refuse_claims(cluster, str(config))
        validation.refuse_watchdogs(cluster, str(config))
    certificates.keep_days(out, days)
    made = credentials.initialise(cluster, out, tls=tls, renew=renew, names=_names(san or []))
    copies.note_seen(out, config.read_bytes())
    for path in made:
        console.print(Text(f"made {path}"))
    _name_shut_out(console, out, cluster)
    _warn_of_unused_devices(cluster)
    if renew:
        console.print(
            Text(
                f"{len(made)} made under {out}. Copy each folder to its place, and run there: "
                "`holdfast bus-config`, and then systemctl reload holdfast-bus. Services load "
                "them when they next connect"
            )
        )
        return 0
    console.print(Text(f"{len(made)} made under {out}; what was there is unchanged"))
    for name in (*cluster.places(), *PEOPLE, "ca"):
        warn_of_ends(out / name)
    return exit_code(0, changed=bool(made))


def _tell_light_witnesses(
    out: Path, cluster: ClusterFile, places: list[str], *, renew: bool
) -> None:
    for light in filter(None, (LightWitness.of(cluster, place) for place in places)):
        missing = light_remote.missing_secret_files(bundle.read(out / f"{light.place}.tar.gz"))
        if missing and light.place in cluster.cluster.voters:
            again = f"`holdfast init --out {shlex.quote(str(out))}`"
            where = out / light.place
            report(f"{light.place}: copy {', '.join(missing)} into {where}, and run {again}")
        elif not renew:  # `deploy` sends renewed certificates over the bus
            first, second = light.port, cluster.witnesses[light.place].bus.route_port
            ports = f"{first}, {second} and {cluster.own_rescue_port(light.place) or RESCUE_PORT}"
            report(f"{light.place}: the other places must reach its TCP ports {ports}")
            light_remote.tell_start(light, out)


def _warn_of_unused_devices(cluster: ClusterFile) -> None:
    for node in cluster.nodes:
        for sentence in unused_devices(cluster, node):
            warn(sentence)


def _contents(out: Path) -> list[bytes]:
    """The files at the top of a folder that tell whether a command has changed it."""
    found = []
    with suppress(OSError):
        for pattern in ("*.toml", "*.json", "*.conf"):
            found += [path.read_bytes() for path in sorted(out.glob(pattern))]
    return found


def _name_shut_out(console: Console, out: Path, cluster: ClusterFile) -> None:
    for place in key_list.shut_out(out):
        if place in cluster.places():
            console.print(Text(f"{place} is shut out: `holdfast keys admit {place}` gives it keys"))


@framed
def bus_config(
    *,
    config: Annotated[Path, Parameter(name=["--config", "-c"])],
    place: str,
    secrets: Path,
    store: Path,
    out: Path,
    user: str | None = None,
) -> int:
    """Write nats.conf and routes.conf, which configure the nats-server of one place.

    Only you can read the files. If the `--out` folder has mode 0750, its group can read them too.

    The command exits with 0 if the files are written, and 2 after an error.

    Parameters
    ----------
    config
        The cluster file.
    place
        The place.
    secrets
        The place's own folder from `holdfast init`, by the path that nats-server will see.
    store
        The folder in which nats-server keeps JetStream's data.
    out
        The folder to write to.
    user
        The user that nats-server runs as, if that is not you. This user may then read these files
        and the server's certificate and key. You need the flag only once for a folder.
    """
    cluster, file = read(config, new=True)
    if place not in cluster.places():
        known = ", ".join(cluster.places())
        raise HoldfastError("there is no such place", place=place, cure=f"one of: {known}")
    found = validation.own_names(cluster, validation.resolve(validation.names_of(cluster)))
    mine = (f"nodes.{place}.", f"witnesses.{place}.")
    if local := [one for one in found if one.key.startswith(mine)]:
        raise ConfigError(str(config), in_order(file, local))
    files = credentials.bus_files(cluster, place, secrets, str(store))
    tls = credentials.server_tls(secrets)
    if tls is None and needs_tls(cluster):
        raise TlsMissing(secrets)
    before = _contents(folder(out))
    group = known_group(out) if user is None else group_of(user)
    for name, content in files.items():
        write(out / name, content, group=group)
    if group is not None and user is not None:
        proofs = [Path(one) for one in (tls.ca, tls.certificate, tls.key)] if tls else []
        admit(group, read=[out, *proofs], enter=[secrets] if tls else [])
        for closed in sorted({*closed_to(user, out), *(closed_to(user, secrets) if tls else ())}):
            text = f"! {user} cannot enter {closed}: move the files to a folder that it can enter"
            report(text, style="yellow")
    warn_of_ends(secrets)
    if tls:
        _warn_unlisted(secrets, place)
    return exit_code(0, changed=_contents(out) != before)


def _warn_unlisted(secrets: Path, place: str) -> None:
    current = pins.Current(secrets)
    for path in (secrets / f"{kind}.pem" for kind in key_list.KINDS):
        with suppress(OSError, ValueError):  # whoever needs it says so
            if not current.counts(place, path.read_bytes()):
                text = f"warning: {path} is not in {pins.FILE}, so it is refused"
                cure = f"cure: copy {pins.FILE} of `holdfast init` to all places, and repeat this"
                warn(f"{text}\n{cure}")


def warn_of_ends(folder: Path) -> None:
    """Say on standard error which certificates in a folder end soon, or have ended."""
    now = datetime.now(UTC)
    ends = ending(folder, now)
    console = Console(stderr=True, soft_wrap=True)
    for one in ends:
        console.print(Text(f"warning: {one.describe(now)}", "yellow"))
    if ends:
        console.print(Text(f"cure: {CURE}"))


def _names(san: list[str]) -> dict[str, list[str]]:
    names: dict[str, list[str]] = {}
    for one in san:
        place, equals, name = one.partition("=")
        if not equals or not name:
            cure = "write it as --san alpha=alpha.example.org"
            raise HoldfastError("not place=name", place=f"--san {one}", cure=cure)
        names.setdefault(place, []).append(name)
    return names
