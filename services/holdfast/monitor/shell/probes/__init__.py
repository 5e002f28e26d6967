"""The lists of probes for a host and for a resource. A new probe is added here."""

import os
from collections.abc import Callable
from pathlib import Path

from holdfast import checks
from holdfast.checks import probe
from holdfast.config.model import ProcessCheck, Resource
from holdfast.events.fields import Layer, resource_entity
from holdfast.kinds import registry
from holdfast.kinds.base import ResourceState
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.shell.probes import (
    disk,
    hardware,
    host,
    multipath,
    network,
    pressure,
    providers,
    san,
    service_certificates,
    space,
)
from holdfast.monitor.shell.probes.base import (
    DisabledProbe,
    Probe,
    Report,
    UnavailableProbe,
    host_subject,
)
from holdfast.monitor.shell.probes.guests import libvirt_probe
from holdfast.monitor.shell.probes.hung_io import HungIoProbe
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.monitor.shell.probes.kernel import KernelLogProbe
from holdfast.monitor.shell.probes.links import LinksProbe
from holdfast.monitor.shell.probes.places import Current
from holdfast.monitor.shell.probes.process import ProcessProbe
from holdfast.monitor.shell.probes.resource_checks import (
    CheckProbe,
    KindProbe,
    OwnProbe,
    Sampled,
    unsampled,
)
from holdfast.monitor.shell.probes.steal import StealProbe
from holdfast.probes import ProbeName
from holdfast.wire import WatchedResource

__all__ = ["Probe", "Report", "host_probes", "resource_probes"]


DISABLED = "HOLDFAST_DISABLED_PROBES"
"""The variable that names probes of the host which this monitor does not run."""
_WOKEN_BY_THE_LOG = (ProbeName.SMART, ProbeName.ECC, ProbeName.RAID, ProbeName.MULTIPATH)


def host_probes(current: Callable[[], Current], node: str, state: Path) -> list[Probe]:
    """The probes of the host itself; the network's other half, `peers`, needs the bus as well."""
    disabled = os.environ.get(DISABLED, "").replace(",", " ").split()
    return [
        DisabledProbe(one.subject, f"{DISABLED} names it") if one.subject.probe in disabled else one
        for one in _host_probes(current, node, state)
    ]


def _host_probes(current: Callable[[], Current], node: str, state: Path) -> list[Probe]:
    cluster = current().cluster
    interval = cluster.monitor.interval
    found: list[Probe] = [
        # Hardware
        *hardware.probes(node, cluster),
        # Hypervisor
        StealProbe(node, interval),
        libvirt_probe(cluster, node),
        # Host system
        *pressure.probes(node, cluster.monitor),
        host.memory_probe(node, cluster.monitor),
        host.load_probe(node, cluster.monitor),
        KernelLogProbe(host_subject(node, ProbeName.OOM), interval),
        # Storage
        HungIoProbe(node, current),
        multipath.probe(node, interval),
        *san.probes(node, cluster),
        space.probe(node, current, state),
        *disk.probes(node, cluster, state),
        # Network
        LinksProbe(node),
        *network.probes(node, interval),
        *providers.probes(node, cluster, state),
    ]
    wakes = [
        one.wake
        for one in found
        if isinstance(one, InspectingProbe) and one.subject.probe in _WOKEN_BY_THE_LOG
    ]
    return [*found, KernelLogProbe(host_subject(node, ProbeName.KERNEL), interval, wakes)]


def resource_probes(
    resource: Resource | None, node: str, watched: WatchedResource, sampled: Sampled = unsampled
) -> list[Probe]:
    """The probes of one running resource: its process, if it has one, and its checks."""
    if resource is None:
        reason = "this monitor's cluster file does not know the resource: its checks do not run"
        unknown: list[Probe] = [UnavailableProbe(_subject(node, watched, ProbeName.CHECKS), reason)]
        return [*_process(node, watched), *unknown]
    found = _process(node, watched)
    if not found and any(isinstance(check, ProcessCheck) for check in resource.checks):
        reason = "a process check, but this kind of resource has no process of its own"
        found.append(UnavailableProbe(_subject(node, watched, ProbeName.PROCESS), reason))
    setting = checks.Setting.of(resource, watched.group, watched.resource, _epoch(watched), node)
    for name, check in checks.active(resource).items():
        found.append(CheckProbe(_subject(node, watched, name), check, setting, sampled))
    if (own := probe.Own.of(resource, setting)) is not None:
        found.append(OwnProbe(_subject(node, watched, ProbeName.PROBE), own, sampled))
    if registry.complete(resource):
        known = ResourceState(state="running", instance=watched.instance)
        subject = _subject(node, watched, str(resource.__struct_config__.tag))
        found.append(KindProbe(subject, registry.watcher(resource.on_node(node), known)))
    if service_certificates.applies_to(resource):
        subject = _subject(node, watched, ProbeName.CERTIFICATES)
        found.append(service_certificates.ServiceCertificatesProbe(subject, resource))
    return found


def _epoch(watched: WatchedResource) -> int:
    """That of the start which the instance names; the instance of a process names none."""
    epoch = watched.instance.removeprefix("epoch:").partition(".")[0]
    return int(epoch) if epoch.isdecimal() else watched.epoch


def _process(node: str, watched: WatchedResource) -> list[Probe]:
    if watched.pid == 0:
        return []
    return [ProcessProbe(_subject(node, watched, ProbeName.PROCESS), watched.pid)]


def _subject(node: str, watched: WatchedResource, probe: str) -> Subject:
    return Subject(
        entity=resource_entity(watched.group, watched.resource),
        node=node,
        layer=Layer.APPLICATION,
        probe=probe,
        instance=watched.instance,
    )
