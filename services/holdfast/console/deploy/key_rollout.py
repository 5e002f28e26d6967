"""What a rollout does with the list of keys. Every function raises HoldfastError."""

from holdfast.config import ClusterFile
from holdfast.console.deploy.drivers import Place
from holdfast.console.deploy.home import Home
from holdfast.console.deploy.running import report
from holdfast.console.provision import key_list, shutting_out


def list_certificates(home: Home, places: list[Place]) -> None:
    """Begin the list of a cluster from before it with what the places use, whatever the folder has.

    Once a place is listed, nothing that its machine says adds to the list.
    """
    unlisted = key_list.stored(home.path).unlisted
    found = {one.name: one.found["certificates"] for one in places if one.name in unlisted}
    key_list.add_found(home.path, found)


def shut_out_former_places(home: Home, cluster: ClusterFile) -> None:
    """Revoke the keys of places that an earlier version removed, or whose addition was given up."""
    keep = {*cluster.places(), *key_list.shut_out(home.path)}
    for place in key_list.places_in(home.path):
        if place not in keep:
            report(f"{place} is no place of the cluster: revoking its keys")
            shutting_out.shut_out(home.path, place)


def warn_of_versions(home: Home, outdated: list[str]) -> None:
    """Say what it means that these places ignore the list, if anything was ever revoked."""
    if outdated and key_list.stored(home.path).revoked:
        report(
            f"{', '.join(outdated)}: this version accepts revoked certificates for routes, "
            "replication and NBD",
            style="yellow",
        )
