"""`holdfast config edit`: the configuration in use, in the operator's editor, and applied."""

import asyncio
import os
import shlex
import shutil
import tempfile
from pathlib import Path

from rich.console import Console

from holdfast.console.configuring.apply import USUAL, Asked, Steps, Yes, apply_new, need_terminal
from holdfast.console.configuring.history import known
from holdfast.console.configuring.reading import read_new
from holdfast.console.times import Patience
from holdfast.console.whereabouts import HERE, Which
from holdfast.console.why_asked import Why
from holdfast.errors import HoldfastError
from holdfast.structs import replace


async def edit(
    *,
    yes: Yes = False,
    reason: Why = "",
    timeout: Patience = 120.0,
    steps: Steps = USUAL,
    which: Which = HERE,
) -> int:
    """Change the configuration in use with $VISUAL or $EDITOR, then apply it, as `apply` does.

    Your changes are kept in a file if they are not applied.
    Exit codes as for `config apply`.

    Parameters
    ----------
    yes
        Do not ask.
    reason
        Why, for the record and for `config history`.
    timeout
        How long to wait for the plan, and for each step: seconds, or a duration such as 2m.
    """
    need_terminal(yes=yes)
    now = await known(which, 0)
    folder = Path(tempfile.mkdtemp(prefix="holdfast-"))  # nobody else may read what is in it
    file = folder / "cluster.toml"
    applied = False
    try:
        await asyncio.to_thread(file.write_bytes, now.text)
        await _edited(file)
        if await asyncio.to_thread(file.read_bytes) == now.text:
            Console(highlight=False).print("nothing was changed")
            applied = True
            return 0
        new = replace(read_new(file), in_file=False)
        code = await apply_new(which, new, Asked(yes, now.digest, reason, [], timeout, steps))
        applied = code == 0
        return code
    finally:
        if applied:
            await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)
        else:
            Console(highlight=False, soft_wrap=True).print(f"your changes are saved in {file}")


async def _edited(file: Path) -> None:
    """Raises HoldfastError when the editor does not end well."""
    editor = shlex.split(os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi")
    try:
        process = await asyncio.create_subprocess_exec(*editor, str(file))
        code = await process.wait()
    except OSError as error:
        problem = f"cannot be started: {error.strerror}"
        raise HoldfastError(problem, place=editor[0], cure="name one in $EDITOR") from error
    if code:
        raise HoldfastError(f"ended with {code}", place=editor[0], cure="nothing was applied")
