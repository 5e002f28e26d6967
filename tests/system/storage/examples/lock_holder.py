"""A program on an NFS client: locks a file once, then writes each line that it is sent into it.

Linux fails the writes of a program whose lock was lost, and this one ends at the first error.
"""

import fcntl
import os
import socket
import sys

PORT = 7003


def main(path):
    with open(path, "ab", buffering=0) as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        server = socket.create_server(("", PORT))
        while True:
            with server.accept()[0] as link, link.makefile("rb") as lines:
                file.write(lines.readline())
                os.fsync(file.fileno())
                link.sendall(b"+")


if __name__ == "__main__":
    main(sys.argv[1])
