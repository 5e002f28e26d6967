"""A workload: `writer.py FILE HOST PORT`. Appends numbers, and tells each once it is on disk."""

import os
import socket
import sys
import time

PAUSE = 0.01
"""Seconds between two writes: its machine has one processor, for Holdfast too."""


def main(path: str, host: str, port: str) -> None:
    """Go on after the last whole line; without end."""
    name = os.uname().nodename
    with open(path, "a+b") as file, socket.create_connection((host, int(port))) as told:
        file.seek(0)
        lines = file.read().splitlines(keepends=True)
        whole = [int(line) for line in lines if line.endswith(b"\n")]
        assert whole == list(range(1, len(whole) + 1)), "a number is missing"
        file.truncate(sum(map(len, lines[: len(whole)])))
        told.sendall(f"{name} began {len(whole)}\n".encode())
        number = len(whole)
        while True:
            number += 1
            file.write(b"%d\n" % number)
            file.flush()
            os.fsync(file.fileno())
            told.sendall(f"{name} wrote {number}\n".encode())
            time.sleep(PAUSE)


if __name__ == "__main__":
    main(*sys.argv[1:])
