"""`python -m holdfast.pod host`, and the other programs of a host's containers."""

import argparse
import asyncio
import logging
import os
import sys

from holdfast.pod import console, host, join, protocol, workloads


def main() -> int:
    """The exit code of what ran."""
    parser = argparse.ArgumentParser(prog="holdfast.pod", description=__doc__)
    modes = parser.add_subparsers(dest="mode", required=True)
    modes.add_parser("host", help="run recovery, and whatever joins")
    modes.add_parser("join", help="run a service there").add_argument(
        "service", choices=protocol.SERVICES
    )
    modes.add_parser("presence", help="tell recovery when all of the host's containers are stopped")
    modes.add_parser("workloads", help="hold the processes that outlive the other containers")
    modes.add_parser("outlive", help="run a module there").add_argument("module", nargs="+")
    modes.add_parser("console", help="run `holdfast` among the host's files")
    if sys.argv[1:2] == ["console"]:  # its arguments are not for this parser
        console.run(sys.argv[2:])
    given = parser.parse_args()
    logging.basicConfig(format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    match given.mode:
        case "host":
            return asyncio.run(host.run())
        case "join":
            return join.run(given.service, protocol.socket_path(os.environ))
        case "workloads":
            return workloads.run()
        case "outlive":
            return join.run(" ".join(given.module), protocol.WORKLOADS)
        case _:
            return host.run_presence()


if __name__ == "__main__":
    sys.exit(main())
