"""What a rollout does with the list of keys. Every function raises HoldfastError."""

from collections.abc import Mapping

from holdfast.client.terminal import report
from holdfast.config import ClusterFile
from holdfast.console.deploy.acceptance import Verifying
from holdfast.console.deploy.home import Home
from holdfast.console.provision import key_list, shutting_out


def list_certificates(home: Home, places: Mapping[str, Verifying]) -> None:
    """Begin the list of a cluster from before it with what the places use, whatever the folder has.

    Once a place is listed, nothing that its machine says adds to the list.
    """
    unlisted = key_list.stored(home.path).unlisted
    found = {
        name: {kind: text for kind, text in one.files.items() if kind in key_list.KINDS}
        for name, one in places.items()
        if name in unlisted
    }
    key_list.add_found(home.path, found)


def shut_out_former_places(home: Home, cluster: ClusterFile) -> None:
    """Revoke the keys of places whose addition was given up."""
    keep = {*cluster.places(), *key_list.shut_out(home.path)}
    for place in key_list.places_in(home.path):
        if place not in keep:
            report(f"{place} is no place of the cluster: revoking its keys")
            shutting_out.shut_out(home.path, place)
