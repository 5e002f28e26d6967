"""Gives a host fresh copies in place of those that it has lost."""

from holdfast.bus.bus import Bus
from holdfast.client.recording import login
from holdfast.client.terminal import report
from holdfast.client.volumes import ask_storage
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import copied, replicated
from holdfast.console import volume_progress
from holdfast.console.deploy.running import AGAIN
from holdfast.errors import HoldfastError
from holdfast.wire.volumes import ChangeMember, VolumeRequest


def copies_on(cluster: ClusterFile, node: str) -> list[str]:
    """The volumes that have a copy there."""
    return [name for name, volume in copied(cluster).items() if node in volume.members]


async def demand(bus: Bus, node: str, request: VolumeRequest) -> None:
    """Print what the node's storage service has done. Raises HoldfastError."""
    answer = await ask_storage(bus, node, request)
    if not answer.ok:
        raise HoldfastError(answer.text, place=f"volume {request.volume}", cure=AGAIN)
    if answer.text:
        report(f"volume {request.volume}: {answer.text}")


async def renew(bus: Bus, cluster: ClusterFile, node: str, volumes: list[str]) -> None:
    """The node itself tells which of these copies are lost. Raises HoldfastError."""
    for volume in volumes:
        request = ChangeMember(
            operator=login(),
            volume=volume,
            action="renew" if volume in replicated(cluster) else "add",
            member=node,
        )
        await demand(bus, node, request)


async def await_copies(bus: Bus, node: str, volumes: list[str]) -> None:
    """For as long as their resyncs make progress. Raises HoldfastError."""
    for volume in volumes:
        if not await volume_progress.until_in_sync(bus, volume, node):
            problem = f"its copy on {node} does not catch up"
            raise HoldfastError(problem, place=f"volume {volume}", cure=AGAIN)
