"""What a rollout does with the list of keys. Every function raises HoldfastError."""

from holdfast.client.terminal import report
from holdfast.config import ClusterFile
from holdfast.console.deploy.home import Home
from holdfast.console.provision import key_list, shutting_out


def shut_out_former_places(home: Home, cluster: ClusterFile) -> None:
    """Revoke the keys of places whose addition was given up."""
    keep = {*cluster.places(), *key_list.shut_out(home.path)}
    for place in key_list.places_in(home.path):
        if place not in keep:
            report(f"{place} is no place of the cluster: revoking its keys")
            shutting_out.shut_out(home.path, place)
