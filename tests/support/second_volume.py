"""A second replicated volume in a group of a local cluster, so that a cut has several."""

from holdfast.bus import subjects
from holdfast.ids import uuid7
from holdfast.wire.views import REPLY_WITHIN, CloseViews, OpenViews, ViewsReply
from tests.support.cluster import HOSTS
from tests.support.nats import free_ports

SECOND = "second"


def add_second_volume(config, group, folder):
    """Before the cluster starts. Its socket on a host is `folder/HOST.second`."""
    text = f'\n[volumes.{SECOND}]\ndriver = "replicated"\nsize = "16MiB"\nmember_timeout = 15\n'
    for host, port in zip(HOSTS, free_ports(len(HOSTS)), strict=True):
        text += f'[volumes.{SECOND}.members.{host}]\npath = "{folder}/{host}.second.raw"\n'
        text += f'port = {port}\nsocket = "{folder}/{host}.second"\n'
    text += f'[groups.{group}.resources.{SECOND}]\nkind = "volume"\nvolume = "{SECOND}"\n'
    config.write_text(config.read_text() + text)


async def ask(cluster, node, request):
    """As an operator."""
    subject = subjects.storage_admin(node)
    return await cluster.operator.request(subject, request, ViewsReply, timeout=REPLY_WITHIN)


async def cut(cluster, node, volumes):
    """The reply, and the request that closes its views."""
    name = uuid7()
    reply = await ask(cluster, node, OpenViews(id=name, volumes=volumes, operator="ana"))
    assert not reply.problem, reply
    return reply, CloseViews(id=name, operator="ana")
