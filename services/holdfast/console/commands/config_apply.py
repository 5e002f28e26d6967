"""`holdfast config apply`, `edit`, `rollback`: bring a cluster file to every place."""

import asyncio
import os
import shlex
import shutil
import tempfile
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter

from holdfast.client import configurations
from holdfast.client.arguments import Reason, Timeout, Yes
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.terminal import report
from holdfast.console.apply.steps import (
    Asked,
    Steps,
    apply_new,
)
from holdfast.console.config.validation import New, read_new
from holdfast.console.config.verified import Verifier, fetch_revision, trusted
from holdfast.console.frame.endings import Unchanged, require_terminal
from holdfast.console.frame.results import framed
from holdfast.errors import HoldfastError
from holdfast.structs import replace

USUAL = Steps()


@framed
async def apply(
    file: Path | None = None,
    /,
    *,
    yes: Yes = False,
    if_: Annotated[str, Parameter(name="--if")] = "",
    reason: Reason = "",
    restart: list[str] = [],  # noqa: B006 (cyclopts takes a list; nobody changes it)
    timeout: Timeout = 120.0,
    steps: Steps = USUAL,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Make a cluster file the cluster's configuration, and carry out the steps that this needs.

    The command shows the plan and asks you to confirm. Changes to a group take effect at its next
    start. A place that is down gets the file when it returns. If the command is interrupted, run it
    again.

    The command exits with 0 if the plan is carried out or nothing needs to change, and 1 if the
    change is refused, declined or incomplete.

    Parameters
    ----------
    file
        The new cluster file. Leave it out to finish an interrupted apply.
    if_
        Apply the file only if the digest of the configuration in use begins with these characters.
        `config plan` and `config history` show the digest. Even a file that looks stale is then
        applied.
    reason
        Why you do this. It is kept in the event log, and `config history` shows it.
    restart
        Restart this group on its node, so that its changes take effect now. You can repeat this
        flag.
    timeout
        How long to wait for the plan and for each step, such as 90s or 2m.
    """
    if file is None:
        now = await fetch_revision(which, 0)
        new, if_ = _as_new(now), if_ or now.digest
    else:
        new = read_new(file)
    return await apply_new(which, new, Asked(yes, if_, reason, restart, timeout, steps))


@framed
async def rollback(
    number: int | None = None,
    /,
    *,
    yes: Yes = False,
    reason: Reason = "",
    timeout: Timeout = 120.0,
    steps: Steps = USUAL,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Apply an earlier configuration again, as a new one.

    The exit codes are those of `config apply`.

    Parameters
    ----------
    number
        A number from `config history`. The default is the latest configuration whose text differs.
    reason
        Why you do this. It is kept in the event log, and `config history` shows it.
    timeout
        How long to wait for the plan and for each step, such as 90s or 2m.
    """
    where = which.find()
    async with connected(where) as bus:
        verifier = Verifier(bus, where)
        now = await verifier.examine()
        if number is None and now.doubt:
            cure = "name the one to go back to; `holdfast config history` lists them"
            raise HoldfastError(now.doubt, place=now.name, cure=cure)
        wanted = number or now.previous
        if wanted is None:
            raise HoldfastError(
                "there is no earlier one with another text",
                place=now.name,
                cure="apply the file that you want: `holdfast config apply FILE`",
            )
        found = trusted(await verifier.examine(wanted))
    why = reason or f"back to configuration {found.number}"
    return await apply_new(which, _as_new(found), Asked(yes, now.digest, why, [], timeout, steps))


def _as_new(found: configurations.Revision) -> New:
    """A configuration of the cluster, to be applied."""
    return New(name=found.name, text=found.text, cluster=found.cluster())


@framed
async def edit(
    *,
    yes: Yes = False,
    reason: Reason = "",
    timeout: Timeout = 120.0,
    steps: Steps = USUAL,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Edit the configuration in use with $VISUAL or $EDITOR, and then apply it.

    If your changes are not applied, they are kept in a file. The exit codes are those of
    `config apply`.

    Parameters
    ----------
    reason
        Why you do this. It is kept in the event log, and `config history` shows it.
    timeout
        How long to wait for the plan and for each step, such as 90s or 2m.
    """
    require_terminal(unless=yes or steps.dry_run)
    now = await fetch_revision(which, 0)
    folder = Path(tempfile.mkdtemp(prefix="holdfast-"))  # nobody else may read what is in it
    file = folder / "cluster.toml"
    applied = False
    try:
        await asyncio.to_thread(file.write_bytes, now.text)
        await _edited(file)
        if await asyncio.to_thread(file.read_bytes) == now.text:
            applied = True
            raise Unchanged("nothing was changed")
        new = replace(read_new(file), in_file=False)
        code = await apply_new(which, new, Asked(yes, now.digest, reason, [], timeout, steps))
        applied = code == 0
        return code
    finally:
        if applied:
            await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)
        else:
            report(f"your changes are saved in {file}")


async def _edited(file: Path) -> None:
    """Raises HoldfastError when the editor does not end well."""
    editor = shlex.split(os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi")
    try:
        process = await asyncio.create_subprocess_exec(*editor, str(file))
    except OSError as error:
        problem = f"cannot be started: {error.strerror}"
        raise HoldfastError(problem, place=editor[0], cure="name one in $EDITOR") from error
    try:
        code = await process.wait()
    finally:
        if process.returncode is None:
            process.terminate()
    if code:
        raise HoldfastError(f"ended with {code}", place=editor[0], cure="nothing was applied")
