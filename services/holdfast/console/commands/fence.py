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
    """Confirm that a silent node is off, so that its groups can fail over. Signed with your key.

    Confirm only if you have switched it off yourself, or seen it without power. If it is still
    running, its groups run twice.
    Exit code 0: accepted; 1: refused, or the leader changed and you must confirm again.

    Parameters
    ----------
    node
        The node that is off.
    boot
        The boot to confirm: default the last that was heard.
    timeout
        How long to wait for the failover to begin: seconds, or a duration such as 2m.
    """
    return await send("confirm", node, boot, which, timeout)


@framed
@with_reason("fence allow")
async def allow(node: str, /, *, boot: str | None = None, which: Which = DEFAULT_CLUSTER) -> int:
    """Let a silent node be switched off although its fence is held back. Signed with your key.

    It overrides `fence_limit`, ends the wait for a host that may be booting, and switches off a
    host even if its groups can run nowhere else.
    Exit code 0: fencing has begun; 1: refused.

    Parameters
    ----------
    node
        The node that may be switched off.
    boot
        The boot that may be ended: default the last that was heard.
    """
    return await send("allow", node, boot, which)
