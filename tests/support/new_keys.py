"""A cluster file that version 0.5.0 reads, and the same file with one later key each."""

BASE = """\
[cluster]
name = "c"
voters = ["alpha", "beta", "witness"]
#cluster
[nodes.alpha]
address = "10.0.0.1"
[[nodes.alpha.fence]]
agent = "fence_test"
#fence
[nodes.beta]
address = "10.0.0.2"
fence = [{ agent = "fence_test" }]
[nodes.far]
address = "10.0.1.1"
fence = [{ agent = "fence_test" }]
#node
[witnesses.witness]
address = "10.0.0.3"
[volumes.data]
driver = "replicated"
size = "1GiB"
members.alpha = { path = "/srv/data.raw", port = 7000, socket = "/run/data.sock" }
members.beta = { path = "/srv/data.raw", port = 7000, socket = "/run/data.sock" }
#volume
[groups.shop]
nodes = ["alpha", "beta"]
#group
[groups.shop.resources.ip]
kind = "address"
address = "10.0.0.9/24"
#address
[groups.shop.resources.web]
kind = "systemd"
unit = "nginx.service"
#systemd
[groups.shop.resources.guest]
kind = "vm"
domain = "erp"
#vm
[monitor]
#monitor
"""
_LINES = [
    ("0.6.0", "rehearse_every", "group", 'rehearse_every = "7d"'),
    ("0.7.0", "migration_port", "cluster", "migration_port = 9000"),
    ("0.7.0", "managed", "vm", "managed = true"),
    ("1.0.0", "address_on", "address", 'address_on = { beta = "10.0.2.9/24" }'),
    ("1.0.0", "distant", "node", "distant = false"),
    ("1.0.0", "distant_lag", "volume", "distant_lag = 60"),
    ("1.0.0", "triggers", "systemd", "triggers = []"),
    ("1.0.0", "handshake", "systemd", 'checks = { kind = "Handshake", host = "::1", port = 25 }'),
    ("1.1.0", "stop_holds", "systemd", "stop_holds = false"),
    ("1.1.0", "client_ports", "group", "client_ports = [80]"),
    ("1.1.0", "accept_unproven_off", "fence", "accept_unproven_off = false"),
    ("1.1.0", "filesystem_failed", "monitor", 'report_only = ["filesystem_failed"]'),
]


def with_keys(*words):
    """Return the file with the keys of these names."""
    text = BASE
    for _, word, table, line in _LINES:
        if word in words:
            text = text.replace(f"#{table}\n", f"{line}\n#{table}\n")
    return text.encode()


FIRST_KNOWN = {word: version for version, word, _, _ in _LINES}
