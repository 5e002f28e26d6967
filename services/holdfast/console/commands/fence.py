"""`holdfast fence confirm`, `fence allow`: an operator's signed confirmation about a node."""

from holdfast.client.arguments import Timeout
from holdfast.client.connection import DEFAULT_CLUSTER, Which
from holdfast.console.fencing import EFFECT_WITHIN, send
from holdfast.console.frame.results import framed, with_reason


@framed
@with_reason("fence confirm")
async def confirm(
    node: str,
    /,
    *,
    boot: str | None = None,
    timeout: Timeout = EFFECT_WITHIN,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Confirm that a silent node is off, so that its groups can fail over.

    Confirm only if you have switched the node off yourself, or have seen it without power. If it is
    still running, its groups will run twice. The confirmation is signed with your key.

    The command exits with 0 if the confirmation is accepted or the node is already proven off. It
    exits with 1 if the cluster refuses, or if the leader has changed and you must confirm again.

    Parameters
    ----------
    node
        The node that is off.
    boot
        The id of the boot that has ended. The default is the last one that the cluster heard from.
    timeout
        How long to wait for the failover to begin, such as 90s or 2m.
    """
    return await send("confirm", node, boot, which, timeout)


@framed
@with_reason("fence allow")
async def allow(node: str, /, *, boot: str | None = None, which: Which = DEFAULT_CLUSTER) -> int:
    """Allow the cluster to switch off a silent node whose fencing it has postponed.

    This overrides `fence_limit`, ends the wait for a host that may be booting, and switches a host
    off even if its groups can run nowhere else. The request is signed with your key.

    The command exits with 0 if fencing has begun or the node is already proven off, and 1 if the
    cluster refuses.

    Parameters
    ----------
    node
        The node that may be switched off.
    boot
        The id of the boot that may be ended. The default is the last one that the cluster heard
        from.
    """
    return await send("allow", node, boot, which)
