"""Every probe that a health signal can name: who reports it, what it observes, and what follows.

To find the code of the probe `cluster-file`, search for `ProbeName.CLUSTER_FILE`. The names are
published and never change. Fields that carry one stay `str`, so that a reader accepts the probes of
a later version and of other kinds. docs/probes.md is generated from this file.
"""

from dataclasses import dataclass, replace
from enum import StrEnum
from functools import lru_cache
from typing import Self

_FAILED = ("failed",)
_BAD = ("degraded", "failed")
_NOT_OK = ("degraded", "failed", "unknown")


@dataclass(frozen=True, slots=True, kw_only=True)
class Effect:
    """What a probe's signal leads to. The tuples hold the values of `Health` that do so."""

    name: str
    fails_status: tuple[str, ...] = _NOT_OK
    stops_rollout: tuple[str, ...] = _NOT_OK
    notified: tuple[str, ...] = _NOT_OK
    exemption: str = ""
    """Why a state that fails `status` is not notified."""
    notified_after: float = 15.0
    """Seconds for which the state must last before people hear of it."""
    failed_after: float | None = None
    """The same for `failed`, if that differs."""
    critical: tuple[str, ...] = ()
    explanatory: bool = False
    """The probe looks for causes in a machine or a guest, and not whether a service works."""
    of_resource: bool = False
    """The probe says whether a resource works."""
    advisory: bool = False
    """Only `failed` makes the node a worse choice for a group."""


# fmt: off
_RESOURCE = Effect(name="resource", of_resource=True, notified=("degraded", "unknown"),
    stops_rollout=_BAD,  # a check that cannot tell may need a key of the next version
    exemption="the restart is notified, or the diagnosis that withholds it")
_FILESYSTEM = replace(_RESOURCE, name="filesystem", stops_rollout=_FAILED)
_UNSERVED = Effect(name="unserved", of_resource=True, stops_rollout=(), notified_after=5.0)
_PAUSE = Effect(name="pause", fails_status=(), stops_rollout=(),
    notified=_BAD, notified_after=300.0)
_LEFT_DOWN = Effect(name="left-down", stops_rollout=(), critical=_BAD)
_FAULT = Effect(name="fault")
_STEP = Effect(name="step", notified=(),
    exemption="an event of its own is notified, such as `node_suspected` or `volume_member_lost`")
_HARDWARE = Effect(name="hardware", explanatory=True, notified_after=5.0,
    stops_rollout=())  # failing hardware is a reason to add a host
_CAUSE = Effect(name="cause", explanatory=True, stops_rollout=_FAILED)
_EVIDENCE = Effect(name="evidence", explanatory=True, stops_rollout=_FAILED, notified=_FAILED,
    exemption="the restart or the hang that it explains is notified")
_ADVISORY = Effect(name="advisory", explanatory=True, advisory=True,
    fails_status=_FAILED, stops_rollout=_FAILED, notified=_FAILED)
_SPACE = Effect(name="space", explanatory=True, advisory=True,
    fails_status=_FAILED, stops_rollout=_FAILED, notified=_BAD)
_BUSY = Effect(name="busy", fails_status=(), stops_rollout=(), notified=())
# A deployment may be meant to cure the next four.
_LATENT = Effect(name="latent", stops_rollout=(), notified_after=5.0)  # it has lasted already
_CONFIGURATION = Effect(name="configuration", stops_rollout=())
_FENCE = Effect(name="fence", stops_rollout=(), notified_after=5.0)
_EXPIRY = Effect(name="expiry", fails_status=("failed", "unknown"), stops_rollout=())
_WATCHDOG = Effect(name="watchdog", notified_after=5.0,
    fails_status=_FAILED, stops_rollout=_FAILED, notified=_FAILED)
_DUPLICATE = Effect(name="duplicate", notified_after=5.0, critical=_FAILED,
    fails_status=_FAILED, stops_rollout=_FAILED, notified=_FAILED)
_RESCUE = replace(_DUPLICATE, name="rescue", notified_after=0.0)
_RISK = Effect(name="risk", fails_status=_BAD, stops_rollout=(), notified=_BAD)
_STANDBY = Effect(name="standby", fails_status=(), stops_rollout=(), notified=_BAD,
    failed_after=20.0, notified_after=120.0)  # a standby is not ready while its group is set up
_INSTANCE = Effect(name="instance", fails_status=("degraded",), stops_rollout=(), notified=_BAD,
    notified_after=8.0, failed_after=20.0)  # `failed` fails `status` only if no standby is left
