"""The rule that a cluster has TLS as soon as one of its addresses is not on loopback."""

from pathlib import Path

from holdfast.bus.bus import Bus
from holdfast.config.addresses import every
from holdfast.config.model import ClusterFile
from holdfast.config.web import is_loopback
from holdfast.errors import HoldfastError

PROBLEM = "the cluster leaves loopback and has no TLS, so its passwords can be read on the network"
REMEDY = 'follow "Switch TLS on" in `holdfast manual upgrading`'


class TlsMissing(HoldfastError):
    """A command would let a cluster use the network without TLS."""

    def __init__(self, location: Path | str) -> None:
        super().__init__(PROBLEM, place=str(location), cure=REMEDY)


def needs_tls(cluster: ClusterFile) -> bool:
    """Return whether the machines of the cluster reach each other over a network."""
    return not all(is_loopback(address) for _, address in every(cluster))


def has_tls(key_folder: Path) -> bool:
    """Return whether the cluster of this folder of `holdfast init` has certificates."""
    return any(key_folder.glob("*/ca.pem"))


def is_exposed(cluster: ClusterFile, bus: Bus) -> bool:
    """Return whether the cluster needs TLS, while the connection to it has none."""
    return needs_tls(cluster) and not bus.servers[0].startswith("tls:")
