"""`holdfast operator add`, `list`, `remove`: a key of their own for each person."""

import asyncio
import os
from pathlib import Path

from rich.text import Text

from holdfast.client import arguments
from holdfast.client.connection import DEFAULT_CLUSTER, Target, Which, connected, read_local_state
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json, report, warn
from holdfast.console.config import retired, verified
from holdfast.console.deploy.machine import CLUSTER
from holdfast.console.frame.endings import exit_code
from holdfast.console.frame.results import framed, with_reason
from holdfast.console.keys import distribution, people
from holdfast.console.keys.distribution import KeyFolder
from holdfast.console.provision.operators import SIGNER
from holdfast.errors import HoldfastError
from holdfast.keys import operators
from holdfast.keys.operators import OPERATOR, Operator, Operators

ASK_WITHIN = 15.0


@framed
@with_reason("operator add")
async def add(name: str, /, *, which: Which = DEFAULT_CLUSTER) -> int:
    """Give a person their own key, so that their requests are recorded under their name.

    The command creates a folder with everything that the person needs, and tells every place about
    the key. Nothing is restarted. If the name already has a key, the places are only told again.

    The command exits with 0 if every place knows the key, 1 if it lists places that do not yet, and
    2 after a refusal or an error.

    Parameters
    ----------
    name
        The person's name, of up to 32 letters, digits, `_` and `-`.
    """
    with distribution.opened(which) as folder:
        if name not in operators.read(folder.path).names():
            await distribution.try_new_certificates(folder)
        own, made = people.add(folder, name, _cluster_file(folder, which))
        code = (await distribution.distribute(folder)).report()
    if not made:
        report(f"{name} is an operator already; `holdfast keys rotate` replaces a key")
        return exit_code(code, changed=False)
    report(f"{name} is an operator", style="green")
    report(f"give {name} the folder {own}, as carefully as a root password")
    report("they name it with --state, or in HOLDFAST_HOME")
    return code


def _cluster_file(folder: KeyFolder, which: Which) -> Path:
    if folder.setup == "deployed":
        return folder.path / CLUSTER
    if folder.setup == "local":
        return Path(read_local_state(folder.path.parent).config)
    return which.config or Path(os.environ.get("HOLDFAST_CONFIG") or folder.path / CLUSTER)


@framed
@with_reason("operator remove")
async def remove(name: str, /, *, use: str = "", which: Which = DEFAULT_CLUSTER) -> int:
    """Retire a person's key or the shared key, so that it can no longer sign or connect.

    Earlier signatures stay valid, and nothing is restarted. The last operator cannot be removed.

    The command exits with 0 if the key is retired on every place, and 2 after a refusal or an
    error. It exits with 1 if work remains, which it lists. You can then run it again.

    Parameters
    ----------
    name
        A name from `holdfast operator list`. `shared` is the key that `holdfast init` created.
        Removing it deletes its copies on the places.
    use
        The operator whose name the folder of `holdfast init` uses from now on, if it has signed as
        NAME so far. The default is the only other operator.
    """
    with distribution.opened(which) as folder:
        before = operators.read(folder.path)
        if people.signs_for_folder(before, name):
            await distribution.try_new_certificates(folder)
        if heir := people.remove(folder, name, use):
            report(f"{folder.path} has a new key, and signs as {heir} from now on")
        outcome = await distribution.distribute(folder)
        try:
            if await retired.settle(folder.target):
                outcome = await distribution.distribute(folder)
        except HoldfastError as error:
            outcome.report()
            report(f"{error.place}: {error.problem}", style="yellow")
            report(
                f"the key of {name} is retired, but what it has signed is not known yet: when the "
                "cluster answers, run this command again"
            )
            return 1
    code = outcome.report()
    report(f"the key of {name} is retired", style="yellow" if code else "green")
    return exit_code(code, changed=operators.read(folder.path).operators != before.operators)


async def list_(*, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """List the operators' keys, active and retired.

    Parameters
    ----------
    json
        Print the result as JSON: unsigned_requests (whether they are accepted), and operators with
        name, key, user, state, added_at and retired_at of each.
    """
    listed = await _newest(which.find())
    console = Console()
    if json:
        entries = [
            {"name": one.name, "key": one.key, "user": one.user, "state": _state(one)}
            | {"added_at": one.added_at, "retired_at": one.retired_at}
            for one in listed.operators
        ]
        found = {"unsigned_requests": listed.unsigned, "operators": entries}
        print_json(found)
    else:
        _show(listed, console)
    return 0


async def _newest(where: Target) -> Operators:
    """Only the folder of `holdfast init` has the newest list by itself."""
    if not (where.secrets / SIGNER).exists():
        try:
            async with asyncio.timeout(ASK_WITHIN):
                async with connected(where) as bus:
                    return await verified.current_operators(bus, where.secrets)
        except TimeoutError, HoldfastError:
            note = "the cluster does not answer to this key, so the list may be outdated"
            warn(note)
    return verified.known_operators(where.secrets)


def _state(one: Operator) -> str:
    if not one.retired:
        return "active"
    return "retiring" if one.configurations is None else "retired"


def _show(listed: Operators, console: Console) -> None:
    table = Table("name", "state", "since", "key", "folder", box=None, padding=(0, 2, 0, 0))
    for one in sorted(listed.operators, key=lambda one: (one.retired, one.name)):
        at = one.retired_at if one.retired else one.added_at
        folder = "of init" if one.user == OPERATOR else one.user
        since = arguments.local_time(at) if at else ""
        table.add_row(Text(one.name), _state(one), since, Text(one.key[:12]), Text(folder))
    console.print(table)
    notes = [
        f"{name} is not fully retired: `holdfast operator remove {name}`"
        for name in dict.fromkeys(o.name for o in listed.operators if _state(o) == "retiring")
    ]
    for note in notes:
        console.print(Text(note, "yellow"))
