"""`python -m holdfast.console.light_witness`: the program of a light witness.

`run` supervises it. `install` takes a bundle from standard input, and `unseal` one that an operator
has sent over the bus. Exit code 2 is a refusal, whose reason is on standard error.
"""

import argparse
import asyncio
import sys
from pathlib import Path

from holdfast.config.light_witness import IN_CONTAINER, PROGRAM
from holdfast.console.light_witness import supervisor
from holdfast.errors import HoldfastError

# Lazy, because the supervisor would keep all of this in memory.
lazy from holdfast.console.light_witness import installing


def main() -> int:
    """Do what the arguments say."""
    parser = argparse.ArgumentParser(prog=PROGRAM, description="A light witness.")
    parser.add_argument("action", choices=["run", "install", "unseal"])
    parser.add_argument("name", nargs="?", default="", help="the witness that the bundle is for")
    parser.add_argument("--folder", type=Path, default=Path(IN_CONTAINER))
    options = parser.parse_args()
    folder = options.folder.absolute()
    try:
        if options.action == "run":
            asyncio.run(supervisor.run(folder))
            return 0
        if options.action == "unseal":
            installing.unseal(folder, sys.stdin.buffer.read())
        else:
            installing.in_container(folder, sys.stdin.buffer, options.name)
    except HoldfastError as error:
        sys.stderr.write(f"{error.place}: {error.problem}; {error.cure}\n")
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
