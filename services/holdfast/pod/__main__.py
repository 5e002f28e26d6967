"""`python -m holdfast.pod host`, `… join SERVICE`, `… presence`."""

import argparse
import asyncio
import logging
import sys

from holdfast.pod import host, join, protocol


def main() -> int:
    """The exit code of what ran."""
    parser = argparse.ArgumentParser(prog="holdfast.pod", description=__doc__)
    modes = parser.add_subparsers(dest="mode", required=True)
    modes.add_parser("host", help="run recovery, and whatever joins")
    modes.add_parser("join", help="run a service there").add_argument(
        "service", choices=protocol.SERVICES
    )
    modes.add_parser("presence", help="tell recovery when all of the host's containers are stopped")
    given = parser.parse_args()
    logging.basicConfig(format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    match given.mode:
        case "host":
            return asyncio.run(host.run())
        case "join":
            return join.run(given.service)
        case _:
            return host.run_presence()


if __name__ == "__main__":
    sys.exit(main())
