"""The faults and the harmless situations, each with the cause and the action that are expected.

An expectation follows from docs/causes.md, and is written down before its row first runs.
"""

from dataclasses import dataclass

NONE, RESTART, RESET, SWITCHOVER, FAILOVER = "none", "restart", "reset", "switchover", "failover"
RELOCATE = "restart, then move"
GUEST, HOST, KERNEL = STAGES = "guest", "host", "kernel"
"""The modules of `tests.system.causes.stages` that inject them."""


@dataclass(frozen=True)
class Row:
    name: str
    stage: str
    layer: str
    situation: str
    cause: str = ""
    """Empty: the situation is harmless."""
    action: str = NONE


# fmt: off
FAULTS = (
    Row("nvme-reliability", GUEST, "hardware", "an NVMe disk reports degraded reliability",
        "hardware_failing", SWITCHOVER),
    Row("nvme-heat", GUEST, "hardware", "an NVMe disk reports heat", "hardware_warning"),
    Row("nvme-worn", GUEST, "hardware", "an NVMe disk has used up its rated writes",
        "hardware_warning"),
    Row("raid-member", KERNEL, "hardware", "a member of a RAID 1 fails", "hardware_warning"),
    Row("ipmi-heat", HOST, "hardware", "IPMI reports heat beyond recovery",
        "hardware_failing", SWITCHOVER),
    Row("ipmi-warm", HOST, "hardware", "IPMI reports heat that is not critical",
        "hardware_warning"),
    Row("redfish-supply", HOST, "hardware", "Redfish reports that one of two supplies has failed",
        "hardware_warning"),
    Row("room-heat", HOST, "hardware", "the boards of all hosts report heat beyond recovery",
        "every_host"),
    Row("power-loss", HOST, "hardware", "the host loses power", "host_lost", FAILOVER),

    Row("qemu-frozen", GUEST, "hypervisor", "QEMU is frozen", "hypervisor_failing", SWITCHOVER),
    Row("libvirt-frozen", GUEST, "hypervisor", "libvirt is frozen, the guest runs on",
        "hypervisor_warning"),
    Row("vm-io-error", GUEST, "hypervisor", "the guest is paused by an I/O error",
        "storage_failing", SWITCHOVER),

    Row("neighbour-program", HOST, "host_os", "a batch job takes the service's processor",
        "noisy_neighbour"),
    Row("neighbour-cgroup", HOST, "host_os", "another control group takes the service's processor",
        "noisy_neighbour"),
    Row("neighbour-everywhere", HOST, "host_os", "a neighbour stays, and no host is calmer",
        "noisy_neighbour", RESTART),
    Row("host-oom", KERNEL, "host_os", "the host runs out of memory, and kills the service",
        "host_out_of_memory", RESTART),
    Row("other-oom", KERNEL, "host_os", "another program is killed at its own memory limit",
        "host_warning"),
    Row("neighbour-lasts", KERNEL, "host_os", "a neighbour stays, and the other host is calm",
        "noisy_neighbour", SWITCHOVER),

    Row("link-down", KERNEL, "network", "the interface of the service address loses its carrier",
        "link_down", RELOCATE),
    Row("gateway-lost", KERNEL, "network", "the default gateway stops answering",
        "network_warning"),
    Row("host-cut-off", KERNEL, "network", "the host is cut off from the cluster",
        "host_lost", FAILOVER),

    Row("disk-full", KERNEL, "storage", "a file system of no group fills up", "storage_warning"),
    Row("inodes-out", KERNEL, "storage", "a file system of no group runs out of inodes",
        "storage_warning"),
    Row("other-disk-hangs", KERNEL, "storage", "a disk of no group stops answering",
        "storage_warning"),
    Row("path-fails", KERNEL, "storage", "the path to the group's shared volume returns errors",
        "storage_failing", SWITCHOVER),

    Row("guest-panic", GUEST, "guest_os", "the guest's kernel panics", "guest_crashed", RESTART),
    Row("guest-watchdog", GUEST, "guest_os", "the guest's watchdog fires",
        "guest_crashed", RESTART),
    Row("guest-hang", GUEST, "guest_os", "the guest hangs", "guest_hung", RESET),
    Row("guest-disk-full", GUEST, "guest_os", "a file system in the guest fills up",
        "guest_warning"),

    Row("process-killed", HOST, "application", "the service is killed", "application", RESTART),
    Row("process-frozen", HOST, "application", "the service is frozen", "application", RESTART),
    Row("http-errors", HOST, "application", "the service answers with errors",
        "application", RESTART),
    Row("database-frozen", HOST, "application", "Redis is frozen", "application", RESTART),
    Row("crash-beside-neighbour", HOST, "application", "the service dies while it is starved",
        "application", RESTART),
    Row("own-load", HOST, "application", "the service overloads itself", "own_load"),
    Row("own-load-lasts", HOST, "application", "the service's workers spin for ever",
        "own_load", RESTART),
    Row("cpu-limit", KERNEL, "application", "the service is throttled by its own limit",
        "own_limit"),
    Row("cpu-limit-lasts", KERNEL, "application", "the service stays throttled by its own limit",
        "own_limit", RESTART),
    Row("memory-limit", KERNEL, "application", "the service exceeds its own memory limit",
        "memory_limit", RESTART),
    Row("guest-service-killed", GUEST, "application", "a service in the guest is killed",
        "application", RESTART),
)

HARMLESS = (
    Row("worn-counters", GUEST, "hardware", "a sound NVMe disk rejects invalid commands"),
    Row("empty-bay", HOST, "hardware", "Redfish warns of an empty power bay"),
    Row("board-restart", HOST, "hardware", "the management board stops answering for a while"),
    Row("raid-check", KERNEL, "hardware", "a RAID array is checked"),
    Row("libvirt-restart", GUEST, "hypervisor", "libvirt is restarted"),
    Row("guest-paused", GUEST, "hypervisor", "an operator pauses the guest"),
    Row("batch-job", HOST, "host_os", "a batch job keeps every processor busy at low priority"),
    Row("page-cache", KERNEL, "host_os", "reading a large file fills the memory with cache"),
    Row("spare-link", KERNEL, "network", "an interface that nothing uses goes down"),
    Row("backup", HOST, "storage", "a backup reads and writes as fast as the disk allows"),
    Row("snapshot-freeze", KERNEL, "storage", "the group's file system is frozen for a snapshot"),
    Row("guest-reboot", GUEST, "guest_os", "the guest reboots"),
    Row("guest-freeze", GUEST, "guest_os", "the guest's file systems are frozen for a backup"),
    Row("agent-stopped", GUEST, "guest_os", "the guest agent is stopped, the guest works on"),
    Row("one-slow-answer", HOST, "application", "the service misses one check"),
    Row("long-script", HOST, "application", "a script keeps Redis busy for 28 s"),
)
# fmt: on

ROWS = {row.name: row for row in (*FAULTS, *HARMLESS)}
