"""What each key of the cluster file means, for the reference page. A test keeps it complete."""

from holdfast.config import notifications, web
from holdfast.kinds import registry

_CHECK = {
    "interval": "time from the start of one check to the start of the next",
    "deadline": "time limit for one check",
    "failures": "consecutive failed checks after which the resource has failed",
}
_SERVER = {"host": "address it listens on", "port": "", **_CHECK}

MEANINGS: dict[str, dict[str, str]] = {
    "ClusterFile": {
        "cluster": "",
        "networks": "further networks between all places, by name; "
        "[how to add one](networks.md#add-a-second-network)",
        "nodes": "hosts, by name",
        "witnesses": "by name; none is needed with three hosts",
        "volumes": "by name",
        "groups": "what is protected, by name",
        "monitor": "",
        "notifications": "",
        "telemetry": "",
        "audit": "",
        "web": "",
        "unprotected": "former groups that a node has [yet to release](protect.md), by name",
    },
    "Unprotected": {
        "nodes": "the nodes that are to release the service",
        "resources": "the service and its folders, as they were in the group",
    },
    "Cluster": {
        "name": "used in the source of every event, and as nats-server's cluster name",
        "voters": "places whose failover_decider has a vote; an odd number",
        "next_voters": "the list that `voters` is [changing to](voters.md)",
        "profile": "[how long leases last](tuning.md)",
        "time_zone": "time zone of failback windows: `Europe/Berlin`, `UTC`",
        "fencing": "whether every node must have a fence device or a watchdog; "
        "[what lease-only risks](fencing.md#without-fence-devices)",
        "fence_limit": "how many nodes may be switched off, or wait to be, within `fence_window`; "
        "more wait for [an operator](failures.md#a-fence-is-held). Default: half of the "
        "nodes, and never a majority of them",
        "fence_window": "the period for `fence_limit`",
        "admission": "whether a group that never ran may start if the cluster could then not "
        "survive a node loss ([N+1](policies.md#capacity-and-n1)): `warn` warns, `enforce` "
        "refuses it",
        "early_elections": "`false` turns [early elections](design/contracts.md#early-elections) "
        "off; the loss of a host that leads a stream can then take up to 9 s to fail over",
        "migration_port": "TCP port at which a node awaits a live migration; unset: 8475",
        "group_port": "port on which hosts answer `GET /groups/NAME`: 200 where it is active, "
        "else 503; [for load balancers](subscribe.md#load-balancers). Without it no host listens",
    },
    "Node": {
        "address": "where all other places, and operators, reach it",
        "addresses": "its address in each network of `[networks]`",
        "bus": "ports of its nats-server",
        "fence": "its fence devices, by [levels](fencing.md#two-power-supplies-and-a-second-way)",
        "watchdog": "",
        "machine": "the physical machine that it runs on, if it is a "
        "[virtual machine](virtual-nodes.md#name-the-machines)",
        "distant": "the host is at a [second site](second-site.md): it has no vote, its copies are "
        "asynchronous, and only an operator moves a group there",
        "never_paused": "your promise that this virtual machine is never paused, suspended or "
        "saved, so that [its watchdog counts](virtual-nodes.md#watchdogs)",
        "capacity": "limit on the total `load` of its groups, in a unit of your own; without it "
        "there is no limit",
        "max_failures": "losses of the node, and groups that failed on it, within "
        "`failures_window`, after which it is quarantined",
        "failures_window": "the period for `max_failures`",
        "quarantine": "how long a quarantine lasts; without it an operator clears it",
    },
    "Network": {},
    "Witness": {
        "address": "as for a node",
        "addresses": "as for a node",
        "machine": "as for a node; a node's name if it runs on that node",
        "bus": "ports of its nats-server",
        "runs_as": "makes it a [light witness](witness.md): one `container`, or one service of an "
        "ordinary `user`",
        "rescue_port": "where it tells old machines of a rescue; default: 8476",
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
        "secret_file": "absolute path of a file with `key=value` lines, e.g. `password=…`; "
        "on every place with a vote, mode 0600. The node's own monitor reads it too, to ask the "
        "management board for its sensors. Blanks and quotes around a "
        'value are not part of it: quote one that ends with a blank: `password="..."`',
        "timeout": "time limit for one run of the agent; by default longer if the agent's own "
        "waits add up to more",
        "accept_unproven_off": "`true` uses an agent whose `off` is "
        "[no proof](fencing.md#agents-whose-off-is-no-proof), at the risk that a group runs twice",
    },
    "Watchdog": {
        "device": "a character device, e.g. of `softdog` or the machine's own",
        "timeout": "at most `ttl` less `margin` and `renew_every` "
        "([profiles](tuning.md)), which is the default",
    },
    "ReplicatedVolume": {
        "size": "such as `20GiB`, at most `16TiB`; applying a larger one grows the volume and its "
        "file system",
        "members": "the nodes that keep a copy, by name",
        "mode": "`sync`: acknowledged when every in-sync member has it; `async`: when the primary "
        "has it, in order and within `max_lag` elsewhere",
        "max_lag": "async only: what an automatic failover may lose; without it only an operator "
        "may accept a loss",
        "on_full": "async only, when a member exceeds `max_lag`: resync it later (`bitmap`), "
        "or let writes wait for it (`hold`)",
        "nbd_clients": "who may use `nbd_port` besides the members: names of "
        "[certificates](volumes.md#clients-on-other-machines), such as `nbd@backup` or a place",
        "member_timeout": "silence after which a member is taken out; above 10 s also the time "
        "for which its disk may stall; default the "
        "stall limit of [the profile](tuning.md#profiles)",
        "resync_min_rate": "what a resync compares each second however busy the clients are, such "
        "as `100MiB`; default `64MiB`, or `resync_max_rate` if that is lower",
        "resync_max_rate": "the most that a resync compares each second; default `4GiB`",
        "distant_lag": "what a rescue on a distant host may lose before people are notified; "
        "default `1m`",
        "verify_every": "how often the copies are compared in the background: at least `1h`, or "
        "`never`; default `30d`",
    },
    "VolumeMember": {
        "path": "a raw file, created if missing, or a device by its `/dev/disk/by-id` link",
        "port": "where this node's data path listens for the others",
        "network": "the network of that port",
        "address": "where the others reach that port; default the node's address in that network",
        "socket": "where clients on this node find the volume (NBD); default "
        "`<state>/storage_replication/<volume>/nbd.sock`",
        "nbd_port": "also serve it over TCP, with TLS unless the address is a loopback one",
    },
    "MaxLag": {
        "bytes": "written but not yet replicated",
        "seconds": "age of the oldest such write",
    },
    "SanVolume": {
        "device": "the disk, by a `/dev/disk/by-id` link that is the same on every node",
        "probe_interval": "time between checks that this node may still write",
        "probe_deadline": "time limit for one such check",
    },
    "NasVolume": {
        "export": "`server:/path`",
        "path": "where the owner mounts it; created if missing",
        "version": "NFS version: 3, 4 (the newest 4 that the server has), 4.1 or 4.2",
        "port": "the NFS server's port",
        "options": "more options for `mount -o`, e.g. `noatime`, or [`hard` or `soft`]"
        "(nas.md#hard-or-soft)",
        "timeout": "silence of the server after which reads and writes of a soft mount fail, 30 s "
        "if it is left out. Setting it makes the mount soft, unless `options` has `hard`",
        "grant": "program and arguments, run before each mount, that [take the export from all "
        "other nodes](nas.md#keep-the-old-owner-off)",
        "probe_interval": "time between checks of the server",
        "probe_deadline": "time limit for one such check",
    },
    "DrbdVolume": {
        "device": "`/dev/drbd0`, `/dev/drbd1`, ...: the same on both nodes",
        "members": "the two nodes, by name",
        "resource": "the name of a resource that /etc/drbd.d has already; without it Holdfast "
        "writes the resource's file",
        "protocol": "a write is acknowledged when the peer has it on disk (`C`), has received it "
        "(`B`), or when it is sent (`A`)",
        "accept_loss": "protocol `A` only: fail over automatically, losing writes in flight",
    },
    "DrbdMember": {
        "path": "the backing disk, by a stable name: `/dev/vg/orders`, `/dev/disk/by-id/…`",
        "port": "where DRBD listens for its peer",
        "network": "the network of that port",
        "address": "DRBD's address, e.g. on a direct cable; default the node's in that network",
    },
    "DirectoryVolume": {
        "path": "the folder, the same on every node",
        "probe_interval": "time between writes that test the volume while it is used",
        "probe_deadline": "time limit for one such write",
    },
    "Group": {
        "nodes": "where it may run, the preferred first",
        "resources": "by name",
        "enabled": "`false` stops the group cleanly and keeps it down until it is `true` again",
        "load": "how much it uses of a node's `capacity`, in the same unit",
        "redundant": "`false`: admit the group even if it has no failover target",
        "requires": "groups that must be active, anywhere, before it is started",
        "together_with": "groups whose node it must share; it follows them when they move",
        "prefer_together_with": "the same, as a preference",
        "apart_from": "groups with which it must never share a node",
        "prefer_apart_from": "the same, as a preference",
        "failback": "whether it moves back by itself when a node that comes earlier in `nodes` "
        "is healthy again; a node where the group failed must reboot first",
        "failback_after": "how long that node must have been healthy, and the group active",
        "failback_window": "when a failback may begin: `02:00-04:00`, `Sat,Sun 02:00-04:00`; local "
        "time in `cluster.time_zone`",
        "max_moves": "moves, and starts after a failure, within `moves_window` after which it "
        "is quarantined; failovers from a lost host do not count",
        "moves_window": "the period for `max_moves`",
        "quarantine": "how long a quarantine lasts; without it an operator clears it",
        "on_role_change": "program and arguments, run on a host when the group has become active "
        "or inactive there; [nothing waits for it](subscribe.md#a-command-for-each-change-of-role)",
        "client_ports": "the TCP ports that must be [open](firewall.md#the-ports-of-a-service) on "
        "each of its nodes; without it, those of its checks",
        "rehearse_every": "how often each standby [rehearses](rehearse.md#on-a-schedule) the "
        "group: such as `7d`; default `never`",
        "rehearse_without": "resources and checks that a rehearsal "
        "[leaves out](rehearse.md#what-needs-the-network), such as `mailer` or `app/http-2`",
        "follows": "a service that [runs on every node](follow.md); the group goes only where it "
        "works",
    },
    "Followed": {
        "unit": "a systemd unit that must be active",
        "process": "the name of a process that must exist, as `pgrep -x` takes it",
        "checks": "checks that must pass; each node runs them for itself",
    },
    "LocalRecovery": {
        "attempts": "restarts allowed within `window`; then the group moves",
        "window": "the period for `attempts`",
        "backoff": "delay before the second attempt; the first is made at once",
        "backoff_factor": "each later attempt waits this many times longer",
    },
    "ProcessCheck": {},
    "TcpCheck": _SERVER,
    "PostgresqlCheck": {
        **_SERVER,
        "user": "a role that `pg_hba.conf` admits from this node; no password is sent",
        "database": "a database that it admits the role to",
    },
    "MysqlCheck": {**_SERVER, "user": "an account without a password; it needs no privileges"},
    "RedisCheck": {
        **_SERVER,
        "user": "an ACL user who may run `PING`, in place of `default`; needs `password_file`",
        "password_file": "on every node: a file with the password alone, or the server's "
        "configuration file with `requirepass`",
    },
    "HandshakeCheck": {
        **_SERVER,
        "tls": "the connection begins with TLS; the certificate is not verified",
        "greeting": "the server must speak first; whatever it says passes",
    },
    "HttpCheck": {
        "url": "may include credentials for Basic authentication: `http://user:password@host/`",
        "status": 'accepted status codes and ranges, such as `[200, "401-403"]`; default '
        '`["200-399"]`. The range `"501-599"` causes no restart, but '
        "[is reported](resources.md#server-errors). Redirects are not followed",
        "contains": "text that the first 64 KiB of the body must contain",
        "ca_file": "PEM file with the CAs to trust instead of the system's, on every node",
        "verify": "`false`: the server's certificate is not verified",
        **_CHECK,
    },
    "CommandCheck": {
        "command": "program and arguments, without a shell; runs with the resource's `user` and "
        "`environment`. Exit codes 126 and 127 mean that it could not tell",
        **_CHECK,
    },
    "Thresholds": {
        "interval": "time between samples",
        "pressure_degraded": "share of time stalled for CPU, memory or I/O (PSI)",
        "memory_available_degraded": "less memory available than this",
        "disk_free_degraded": "less room than this on the state folder's or a volume's disk",
        "load_per_core_degraded": "a load per core above this; not a percentage",
        "report_only": "[causes](causes.md) that are reported, but cause no restart or move",
        "neighbour_move_after": "how long a noisy neighbour must make checks fail before the "
        "group moves to a calmer host; without it, `slow_restart_after`",
        "slow_restart_after": "how long the checks of a [slow resource]"
        "(health.md#a-resource-that-is-slow) may fail before it is restarted whatever the cause; "
        "without it, 1 min, or 15 min for [slow storage](health.md#slow-storage)",
    },
    **notifications.MEANINGS,
    **web.MEANINGS,
    "Audit": {
        "inputs_megabytes": "room on each place for the decider's recorded inputs, the oldest go "
        "first; [how long that lasts](doctor.md#replay-past-decisions); 0: nothing is recorded",
    },
    **registry.meanings(),
    "Telemetry": {
        "endpoint": "e.g. `http://collector:4318`; "
        "without it the variable `OTEL_EXPORTER_OTLP_ENDPOINT` is used. Those for one signal, "
        "such as `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT`, override both",
        "trace_url": "where a person opens a trace, e.g. `http://jaeger:16686/trace/{trace_id}`; "
        "without `{trace_id}` the id is appended",
    },
}
