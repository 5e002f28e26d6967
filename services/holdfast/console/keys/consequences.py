"""What the revocation of a place would do to a cluster, and what the place still knows. Pure."""

from collections.abc import Collection, Iterator
from typing import Any

import msgspec

from holdfast.client.presence import heard
from holdfast.config.model import ClusterFile
from holdfast.config.problem import Problem
from holdfast.config.redaction import REMOVED, Redactor
from holdfast.config.volumes import DrbdVolume
from holdfast.console.deploy.preflight import owned
from holdfast.wire import StatusReply

WITHOUT_TLS = (
    "The bus has no TLS, so {place} is not shut out. Its own keys are refused, but its nats-server "
    "stays connected with the route token until `holdfast keys rotate --token` replaces that, and "
    "whoever reads the network learns the new one. Replication and NBD ask for no key at all. Keep "
    "{place} off the network."
)


def objections(
    cluster: ClusterFile, status: StatusReply | None, place: str, shut_out: Collection[str]
) -> Iterator[Problem]:
    """Why the revocation would stop groups. `status` is None if no leader answers."""
    silent = [one for one in cluster.places() if status and not heard(status, cluster, one)]
    # A new leader may not have heard it yet.
    unseen = [one.node for one in status.nodes if one.state == "unseen"] if status else []
    votes = place not in silent or place in unseen
    for voters in cluster.cluster.voter_lists():
        others = [one for one in voters if one != place]
        away = [one for one in others if one in shut_out or one in silent]
        if place in voters and votes and (len(others) - len(away)) * 2 <= len(voters):
            steps = [f"`holdfast keys admit {n}`" if n in shut_out else f"start {n}" for n in away]
            yield Problem(
                key=place,
                problem=f"the majority needs its vote while {', '.join(away)} gives none",
                cure=f"first {' or '.join(steps)}; or give --force, and all groups stop",
            )
    if status and heard(status, cluster, place) and (groups := owned(status, place)):
        yield Problem(
            key=place,
            problem=f"it runs {', '.join(groups)}",
            cure=f"move them first: `holdfast node drain {place}`. If it cannot be trusted with "
            "that, give --force: they then fail over as from a lost host",
        )


def effects(cluster: ClusterFile, status: StatusReply | None, place: str) -> Iterator[str]:
    """What follows for the cluster, as sentences."""
    node = cluster.nodes.get(place)
    if node and (groups := ", ".join(owned(status, place)) if status else "any that it owns"):
        lost = f"{place} counts as a lost host. Its groups ({groups}) start elsewhere"
        if node.fence or node.watchdog or cluster.cluster.fencing == "required":
            yield (
                f"{lost} once it is proven off. If no fence device reaches it, make sure that it "
                "is off or cut from your network and storage, then run "
                f"`holdfast fence confirm {place}`."
            )
        else:
            yield f"{lost} when its lease has ended. Nothing proves that they have stopped there."
    if place in cluster.cluster.all_voters():
        yield f"The cluster lacks the vote of {place} until you admit or replace it."


def known_secrets(cluster: ClusterFile, place: str) -> list[str]:
    """What the machine has had, and no revocation takes back."""
    redactor = Redactor()
    redacted = redactor.configuration(msgspec.to_builtins(cluster))
    keys = [".".join(key) for key in dict.fromkeys(_removed(redacted, ()))]
    found = [f"any secret in the cluster file, at {', '.join(keys)}"] if keys else []
    fenced = [name for name, node in cluster.nodes.items() if node.fence]
    if fenced:
        found.append(f"the passwords of the fence devices of {', '.join(fenced)}")
    if redactor.files:
        found.append(f"these files, if it had them: {', '.join(sorted(redactor.files))}")
    if cluster.notifications.channels and place in cluster.cluster.voters[-2:]:
        found.append("the files of notification channels in channels.d")
    for name, volume in cluster.volumes.items():
        if place in getattr(volume, "members", ()):
            drbd = ", and its DRBD secret" if isinstance(volume, DrbdVolume) else ""
            found.append(f"the data of the volume {name}{drbd}")
    return found


def _removed(tree: Any, key: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    if isinstance(tree, dict):
        for name, one in tree.items():
            yield from _removed(one, (*key, name))
    elif isinstance(tree, list):
        for one in tree:
            yield from _removed(one, key)
    elif isinstance(tree, str) and REMOVED in tree:
        yield key
