"""Usage: FOLDER SECONDS. Four processes write and sync a file each, while a timer signals them.

Under Linux 6.6 to 6.13 such a signal can break the connection of an nbd device.
"""

import os
import signal
import sys
import time
from concurrent.futures import ProcessPoolExecutor

WRITERS, SIGNAL_EVERY = 4, 0.05


def write(path, seconds):
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, SIGNAL_EVERY, SIGNAL_EVERY)
    data, until = os.urandom(4 << 20), time.monotonic() + seconds
    with open(path, "wb", buffering=0) as file:
        while time.monotonic() < until:
            os.pwrite(file.fileno(), data, 0)
            os.fsync(file.fileno())
    signal.setitimer(signal.ITIMER_REAL, 0)
    os.unlink(path)


if __name__ == "__main__":
    paths = [f"{sys.argv[1]}/signalled-{number}" for number in range(WRITERS)]
    with ProcessPoolExecutor(WRITERS) as writers:
        list(writers.map(write, paths, [float(sys.argv[2])] * WRITERS))
