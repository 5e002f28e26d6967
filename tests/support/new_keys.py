"""A cluster file, and the same file with one more key of each shape."""

BASE = """\
[cluster]
name = "c"
voters = ["alpha", "beta", "witness"]
[nodes.alpha]
address = "10.0.0.1"
[[nodes.alpha.fence]]
agent = "fence_test"
#fence
[nodes.beta]
address = "10.0.0.2"
fence = [{ agent = "fence_test" }]
[witnesses.witness]
address = "10.0.0.3"
[groups.shop]
nodes = ["alpha", "beta"]
#group
[groups.shop.resources.web]
kind = "systemd"
unit = "nginx.service"
#systemd
[monitor]
#monitor
"""
KEYS = {
    "groups.client_ports": ("group", "client_ports = [80]"),
    "nodes.fence.accept_unproven_off": ("fence", "accept_unproven_off = false"),
    "resources[systemd].triggers": ("systemd", "triggers = []"),
    "checks[handshake]": ("systemd", 'checks = { kind = "Handshake", host = "::1", port = 25 }'),
    "monitor.report_only=filesystem_failed": ("monitor", 'report_only = ["filesystem_failed"]'),
}


def with_keys(*keys):
    """Return the file with these keys."""
    text = BASE
    for table, line in map(KEYS.get, keys):
        text = text.replace(f"#{table}\n", f"{line}\n#{table}\n")
    return text.encode()
