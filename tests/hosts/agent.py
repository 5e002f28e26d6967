"""Process 1 of a machine: runs what the scenario says, and answers with exit code and words.

One line of JSON each way, on port 7000 of every network.
"""

import json
import os
import socketserver
import subprocess

PORT = 7000
READY = "agent: ready"


class Commands(socketserver.StreamRequestHandler):
    """A connection: one command after the other."""

    def handle(self) -> None:
        """Until the scenario closes it."""
        for line in self.rfile:
            given = json.loads(line)
            ended = subprocess.run(
                ["/bin/bash", "-c", given["command"]],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                timeout=given["within"],
                check=False,
            )
            said = ended.stdout.decode(errors="replace")
            self.wfile.write(json.dumps([ended.returncode, said]).encode() + b"\n")


class Agent(socketserver.ThreadingTCPServer):
    """For as long as the machine runs."""

    allow_reuse_address = daemon_threads = True


def main() -> None:
    """Process 1 has nothing to do but to bury orphans; its child waits for its own."""
    if os.fork():
        while True:
            os.wait()
    with Agent(("", PORT), Commands) as agent:
        print(READY, flush=True)  # noqa: T201
        agent.serve_forever()


if __name__ == "__main__":
    main()
