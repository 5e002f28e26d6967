"""The start of a `folders` resource, interrupted before its Nth operation on the disks.

Arguments: N, and `kill` or `error`. It exits with UNTOUCHED if the start has fewer operations.
"""

import errno
import os
import signal
import sys

from holdfast.kinds.folders.__main__ import main

UNTOUCHED = 99


def run(left: int, how: str) -> int:
    def count(event, arguments):
        nonlocal left
        # In a container, the modules are out of sight once the host's files are entered.
        assert event != "import", arguments
        syncs = event == "open" and arguments[2] & os.O_DIRECTORY
        changes = event in ("os.rename", "os.remove", "os.utime", "subprocess.Popen")
        if (syncs or changes) and not str(arguments[0]).startswith("/run"):
            left -= 1
            if left == 0 and how == "kill":
                os.kill(os.getpid(), signal.SIGKILL)
            if left == 0:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    sys.addaudithook(count)
    code = main("start")
    return UNTOUCHED if left > 0 and code == 0 else code


if __name__ == "__main__":
    sys.exit(run(int(sys.argv[1]), sys.argv[2]))