_DIFFERENCE = Effect(name="difference", fails_status=(), stops_rollout=(), notified=_BAD,
    notified_after=3600.0)  # hosts are upgraded and configured one after another
_REHEARSAL = Effect(name="rehearsal", fails_status=(), stops_rollout=(), notified=_BAD)
_KEPT = Effect(name="kept", fails_status=(), stops_rollout=(), notified=_BAD, notified_after=5.0,
    advisory=True)
# fmt: on


class ProbeName(StrEnum):
    """The name of a probe. A family such as `http-<n>` is one member, whose value is the stem."""

    pattern: str
    layers: tuple[str, ...]
    """Values of `Layer`, which cannot be imported here: the events import this module."""
    reporters: tuple[str, ...]
    effect: Effect
    meaning: str

    def __new__(
        cls, pattern: str, layers: str, reporters: str, effect: Effect, meaning: str
    ) -> Self:
        """`layers` and `reporters` are separated by spaces."""
        stem = pattern.partition("-<")[0]
        member = str.__new__(cls, stem)
        member._value_ = stem
        member.pattern, member.effect, member.meaning = pattern, effect, meaning
        member.layers, member.reporters = tuple(layers.split()), tuple(reporters.split())
        return member

    @property
    def prefix(self) -> str:
        """How the names of this family begin."""
        return f"{self}-"

    def of(self, suffix: str) -> str:
        """The name of one probe of this family."""
        return f"{self.prefix}{suffix}"

    @staticmethod
    @lru_cache(maxsize=1024)  # the decider asks in every step while a fault stands
    def family_of(probe: str) -> ProbeName | None:
        """The family that a probe such as `smart-sda` belongs to; None if it stands alone."""
        return next((one for one in _FAMILIES if probe.startswith(one.prefix)), None)

    # fmt: off
    # Resources
    PROCESS = ("process", "application", "monitor", _RESOURCE,
        "The resource's process is alive.")
    TCP = ("tcp-<n>", "application", "monitor", _RESOURCE,
        "A connection opens, for the `tcp` check at position n of `checks`.")
    HTTP = ("http-<n>", "application", "monitor", _RESOURCE,
        "A GET is answered as expected, for the `http` check at position n of `checks`.")
    SERVER_ERRORS = ("server-errors-<n>", "application", "monitor", _UNSERVED,
        "The `http` check at position n of `checks` does not keep getting a status above 500.")
    COMMAND = ("command-<n>", "application", "monitor", _RESOURCE,
        "A program exits with 0, for the `command` check at position n of `checks`.")
    POSTGRESQL = ("postgresql-<n>", "application", "monitor", _RESOURCE,
        "PostgreSQL accepts connections, for the `postgresql` check at position n of `checks`.")
    MYSQL = ("mysql-<n>", "application", "monitor", _RESOURCE,
        "MySQL or MariaDB answers a ping, for the `mysql` check at position n of `checks`.")
    REDIS = ("redis-<n>", "application", "monitor", _RESOURCE,
        "Redis answers PING, for the `redis` check at position n of `checks`.")
    HANDSHAKE = ("handshake-<n>", "application", "monitor", _RESOURCE,
        "A server greets or agrees on TLS, for the `handshake` check at position n of `checks`.")
    PROBE = ("probe", "application", "monitor", _RESOURCE,
        "The `probe` command or OCF `monitor` of a resource without checks finds it running.")
    CHECKS = ("checks", "application", "monitor", _FAULT,
        "The monitor's cluster file has the resource, so that its checks can run.")
    ADDRESS = ("address", "application", "monitor", _RESOURCE,
        "A service address is on its interface, and the interface is up.")
    PROVIDER = ("provider-<address>", "application", "monitor", _RISK,
        "A cloud's API answers the node, and routes the address to it if it runs there.")
    CONTAINER = ("container", "application", "monitor", _RESOURCE,
        "The resource's containers run, and pass their own health checks.")
    FILESYSTEM = ("filesystem", "application", "monitor recovery", _FILESYSTEM,
        "A file system is mounted, works, and has free space.")
    FOLDERS = ("folders", "application", "monitor", _RESOURCE,
        "Data folders are mounted from their volume.")
    SYSTEMD = ("systemd", "application", "monitor", _RESOURCE,
        "The resource's systemd unit is active.")
    PAUSED = ("paused", "application", "monitor", _PAUSE,
        "No person, package or rule of its own is restarting the resource.")
    LEFT_DOWN = ("left-down", "application", "monitor", _LEFT_DOWN,
        "No restart waits for a person's `systemctl start`, or for the package manager's end.")
    VM = ("vm", "application", "monitor", _RESOURCE,
        "A virtual machine runs, according to its QEMU process and libvirt.")
    SECOND_LOOK = ("second-look", "application", "recovery", _STEP,
        "A failed check ran once more just before the restart and no longer failed.")
    RESOURCE = ("resource", "application", "recovery", _STEP,
        "No resource runs without a recorded order; one that did was stopped.")
    READINESS = ("readiness", "application", "recovery", _STANDBY,
        "The node could run a group that is stopped there.")
    INSTANCE = ("instance", "application", "recovery", _INSTANCE,
        "The node's instance of the service that a group `follows` works.")
    LOCAL_DATA = ("local-data", "application", "recovery", _RISK,
        "A group's units and guests keep no data on the node's own disks.")
    JOBS = ("jobs", "application", "recovery", _RISK,
        "No timer or cron job of the node would use a group's data while that is on another node.")
    SETUP = ("setup", "application", "recovery", _DIFFERENCE,
        "A standby's packages, units, images, domains and configuration are like the owner's.")
    IDS = ("ids", "application", "recovery", _RISK,
        "Each id that owns a group's data means the same user or group as on the owner.")
    REHEARSAL = ("rehearsal", "application", "recovery", _REHEARSAL,
        "A standby's last rehearsal has not failed, and the next one is not overdue.")

    # What slows or kills a resource
    NEIGHBOUR = ("neighbour-<resource>", "host_os", "monitor", _ADVISORY,
        "The resource seldom waits for `cpu`, `memory` or `io` that others use.")
    OWN_LOAD = ("own-load", "application", "monitor", _ADVISORY,
        "The resource's tasks seldom wait for each other.")
    SLOW_DISK = ("slow-disk", "storage", "monitor", _ADVISORY,
        "No check times out while the resource waits for its group's busy storage.")
    OWN_LIMIT = ("own-limit", "application", "monitor", _ADVISORY,
        "The resource is seldom throttled by a limit of its own control group.")
    KILLED_BY_LIMIT = ("killed-by-limit", "application", "monitor", _EVIDENCE,
        "No process of the resource was killed for exceeding the resource's memory limit.")
    KILLED_BY_HOST = ("killed-by-host", "host_os", "monitor", _EVIDENCE,
        "No process of the resource was killed because the host ran out of memory.")

    # Guests
    GUEST_AGENT = ("guest-agent", "guest_os", "monitor", _EVIDENCE,
        "A guest agent that has answered in this boot of the guest still answers.")
    GUEST_HANG = ("guest-hang", "guest_os", "monitor", _CAUSE,
        "The guest shows life: its agent answers, its I/O goes on, or its checks pass.")
    GUEST_CRASH = ("guest-crash", "guest_os", "monitor", _EVIDENCE,
        "The guest has not panicked, and its watchdog has not fired.")
    GUEST_SPACE = ("guest-space-<mount>", "guest_os", "monitor", _CAUSE,
        "A file system in the guest has free space.")

    # Hypervisors
    LIBVIRT = ("libvirt", "hypervisor", "monitor", _CAUSE,
        "libvirt answers.")
    QEMU = ("qemu", "hypervisor", "monitor", _CAUSE,
        "The QEMU process of a running domain is not frozen, and answers.")
    VM_DISK = ("vm-disk", "hypervisor", "monitor", _CAUSE,
        "The domain is not paused by an I/O error or by full storage.")
    STEAL = ("steal", "hypervisor", "monitor", _ADVISORY,
        "The hypervisor below this host seldom withholds its processors.")

    # Hardware
    SMART = ("smart-<disk>", "hardware", "monitor", _HARDWARE,
        "A disk's SMART or NVMe health data shows no fault.")
    ECC = ("ecc-<memory>", "hardware", "monitor", _HARDWARE,
        "The memory has no uncorrected errors, and few corrected ones.")
    RAID = ("raid-<array>", "hardware", "monitor", _HARDWARE,
        "A software RAID array has all its members.")
    SENSOR = ("sensor-<name>", "hardware", "monitor", _HARDWARE,
        "A sensor that the kernel knows raises no alarm.")
    BMC = ("bmc-<part>", "hardware", "monitor", _HARDWARE,
        "The management board reports no fault of power, fans or heat, by IPMI or Redfish.")

    # Hosts
    OOM = ("oom-<cgroup>", "host_os", "monitor", _ADVISORY,
        "The kernel has not recently killed a process for lack of memory.")
    KERNEL = ("kernel-<subject>", "host_os", "monitor", _ADVISORY,
        "The kernel has not recently logged a fault.")
    HUNG_IO = ("hung-io-<device>", "storage", "monitor", _ADVISORY,
        "A block device completes the requests that wait for it.")
    MULTIPATH = ("multipath-<map>", "storage", "monitor", _CAUSE,
        "A multipath device has no failed path.")
    SAN = ("san-<volume>", "application", "monitor", _LATENT,
        "iSCSI and multipath fail the I/O to a lost SAN disk in time, and new paths get its key.")
    SPACE = ("space-<mount>", "storage", "monitor", _SPACE,
        "A mounted file system has enough free space and inodes.")
    PRESSURE = ("pressure-<resource>", "host_os", "monitor", _BUSY,
        "Tasks seldom wait for `cpu`, `memory` or `io`, by the kernel's pressure figures (PSI).")
    MEMORY = ("memory", "host_os", "monitor", _FAULT,
        "Enough memory is available without swapping.")
    LOAD = ("load", "host_os", "monitor", _BUSY,
        "The load per core is below its threshold.")
    DISK = ("disk", "host_os storage", "monitor", _FAULT,
        "The state folder, or the folder of a volume, has enough free space and inodes.")
    SHUTDOWN = ("shutdown", "host_os", "recovery", _STEP,
        "The host is not shutting down; if it is, its groups are being stopped.")
    FAILURES = ("failures", "host_os", "failover_decider", _STEP,
        "Groups have not failed on the node so often that it is quarantined.")
    REDUNDANCY = ("redundancy", "host_os", "failover_decider", _RISK,
        "The cluster could survive the loss of the node.")
    BOOTS = ("boots", "hardware", "failover_decider", _DUPLICATE,
        "Only one machine runs or votes under the place's name.")
    FENCE = ("fence", "hardware", "failover_decider", _FENCE,
        "The node's fence devices answer, and do not report a live host as off.")
    WATCHDOG = ("watchdog", "hardware", "recovery failover_decider", _WATCHDOG,
        "The watchdog can be armed, and resets the host when recovery is dead.")

    # Networks
    INTERFACE = ("interface-<name>", "network", "monitor", _ADVISORY,
        "An interface counts few errors.")
    GATEWAY = ("gateway-<address>", "network", "monitor", _ADVISORY,
        "A default gateway answers on its link.")
    LINKS = ("links", "network", "monitor", _FAULT,
        "The monitor receives the kernel's events about network interfaces.")
    LINK = ("link-<interface>", "network", "monitor", _FAULT,
        "An interface that was up is still up, with carrier.")
    PEERS = ("peers", "network", "monitor", _FAULT,
        "The monitor listens for the pulses of the other nodes.")
    PULSE = ("pulse", "network host_os", "monitor failover_decider", _STEP,
        "The node's pulses arrive.")
    PATHS = ("paths", "network", "monitor", _FAULT,
        "The monitor watches the paths to the other places.")
    PATH = ("path-<network>", "network", "monitor", _FAULT,
        "The path to another place over this network is not lost while another path is up.")
    LEASE = ("lease", "network", "recovery", _STEP,
        "A majority of the voters grants the node its lease.")
    VOTE = ("vote", "network", "failover_decider", _FAULT,
        "A voter answers the leader.")
    BUS_STORE = ("bus-store", "storage", "failover_decider", _LATENT,
        "A voter's nats-server keeps its replicas of the records and the events.")
    ROUTES = ("routes", "network", "failover_decider", _LATENT,
        "A voter reaches the voters that the others reach, also with large packets.")
    PORTS = ("ports", "network", "failover_decider", _LATENT,
        "The other places reach the ports that a failover or a rescue needs on this one.")

    # Holdfast's own services and files
    HANDS = ("hands", "host_os", "failover_decider", _STEP,
        "The pulses of recovery arrive from a node whose monitor is heard.")
    MONITOR = ("monitor", "host_os", "failover_decider", _FAULT,
        "The pulses of the monitor arrive from a live node.")
    SERVICE = ("service", "application", "monitor", _LATENT,
        "The node's recovery and storage_replication run.")
    WATCHING = ("watching", "application", "monitor", _LATENT,
        "The monitor gets the list of running resources from recovery, and so watches them.")
    MESSAGES = ("messages", "application", "monitor failover_decider", _LATENT,
        "No service of the place has failed to send, read or handle a message in the last minute.")
    FILES = ("files", "application", "monitor failover_decider", _LATENT,
        "The place has its keys and its Python, and Holdfast's folders take new files.")
    REBOOT = ("reboot", "application", "monitor failover_decider", _LATENT,
        "An installed place's units are whole and enabled, and its votes are on a local disk.")
    CLOCK = ("clock", "application", "failover_decider", _LATENT,
        "A voter's clock is within five minutes of the others', as signed requests need.")
    OPERATORS = ("operators", "application", "failover_decider", _LATENT,
        "A voter can read its list of operators, and no other voter has a newer one.")
    SYNC = ("sync", "storage", "failover_decider", _LATENT,
        "A voter's disk has synced a write within a second at some time in the last five minutes.")
    FENCE_AGENTS = ("fence-agents", "hardware", "failover_decider", _LATENT,
        "A voter has the fence agents of the other nodes, and their secret files.")
    VOTERS = ("voters", "network", "failover_decider", _FAULT,
        "The place's cluster file names the voters among which the place votes.")
    CLUSTER_FILE = ("cluster-file", "application", "monitor", _CONFIGURATION,
        "The cluster file is valid and applied, and no service must restart for it.")
    CERTIFICATES = ("certificates", "application", "monitor", _EXPIRY,
        "No certificate of the place, of a nats-server or of a running resource expires soon.")
    RESCUE = ("rescue", "application", "monitor", _RESCUE,
        "No other host has left the cluster to rescue a group.")
    RECORDS = ("records", "storage", "failover_decider", _FAULT,
        "The buckets that hold the ownership records are intact.")
    INPUTS = ("inputs", "storage", "failover_decider", _FAULT,
        "The decider can write the journal of its inputs, which replay needs.")
    SPOOL = ("spool", "storage", "failover_decider", _FAULT,
        "A decider that could not write events to its spool can write them again.")

    # Volumes
    VOLUME = ("volume", "storage", "storage_replication", _FAULT,
        "An active volume takes writes.")
    REPLICA = ("replica-<member>", "storage", "storage_replication", _STEP,
        "The member's copy of a volume has all writes.")
    COPY = ("copy", "storage", "storage_replication", _RISK,
        "The files of the node's copy are there and writable, and its disk has room for all of it.")
    KEPT_DATA = ("kept-data", "storage", "storage_replication", _KEPT,
        "The node keeps no data that a resync has replaced.")
    DISTANT_LAG = ("distant-lag-<member>", "storage", "storage_replication", _RISK,
        "A rescue on the distant member would lose no more than the volume's `distant_lag`.")
    SLOW_COPY = ("slow-copy-<member>", "storage", "storage_replication", _CAUSE,
        "The member's copy of a volume is not much slower than the others.")
    NEW_VOLUME = ("new-volume", "storage", "storage_replication", _FAULT,
        "The copies of a new volume hold nothing yet, so the volume is created.")
    DRBD = ("drbd", "storage", "storage_replication", _FAULT,
        "A DRBD volume is set up on the node.")
    SPLIT_BRAIN = ("split-brain", "storage", "storage_replication", _FAULT,
        "DRBD has found no split brain between the copies.")
    FENCE_PEER = ("fence-peer", "storage", "storage_replication", _FAULT,
        "DRBD's `fence-peer` handler reaches storage_replication.")
    # fmt: on


WORKED_ON = (ProbeName.PAUSED, ProbeName.LEFT_DOWN)
"""The probes whose signal says that others are at work on a resource."""
_FAMILIES = tuple(one for one in ProbeName if one.pattern != one.value)
_EFFECTS: dict[str, Effect] = {one: one.effect for one in ProbeName}


def effect_of(probe: str, layer: str) -> Effect:
    """Also of a probe that is not in the table: one of another kind, or of a later version."""
    otherwise = _RESOURCE if layer == "application" else _FAULT
    return _EFFECTS.get(ProbeName.family_of(probe) or probe, otherwise)


def explanatory(probe: str) -> bool:
    """Whether the probe's effect is explanatory."""
    return effect_of(probe, "").explanatory
