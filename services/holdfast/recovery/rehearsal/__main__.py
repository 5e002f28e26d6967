"""The programs of a rehearsal: `python -m holdfast.recovery.rehearsal VERB`.

They are processes of their own because mounts and views may hang. Their input is on standard
input, since a group's sections may hold secrets.
"""

import os
import sys

import msgspec

from holdfast.errors import HoldfastError
from holdfast.kinds.filesystem import namespace
from holdfast.kinds.filesystem.programs import PATH
from holdfast.kinds.filesystem.task import Problem
from holdfast.recovery.rehearsal.plan import Examination, Plan


def main(verb: str) -> None:
    """Each verb imports only what it needs."""
    if verb == "serve":
        import asyncio

        from holdfast.recovery.rehearsal import runner

        return asyncio.run(runner.serve())
    given = sys.stdin.buffer.readline()
    os.environ["PATH"] = f"{os.environ.get('PATH', PATH)}:{PATH}"
    if verb == "build":
        from holdfast.recovery.rehearsal import builder

        return builder.build(msgspec.json.decode(given, type=Plan))
    from holdfast.recovery.rehearsal import disks, traces

    try:
        namespace.enter()
        if verb == "remove":
            return disks.remove(msgspec.json.decode(given, type=Plan))
        examine = traces.use if verb == "use" else traces.logs
        found = examine(msgspec.json.decode(given, type=Examination))
        sys.stdout.buffer.write(msgspec.json.encode(found))
    except (Problem, HoldfastError, OSError) as error:
        sys.exit(str(error))
    return None


if __name__ == "__main__":
    main(sys.argv[1])
