"""The probe `provider`: what recovery has learned of the addresses that a cloud routes."""

from functools import partial
from pathlib import Path

from holdfast.config.model import ClusterFile
from holdfast.events.fields import Health, Layer
from holdfast.findings.finding import Finding
from holdfast.kinds.address import route_note
from holdfast.kinds.address.section import AddressResource
from holdfast.local.threads import SharedCall
from holdfast.monitor.shell.probes.base import host_subject
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.probes import ProbeName

EVERY, DEADLINE = 2.0, 30.0


def addresses(cluster: ClusterFile, node: str) -> list[str]:
    """Return the routed addresses of the groups that may run on the node."""
    groups = (group for group in cluster.groups.values() if node in group.nodes)
    sections = (section for group in groups for section in group.resources.values())
    return [one.ip for one in sections if isinstance(one, AddressResource) and one.routed_by]


def probes(node: str, cluster: ClusterFile, state: Path) -> list[InspectingProbe]:
    """Return the node's probe, if it has a routed address. `state` is the monitor's folder."""
    if not (routed := addresses(cluster, node)):
        return []
    call = SharedCall(partial(_inspect, state.parent / "recovery" / "log", routed))
    # In a lower layer the finding would speak against the node for all its groups.
    subject = host_subject(node, ProbeName.PROVIDER, Layer.APPLICATION)
    inspect = partial(call, DEADLINE)
    return [InspectingProbe(subject=subject, inspect=inspect, interval=EVERY, deadline=DEADLINE)]


def _inspect(logs: Path, routed: list[str]) -> list[Finding]:
    notes = {ip: route_note.read(route_note.path(logs, ip)) for ip in routed}
    return [
        Finding(
            object=ip,
            state=Health.DEGRADED if note.problem else Health.OK,
            reason=note.problem or f"the provider answers for {ip}",
        )
        for ip, note in notes.items()
        if note is not None
    ]
