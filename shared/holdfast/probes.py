"""Every probe that a health signal can name: its layers, who reports it, and what it observes.

To find the code of the probe `cluster-file`, search for `ProbeName.CLUSTER_FILE`. The names are
published and never change. Fields that carry one stay `str`, so that a reader accepts the probes of
a later version and of other kinds. docs/probes.md is generated from this file.
"""

from enum import StrEnum
from functools import lru_cache
from typing import Self


class ProbeName(StrEnum):
    """The name of a probe. A family such as `http-<n>` is one member, whose value is the stem."""

    pattern: str
    layers: tuple[str, ...]
    """Values of `Layer`, which cannot be imported here: the events import this module."""
    reporters: tuple[str, ...]
    meaning: str

    def __new__(cls, pattern: str, layers: str, reporters: str, meaning: str) -> Self:
        """`layers` and `reporters` are separated by spaces."""
        stem = pattern.partition("-<")[0]
        member = str.__new__(cls, stem)
        member._value_ = stem
        member.pattern, member.meaning = pattern, meaning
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
    def family_of(probe: str) -> "ProbeName | None":
        """The family that a probe such as `smart-sda` belongs to; None if it stands alone."""
        return next((one for one in _FAMILIES if probe.startswith(one.prefix)), None)

    # fmt: off
    # Resources
    PROCESS = ("process", "application", "monitor",
        "The resource's process is alive.")
    TCP = ("tcp-<n>", "application", "monitor",
        "A connection opens, for the `tcp` check at position n of `checks`.")
    HTTP = ("http-<n>", "application", "monitor",
        "A GET is answered as expected, for the `http` check at position n of `checks`.")
    COMMAND = ("command-<n>", "application", "monitor",
        "A program exits with 0, for the `command` check at position n of `checks`.")
    POSTGRESQL = ("postgresql-<n>", "application", "monitor",
        "PostgreSQL accepts connections, for the `postgresql` check at position n of `checks`.")
    MYSQL = ("mysql-<n>", "application", "monitor",
        "MySQL or MariaDB answers a ping, for the `mysql` check at position n of `checks`.")
    REDIS = ("redis-<n>", "application", "monitor",
        "Redis answers PING, for the `redis` check at position n of `checks`.")
    PROBE = ("probe", "application", "monitor",
        "The `probe` command or OCF `monitor` of a resource without checks finds it running.")
    CHECKS = ("checks", "application", "monitor",
        "The monitor's cluster file has the resource, so that its checks can run.")
    ADDRESS = ("address", "application", "monitor",
        "A service address is on its interface, and the interface is up.")
    CONTAINER = ("container", "application", "monitor",
        "The resource's containers run, and pass their own health checks.")
    FILESYSTEM = ("filesystem", "application", "monitor",
        "A file system is mounted, works, and has free space.")
    FOLDERS = ("folders", "application", "monitor",
        "Data folders are mounted from their volume.")
    SYSTEMD = ("systemd", "application", "monitor",
        "The resource's systemd unit is active.")
    VM = ("vm", "application", "monitor",
        "A virtual machine runs, according to its QEMU process and libvirt.")
    SECOND_LOOK = ("second-look", "application", "recovery",
        "A failed check ran once more just before the restart and no longer failed.")
    RESOURCE = ("resource", "application", "recovery",
        "No resource runs without a recorded order; one that did was stopped.")
    READINESS = ("readiness", "application", "recovery",
        "The node could run a group that is stopped there.")
    LOCAL_DATA = ("local-data", "application", "recovery",
        "The units of a group with a volume write no data to the node's own disks.")
    SETUP = ("setup", "application", "recovery",
        "A standby's packages, units, images and configuration files are like the owner's.")

    # What slows or kills a resource
    NEIGHBOUR = ("neighbour-<resource>", "host_os", "monitor",
        "The resource seldom waits for `cpu`, `memory` or `io` that others use.")
    OWN_LOAD = ("own-load", "application", "monitor",
        "The resource's tasks seldom wait for each other.")
    OWN_LIMIT = ("own-limit", "application", "monitor",
        "The resource is seldom throttled by a limit of its own control group.")
    KILLED_BY_LIMIT = ("killed-by-limit", "application", "monitor",
        "No process of the resource was killed for exceeding the resource's memory limit.")
    KILLED_BY_HOST = ("killed-by-host", "host_os", "monitor",
        "No process of the resource was killed because the host ran out of memory.")

    # Guests
    GUEST_AGENT = ("guest-agent", "guest_os", "monitor",
        "A guest agent that has answered in this boot of the guest still answers.")
    GUEST_HANG = ("guest-hang", "guest_os", "monitor",
        "The guest shows life: its agent answers, its I/O goes on, or its checks pass.")
    GUEST_CRASH = ("guest-crash", "guest_os", "monitor",
        "The guest has not panicked, and its watchdog has not fired.")
    GUEST_SPACE = ("guest-space-<mount>", "guest_os", "monitor",
        "A file system in the guest has free space.")

    # Hypervisors
    LIBVIRT = ("libvirt", "hypervisor", "monitor",
        "libvirt answers.")
    QEMU = ("qemu", "hypervisor", "monitor",
        "The QEMU process of a running domain is not frozen, and answers.")
    VM_DISK = ("vm-disk", "hypervisor", "monitor",
        "The domain is not paused by an I/O error or by full storage.")
    STEAL = ("steal", "hypervisor", "monitor",
        "The hypervisor below this host seldom withholds its processors.")

    # Hardware
    SMART = ("smart-<disk>", "hardware", "monitor",
        "A disk's SMART or NVMe health data shows no fault.")
    ECC = ("ecc-<memory>", "hardware", "monitor",
        "The memory has no uncorrected errors, and few corrected ones.")
    RAID = ("raid-<array>", "hardware", "monitor",
        "A software RAID array has all its members.")
    SENSOR = ("sensor-<name>", "hardware", "monitor",
        "A sensor that the kernel knows raises no alarm.")
    BMC = ("bmc-<part>", "hardware", "monitor",
        "The management board reports no fault of power, fans or heat, by IPMI or Redfish.")

    # Hosts
    OOM = ("oom-<cgroup>", "host_os", "monitor",
        "The kernel has not recently killed a process for lack of memory.")
    KERNEL = ("kernel-<subject>", "host_os", "monitor",
        "The kernel has not recently logged a fault.")
    HUNG_IO = ("hung-io-<device>", "storage", "monitor",
        "A block device completes the requests that wait for it.")
    MULTIPATH = ("multipath-<map>", "storage", "monitor",
        "A multipath device has no failed path.")
    SPACE = ("space-<mount>", "storage", "monitor",
        "A mounted file system has enough free space and inodes.")
    PRESSURE = ("pressure-<resource>", "host_os", "monitor",
        "Tasks seldom wait for `cpu`, `memory` or `io`, by the kernel's pressure figures (PSI).")
    MEMORY = ("memory", "host_os", "monitor",
        "Enough memory is available without swapping.")
    LOAD = ("load", "host_os", "monitor",
        "The load per core is below its threshold.")
    DISK = ("disk", "host_os storage", "monitor",
        "The state folder, or the folder of a volume, has enough free space and inodes.")
    SHUTDOWN = ("shutdown", "host_os", "recovery",
        "The host is not shutting down; if it is, its groups are being stopped.")
    FAILURES = ("failures", "host_os", "failover_decider",
        "Groups have not failed on the node so often that it is quarantined.")
    REDUNDANCY = ("redundancy", "host_os", "failover_decider",
        "The cluster could survive the loss of the node.")
    BOOTS = ("boots", "hardware", "failover_decider",
        "Only one machine runs or votes under the place's name.")
    FENCE = ("fence", "hardware", "failover_decider",
        "The node's fence devices answer, and do not report a live host as off.")
    WATCHDOG = ("watchdog", "hardware", "recovery failover_decider",
        "The watchdog can be armed, and resets the host when recovery is dead.")

    # Networks
    INTERFACE = ("interface-<name>", "network", "monitor",
        "An interface counts few errors.")
    GATEWAY = ("gateway-<address>", "network", "monitor",
        "A default gateway answers on its link.")
    LINKS = ("links", "network", "monitor",
        "The monitor receives the kernel's events about network interfaces.")
    LINK = ("link-<interface>", "network", "monitor",
        "An interface that was up is still up, with carrier.")
    PEERS = ("peers", "network", "monitor",
        "The monitor listens for the pulses of the other nodes.")
    PULSE = ("pulse", "network host_os", "monitor failover_decider",
        "The node's pulses arrive.")
    PATHS = ("paths", "network", "monitor",
        "The monitor watches the paths to the other places.")
    PATH = ("path-<network>", "network", "monitor",
        "The path to another place over this network is not lost while another path is up.")
    LEASE = ("lease", "network", "recovery",
        "A majority of the voters grants the node its lease.")
    VOTE = ("vote", "network", "failover_decider",
        "A voter answers the leader.")

    # Holdfast's own services and files
    HANDS = ("hands", "host_os", "failover_decider",
        "The pulses of recovery arrive from a node whose monitor is heard.")
    MONITOR = ("monitor", "host_os", "failover_decider",
        "The pulses of the monitor arrive from a live node.")
    VOTERS = ("voters", "network", "failover_decider",
        "The place's cluster file names the voters among which the place votes.")
    CLUSTER_FILE = ("cluster-file", "application", "monitor",
        "The cluster file is valid and applied, and no service must restart for it.")
    CERTIFICATES = ("certificates", "application", "monitor",
        "No certificate of the place or of a nats-server expires soon.")
    RECORDS = ("records", "storage", "failover_decider",
        "The buckets that hold the ownership records are intact.")
    INPUTS = ("inputs", "storage", "failover_decider",
        "The decider can write the journal of its inputs, which replay needs.")
    SPOOL = ("spool", "storage", "failover_decider",
        "A decider that could not write events to its spool can write them again.")

    # Volumes
    VOLUME = ("volume", "storage", "storage_replication",
        "An active volume takes writes.")
    REPLICA = ("replica-<member>", "storage", "storage_replication",
        "The member's copy of a volume has all writes.")
    SLOW_COPY = ("slow-copy-<member>", "storage", "storage_replication",
        "The member's copy of a volume is not much slower than the others.")
    NEW_VOLUME = ("new-volume", "storage", "storage_replication",
        "The copies of a new volume hold nothing yet, so the volume is created.")
    DRBD = ("drbd", "storage", "storage_replication",
        "A DRBD volume is set up on the node.")
    SPLIT_BRAIN = ("split-brain", "storage", "storage_replication",
        "DRBD has found no split brain between the copies.")
    FENCE_PEER = ("fence-peer", "storage", "storage_replication",
        "DRBD's `fence-peer` handler reaches storage_replication.")
    # fmt: on


_FAMILIES = tuple(one for one in ProbeName if one.pattern != one.value)
