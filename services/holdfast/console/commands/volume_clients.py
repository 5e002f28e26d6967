"""`holdfast volume clients`: certificates for programs that open a volume over TCP."""

from collections.abc import Awaitable, Callable
from typing import Literal

from holdfast.client.arguments import Reason
from holdfast.client.connection import DEFAULT_CLUSTER, Which
from holdfast.client.terminal import print_json, report
from holdfast.console.frame.endings import exit_code
from holdfast.console.frame.results import framed, with_reason
from holdfast.console.keys import distribution
from holdfast.console.provision import nbd_clients
from holdfast.errors import HoldfastError


async def clients(
    action: Literal["add", "remove", "list"],
    name: str = "",
    /,
    *,
    json: bool = False,
    reason: Reason = "",
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Create, revoke or list the certificates of NBD clients on other machines.

    A certificate only gives access to the volumes that have `nbd@NAME` in `nbd_clients`. Nothing is
    restarted. `remove` also ends the client's open connections.

    The command exits with 0 if every place has the change, and 1 if it lists places that do not.
    You can then run it again.

    Parameters
    ----------
    action
        What to do.
    name
        The client to add or remove. A name has up to 32 letters, digits, `_` and `-`.
    json
        Print the result as JSON. For `list` it has the key clients.
    reason
        Why you add or remove the client. It is kept in the event log.
    """
    if action == "list":
        found = nbd_clients.listed(distribution.find(which).path)
        text = "\n".join(found) or "there are none: `holdfast volume clients add NAME` makes one"
        if json:
            print_json(clients=found)
        else:
            report(text)
        return 0
    if not name:
        cure = f"`holdfast volume clients {action} NAME`"
        raise HoldfastError("needs the client's name", place=action, cure=cure)
    change: Callable[..., Awaitable[int]] = framed(with_reason("volume clients")(_change))
    return await change(action, name, which=which, json=json, reason=reason)


async def _change(action: str, name: str, /, *, which: Which) -> int:
    client = nbd_clients.holder(name)
    with distribution.opened(which) as folder:
        if action == "add" and client not in nbd_clients.listed(folder.path):
            await distribution.try_new_certificates(folder)
        change = nbd_clients.add if action == "add" else nbd_clients.remove
        changed = change(folder.path, client)
        code = (await distribution.distribute(folder)).report()
    if action == "remove":
        report(f"{client} is revoked" if changed else f"{client} has no certificate")
    elif changed:
        report(f"{client} has a certificate: copy {folder.path / client} to its machine")
        report(f'then add "{client}" to `nbd_clients` of its volumes, with `holdfast config edit`')
    else:
        report(f"{client} has a certificate already; to replace it, remove it first")
    return exit_code(code, changed=changed)
