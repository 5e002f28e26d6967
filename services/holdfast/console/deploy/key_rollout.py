"""What a rollout does with the list of keys. Every function raises HoldfastError."""

from collections.abc import Mapping

from holdfast.client.terminal import report
from holdfast.config import ClusterFile
from holdfast.console.deploy.acceptance import Verifying
from holdfast.console.deploy.drivers import Place, Steps
from holdfast.console.deploy.home import Home
from holdfast.console.provision import key_list, shutting_out
from holdfast.console.provision.operators import save
from holdfast.errors import HoldfastError
from holdfast.keys import operators
from holdfast.structs import replace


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


async def allow_version(home: Home, steps: Steps, places: list[Place]) -> bool:
    """Keep a version without signed requests out of a cluster that demands them.

    Such a version could write no record there (`holdfast.bus.reserved`), so nothing would fail
    over. A cluster that is not installed yet drops the demand instead: then returns True.
    """
    listed = operators.read(home.path)
    changed = [one for one in places if one.environment != one.found["environment"]]
    if listed.unsigned or not changed:
        return False
    if await changed[0].remote.run(steps.signs_requests, changed[0].environment):
        return False
    if listed.serial > 1 or any(one.found["environment"] for one in places):
        raise HoldfastError(
            "is older than signed requests, and could not fail over in this cluster",
            place=changed[0].environment,
            cure="use a version that has `holdfast operator`",
        )
    save(home.path, replace(listed, unsigned=True))
    return True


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
