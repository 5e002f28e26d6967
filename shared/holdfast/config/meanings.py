"""What each key of the cluster file means, for the reference page. A test keeps it complete."""

from holdfast.kinds import registry

_CHECK = {
    "interval": "from the beginning of one look to that of the next",
    "deadline": "after which a look counts as failed",
    "failures": "failed looks in a row that count as failed",
}

MEANINGS: dict[str, dict[str, str]] = {
    "ClusterFile": {
        "cluster": "",
        "networks": "further networks between all places, by name; "
        "[how to add one](operate.md#add-a-second-network)",
        "nodes": "hosts, by name",
        "witnesses": "by name; none is needed with three hosts",
        "volumes": "by name",
        "groups": "what is protected, by name",
        "monitor": "",
        "notifications": "",
        "telemetry": "",
        "audit": "",
    },
    "Cluster": {
        "name": "in the source of every event, and nats-server's cluster name",
        "voters": "places whose failover_decider has a vote; an odd number",
        "profile": "[how long leases last](tuning.md)",
        "time_zone": "of calendar windows: `Europe/Berlin`, `UTC`",
        "fencing": "whether every node must have a fence device or a watchdog; "
        "[what lease-only risks](fencing.md#without-fence-devices)",
        "fence_limit": "how many nodes may be switched off, or wait to be, within `fence_window`; "
        "more wait for [an operator](failures.md#a-fence-is-held). Default: half of the "
        "nodes, and never a majority of them",
        "fence_window": "the time meant by `fence_limit`",
        "admission": "whether a group that never ran may be started although the loss of a node "
        "could then not be borne ([N+1](policies.md#capacity-and-n1)): `warn` tells, `enforce` "
        "refuses it",
        "group_port": "where each host answers `GET /groups/NAME`: 200 if it is active there, "
        "else 503; [for load balancers](subscribe.md#load-balancers). Without it no host listens",
    },
    "Node": {
        "address": "where all other places, and operators, reach it",
        "addresses": "its address in each network of `[networks]`",
        "bus": "ports of its nats-server",
        "fence": "its fence devices, by [levels](fencing.md#two-power-supplies-and-a-second-way)",
        "watchdog": "",
        "capacity": "what the groups on it may take together, in a unit of your own; without it "
        "there is no limit",
        "max_failures": "losses of the node, and groups that failed on it, within "
        "`failures_window`, after which it is quarantined",
        "failures_window": "the time meant by `max_failures`",
        "quarantine": "until a quarantine ends by itself; without it an operator clears it",
    },
    "Network": {},
    "Witness": {
        "address": "as of a node",
        "addresses": "as of a node",
        "bus": "ports of its nats-server",
    },
    "Bus": {
        "client_port": "services and operators connect here",
        "route_port": "the other places' nats-servers connect here",
        "monitor_port": "nats-server's /healthz and /jsz; on loopback only",
    },
    "FenceDevice": {
        "agent": "name or path of a program that speaks the fence-agent API",
        "level": "devices of one level must all be off together; the next level is tried when one "
        "of them fails. On all devices of a node or on none; default: each device is a level",
        "plug": "how the device names this node; default the node's name",
        "options": "further options of the agent, e.g. `ip`, `username`",
        "secret_file": "whole path of a file with `key=value` lines, e.g. `password=…`; "
        "on every place with a vote, readable by failover_decider only. Blanks and quotes around a "
        'value are not part of it: what ends with a blank is written `password="..."`',
        "timeout": "for one run of the agent",
    },
    "Watchdog": {
        "device": "a character device, e.g. of `softdog` or the machine's own",
        "timeout": "at most `ttl` less `margin` and `renew_every` "
        "([profiles](tuning.md)), which is the default",
    },
    "ReplicatedVolume": {
        "size": "of the volume, as `20GiB`; to grow it, raise this, then `holdfast volume resize`",
        "members": "the nodes that keep a copy, by name",
        "mode": "`sync`: acknowledged when every in-sync member has it; `async`: when the primary "
        "has it, in order and within `max_lag` elsewhere",
        "max_lag": "of async: what a failover may lose by itself; without it only an operator "
        "may accept a loss",
        "on_full": "of async, when a member is over its bound: resync it later (`bitmap`), "
        "or let writes wait for it (`hold`)",
        "member_timeout": "silence after which a member is taken out; default the "
        "longest stall that [the profile](tuning.md#profiles) bears",
    },
    "VolumeMember": {
        "path": "a raw file, made if it is missing, or a device by its `/dev/disk/by-id` link",
        "port": "where this node's data path listens for the others",
        "network": "the network of that port",
        "address": "where the others reach that port; default the node's address in that network",
        "socket": "where clients on this node find the volume (NBD); default "
        "`<state>/storage_replication/<volume>/nbd.sock`",
        "nbd_port": "also serve it over TCP, with TLS unless the address is a loopback one",
    },
    "MaxLag": {"bytes": "written and not there yet", "seconds": "age of the oldest such write"},
    "SanVolume": {
        "device": "the disk, by a `/dev/disk/by-id` link that is the same on every node",
        "probe_interval": "between two looks whether this node may still write",
        "probe_deadline": "after which such a look counts as failed",
    },
    "NasVolume": {
        "export": "`server:/path`",
        "path": "where the owner mounts it; made if it is missing",
        "version": "of NFS: 3, 4 (the newest 4 that the server has), 4.1 or 4.2",
        "port": "of the NFS server",
        "options": "more options for `mount -o`, e.g. `noatime`",
        "timeout": "silence of the server after which reads and writes fail; set it above the "
        "time that the server's own failover takes",
        "grant": "program and arguments, run before each mount, that [take the export from all "
        "other nodes](nas.md#keep-the-old-owner-off)",
        "probe_interval": "between two looks at the server",
        "probe_deadline": "after which such a look counts as failed",
    },
    "DrbdVolume": {
        "device": "`/dev/drbd0`, `/dev/drbd1`, ...: the same on both nodes",
        "members": "the two nodes, by name",
        "resource": "the name of a resource that /etc/drbd.d has already; without it Holdfast "
        "writes the resource's file",
        "protocol": "a write is acknowledged when the peer has it on disk (`C`), has received it "
        "(`B`), or when it is sent (`A`)",
        "accept_loss": "of protocol `A`: fail over without an operator, and lose what was on its "
        "way",
    },
    "DrbdMember": {
        "path": "the disk below it, by a name that lasts: `/dev/vg/orders`, `/dev/disk/by-id/…`",
        "port": "where DRBD listens for its peer",
        "network": "the network of that port",
        "address": "of that port, as on a direct cable; default the node's address in that network",
    },
    "DirectoryVolume": {
        "path": "the folder, the same on every node",
        "probe_interval": "between two writes that test the volume while it is used",
        "probe_deadline": "after which such a write counts as failed",
    },
    "Group": {
        "nodes": "where it may run, the preferred first",
        "resources": "by name",
        "enabled": "`false` stops the group, in order, and keeps it down until it is `true` again",
        "load": "what it takes of a node's `capacity`, in the same unit",
        "redundant": "`false`: admitted although the loss of a node would leave it no place",
        "requires": "groups that must be active, anywhere, before it is started",
        "together_with": "groups at whose node it must run, wherever that is; it follows them",
        "prefer_together_with": "the same as a wish",
        "apart_from": "groups with which it must never share a node",
        "prefer_apart_from": "the same as a wish",
        "failback": "whether it moves back by itself when a node that comes earlier in `nodes` "
        "is well again; never to a boot of a node on which the group itself failed",
        "failback_after": "how long that node must have been well, and the group active",
        "failback_window": "it may begin only then: `02:00-04:00`, `Sat,Sun 02:00-04:00`; local "
        "time in `cluster.time_zone`",
        "max_moves": "starts and moves within `moves_window` after which it is quarantined; "
        "failovers from a lost host do not count",
        "moves_window": "the time meant by `max_moves`",
        "quarantine": "until a quarantine ends by itself; without it an operator clears it",
        "on_role_change": "program and arguments, run on a host when the group has become active "
        "or inactive there; [nothing waits for it](subscribe.md#a-command-for-each-change-of-role)",
    },
    "LocalRecovery": {
        "attempts": "within `window`; then the group moves",
        "window": "the time meant by `attempts`",
        "backoff": "before the second attempt; the first is made at once",
        "backoff_factor": "each later attempt waits this many times longer",
    },
    "ProcessCheck": {},
    "TcpCheck": {"host": "address it listens on", "port": "", **_CHECK},
    "HttpCheck": {
        "url": "a user and password in it sign in (Basic): `http://user:password@host/`",
        **_CHECK,
    },
    "CommandCheck": {"command": "program and arguments, without a shell", **_CHECK},
    "Thresholds": {
        "interval": "between two samples",
        "pressure_degraded": "share of time stalled for CPU, memory or I/O (PSI)",
        "memory_available_degraded": "less memory available than this",
        "disk_free_degraded": "less room than this on the state folder's or a volume's disk",
        "load_per_core_degraded": "a load per core above this; not a percentage",
    },
    "Notifications": {
        "channels": "by name; each event goes to all of them",
        "events": "names of [events](events.md)",
    },
    "LogChannel": {"path": "a file, or `-`"},
    "WebhookChannel": {
        "url": "never written to a log or an event, because it may hold a secret; a user and "
        "password in it are sent as `Authorization`",
        "deadline": "for one attempt",
        "attempts": "then it is given up and `notification_failed` says so; without it the "
        "notification waits for its receiver for a day",
    },
    "Audit": {
        "inputs_megabytes": "room on each place for the decider's recorded inputs, the oldest go "
        "first; [how long that lasts](replay.md#how-much-is-kept); 0: nothing is recorded",
    },
    **registry.meanings(),
    "Telemetry": {
        "endpoint": "e.g. `http://collector:4318`; "
        "without it the variable `OTEL_EXPORTER_OTLP_ENDPOINT` counts. Those for one signal, "
        "such as `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT`, go before both",
    },
}
