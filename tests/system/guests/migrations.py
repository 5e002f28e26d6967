"""The guest of live_guest.py as a group on replicated volumes, and its moves."""

import asyncio
import contextlib
import json
import re
import threading

from holdfast.client.connection import Which
from holdfast.client.leader import status_where
from tests.hosts.host import WITHIN
from tests.support import lab
from tests.system.guests import live_guest

_VOLUMES = (
    {"name": "erp", "port": 7801, "target": "vda"},
    {"name": "logs", "port": 7802, "target": "vdb"},
)
_DISK = """<disk type="network">
<driver name="qemu" type="raw" error_policy="stop" rerror_policy="stop"/>
<source protocol="nbd" name="{name}"><host transport="unix" socket="/run/holdfast-{name}.sock"/>
</source><target dev="{target}" bus="virtio"/></disk>"""
_VOLUME = """
[volumes.{name}]
driver = "replicated"
size = "32MiB"
members.alpha = {{ path = "/srv/{name}.raw", port = {port}, socket = "/run/holdfast-{name}.sock" }}
members.beta = {{ path = "/srv/{name}.raw", port = {port}, socket = "/run/holdfast-{name}.sock" }}
"""
_GROUP = """
[groups.erp]
nodes = ["alpha", "beta"]
max_moves = 100

[groups.erp.resources]
{volumes}
guest = {{ kind = "vm", domain = "erp", live_migration = true }}
"""
_RESOURCE = '{name} = {{ kind = "volume", volume = "{name}" }}'


def add_group(site, disks=2):
    """`erp` is defined on both hosts of a deployed site, and starts on alpha."""

    def each(text):
        return "\n".join(map(text.format_map, _VOLUMES[:disks]))

    site.on_each(lambda host: live_guest.define(host, each(_DISK)), site.hosts)
    site.desk.describe(each(_VOLUME) + _GROUP.format(volumes=each(_RESOURCE)))
    site.holdfast(f"config apply {site.desk.home}/cluster.toml --yes")


def ends(site, group="erp"):
    """The owner and the other host, once the cluster is healthy."""
    owner = next(one["owner"] for one in site.desk.status()["groups"] if one["group"] == group)
    return sorted(site.hosts, key=lambda one: one.name != owner)


def clear(site):
    """Wait until the cluster is healthy. Many faults in a row rightly lead to quarantines."""

    def healthy(now):
        for command in set(re.findall(r"holdfast ((?:node|group) clear \w+)", json.dumps(now))):
            site.holdfast(command, code=None)
        return not now["wrong"]

    site.desk.status(healthy)


@contextlib.contextmanager
def status_reader(site):
    """A function that waits for a status. Unlike the command, it returns within milliseconds."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    with lab.inside(site.alpha.namespace):
        thread.start()

    def run(work):
        return asyncio.run_coroutine_threadsafe(work, loop).result()

    def until(wanted):
        status = run(status_where(bus, wanted, WITHIN))
        assert status is not None, "the status does not become as wanted"
        return status

    try:
        bus = run(Which(state=site.desk.home).find().connect())
        try:
            yield until
        finally:
            run(bus.close())
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
