"""How a service proves to the bus who it is: its key, and certificates where the bus speaks TLS."""

import ssl
from pathlib import Path

from holdfast.bus import revoked_servers
from holdfast.bus.bus import Bus
from holdfast.bus.certificates import RenewedContext
from holdfast.config import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.local import absent


class CredentialsMissing(HoldfastError):
    """A key or certificate is not there or not readable."""


def bus_of(cluster: ClusterFile, place: str, service: str, secrets: Path) -> Bus:
    """The bus as `<service>@<place>`, not yet connected: own place's server first, then the others.

    The others at every address they have, network by network. `secrets` is the place's secrets
    folder. Raises CredentialsMissing.
    """
    return _bus(cluster, place, service, secrets, _servers(cluster, place))


def server_places(cluster: ClusterFile, place: str) -> list[str]:
    """The place of each server of `bus_of`, in its order."""
    return [name for name, _ in _servers(cluster, place)]


def urls(cluster: ClusterFile, *, tls: bool) -> list[str]:
    """All nats-servers at every address they have, for a program that runs at no place."""
    return _urls(cluster, _servers(cluster, ""), tls=tls)


def path_of(
    cluster: ClusterFile,
    place: str,
    service: str,
    secrets: Path,
    *,
    to: str,
    network: str,
    bound: bool = True,
) -> Bus:
    """A direct connection to one other place's nats-server over one network.

    If `bound`, it leaves from our address there. Not yet connected. Raises CredentialsMissing.
    """
    local = cluster.places()[place].address_in(network) if bound else None
    return _bus(cluster, place, service, secrets, [(to, network)], local)


def _servers(cluster: ClusterFile, place: str) -> list[tuple[str, str]]:
    """Place and network of each server, in the order in which one at `place` tries them."""
    # Leases and records of the main site must not depend on the link to another site.
    distant = cluster.distant()
    places = [name for name in cluster.places() if name == place or name not in distant]
    ordered = [place, *(name for name in places if name != place)] if place in places else places
    servers = [(name, cluster.network_names()[0]) for name in ordered]
    return servers + [
        (name, network)
        for network in cluster.network_names()[1:]
        for name in ordered
        if name != place
    ]


def _urls(cluster: ClusterFile, servers: list[tuple[str, str]], *, tls: bool) -> list[str]:
    made = []
    for name, network in servers:
        described = cluster.places()[name]
        address = _host(described.address_in(network))
        made.append(f"{'tls' if tls else 'nats'}://{address}:{described.bus.client_port}")
    return made


def _bus(
    cluster: ClusterFile,
    place: str,
    service: str,
    secrets: Path,
    servers: list[tuple[str, str]],
    local: str | None = None,
) -> Bus:
    """`servers`: place and network of each, in the order in which they are tried."""
    tls = tls_context(secrets)
    return Bus(
        _urls(cluster, servers, tls=tls is not None),
        name=f"{service}@{place}",
        inbox=f"_INBOX_{service}_{place}",
        seed=_readable(secrets / f"{service}.nk", "the nkey seed of this service"),
        tls=tls,
        local=local,
    )


def tls_context(secrets: Path) -> ssl.SSLContext | None:
    """Mutual TLS if and only if `ca.pem` is there. Raises CredentialsMissing, UnusableCertificate.

    Files that are renewed later are taken at the next handshake.
    """
    if not absent.exists(secrets / "ca.pem"):
        return None
    _readable(secrets / "ca.pem", "the certificate of the cluster's authority")
    _readable(secrets / "client.pem", "the client certificate")
    _readable(secrets / "client.key", "the client certificate's key")
    context = RenewedContext.of(secrets)
    context.sslobject_class = revoked_servers.refusing(secrets)
    return context


def _host(address: str) -> str:
    return f"[{address}]" if ":" in address else address


def _readable(path: Path, what: str) -> Path:
    try:
        path.open("rb").close()
    except OSError as error:
        raise CredentialsMissing(
            f"cannot read {what}: {error.strerror}",
            place=str(path),
            cure="point --secrets to this place's folder, or create it with `holdfast up`",
        ) from error
    return path
