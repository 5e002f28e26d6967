"""Stands for recovery on a bare host: runs the actions of its standard input on the kind `vm`."""

import asyncio
import json
import os
import sys
from pathlib import Path

import uvloop

from holdfast.config.load import load
from holdfast.kinds.base import ActionFailed, ResourceState, RunAction
from holdfast.kinds.site import Site
from holdfast.kinds.vm.kind import make
from holdfast.kinds.volume.served import sockets


async def main(node, file, secrets):
    cluster = load(Path(file))
    volumes = sockets(cluster, node, Path("/run"))
    site = Site(
        node, "boot", None, None, None, None, volumes, cluster=lambda: cluster, secrets=secrets
    )
    kind = make(cluster.groups["erp"].resources["guest"], site)
    while line := await asyncio.to_thread(sys.stdin.readline):
        verb, fields = json.loads(line)
        fields = {"timeout": 60.0, "incident": "incident", "cause": "cause", **fields}
        action = RunAction(1, verb, "erp", "guest", 1, ResourceState(), **fields)
        try:
            match verb:
                case "sever":
                    result = await asyncio.to_thread(kind.sever)
                case "migrate":
                    result = await kind.migrate(action, lambda *sizes: tell("progress", sizes[:3]))
                case _:
                    result = getattr(await getattr(kind, verb)(action), "resumed_at", None)
        except ActionFailed as error:
            tell(type(error).__name__, str(error))
        else:
            tell("done", result)


def tell(*said):
    os.write(1, f"{json.dumps(said)}\n".encode())


if __name__ == "__main__":
    uvloop.run(main(sys.argv[1], sys.argv[2], Path(sys.argv[3])))
