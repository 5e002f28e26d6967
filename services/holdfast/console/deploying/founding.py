"""The part of `holdfast init` that describes a new cluster and how its places are deployed."""

from pathlib import Path

import msgspec

from holdfast.confirmation import OPERATOR
from holdfast.console import credentials
from holdfast.console.configuring.reading import read_new
from holdfast.console.deploying.bundle import parsed
from holdfast.console.deploying.drafting import new_cluster
from holdfast.console.deploying.flags import NO_LAYOUT, Deployment, Layout
from holdfast.console.deploying.home import SETTINGS, Home, Settings
from holdfast.console.deploying.installer import CLUSTER, as_text
from holdfast.console.files import write
from holdfast.console.names import refuse_claims
from holdfast.errors import HoldfastError


def establish(
    out: Path,
    config: Path | None,
    layout: Layout,
    deployment: Deployment,
    *,
    renew: bool,
    names: dict[str, list[str]],
) -> list[str]:
    """Fill the folder with cluster file, keys and bundles; returns the places.

    Raises HoldfastError, for bad flags before anything is written.
    """
    home = Home(out)
    text, before = _text(home, config, layout), home.settings()
    cluster = parsed(text)
    if not (out / OPERATOR).exists():
        refuse_claims(cluster, str(config or out / CLUSTER))
    if (out / CLUSTER).exists() and parsed(home.text()) != cluster:
        cure = "change that file and run `holdfast init` without flags, or take another folder"
        raise HoldfastError(
            "already exists with other content", place=str(out / CLUSTER), cure=cure
        )
    for place in {*deployment.operator, *names} - cluster.places().keys():
        cure = f"one of: {', '.join(cluster.places())}"
        raise HoldfastError("there is no such place", place=place, cure=cure)
    settings = Settings(
        image=deployment.compose or before.image,
        ssh_user=deployment.ssh_user or before.ssh_user,
        operators=list(deployment.operator) or before.operators,
    )
    settings.check(cluster)
    # A cluster that runs without TLS cannot get it one place at a time.
    tls = not (out / OPERATOR).exists() or (out / "ca").exists()
    credentials.initialise(cluster, out, tls=tls, renew=renew, names=names)
    write(out / SETTINGS, msgspec.json.encode(settings))
    home.keep(text)
    return list(cluster.places())


def _text(home: Home, config: Path | None, layout: Layout) -> str:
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
    )
