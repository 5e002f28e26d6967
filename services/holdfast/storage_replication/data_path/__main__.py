"""`python -m holdfast.storage_replication.data_path --volume NAME --file PATH --unix PATH`."""

import asyncio
import logging
import sys

import uvloop

from holdfast.errors import HoldfastError
from holdfast.local import block_device
from holdfast.local.arguments import OneLine, log_level
from holdfast.local.child_log import Bounded
from holdfast.local.memory_lock import lock_used_pages
from holdfast.storage_replication.data_path import member, standalone
from holdfast.storage_replication.data_path.arguments import parse


def main() -> int:
    """Run the data path until it is told to stop, and return the exit code."""
    lock_used_pages()  # the kernel needs this process to free the memory of written pages
    settings = parse()
    handler = Bounded(sys.stderr)
    name = f"data_path@{settings.volume}"
    handler.setFormatter(OneLine(f"%(asctime)s %(levelname)s {name} %(name)s: %(message)s"))
    logging.basicConfig(level=log_level(), handlers=[handler])
    if not block_device.mark_io_flusher():  # before any thread starts
        logging.getLogger("holdfast.volume").info(
            "without CAP_SYS_RESOURCE, a volume that is mounted on this host can hang when memory "
            "runs short: run storage_replication as root"
        )
    try:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            if settings.member is not None:
                return runner.run(member.serve(settings))
            return runner.run(standalone.serve(settings))
    except HoldfastError as error:
        # One line, since the service reports the last one.
        sys.stderr.write(f"data_path: {error.place}: {error.problem}; cure: {error.cure}\n")
        return 2


if __name__ == "__main__":
    sys.exit(main())
