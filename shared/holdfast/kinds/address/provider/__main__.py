"""`python -m holdfast.kinds.address.provider NAME OPTION... check|claim ADDRESS`."""

import asyncio
import os
import sys
from collections.abc import Callable
from ipaddress import ip_address

from holdfast.kinds.address import routing
from holdfast.kinds.address.provider import aws, hetzner
from holdfast.kinds.address.provider.base import Provider, Refused, Request

_PROVIDERS: dict[str, Callable[[Request], Provider]] = {
    routing.AWS_ROUTE: aws.RouteTables,
    routing.AWS_ELASTIC: aws.ElasticAddress,
    routing.HETZNER: hetzner.FloatingAddress,
}


async def main(arguments: list[str]) -> int:
    """Return the exit code. Raises Refused."""
    if len(arguments) < 3 or arguments[0] not in _PROVIDERS:
        raise Refused(f"usage: {__doc__}")
    *routed_by, verb, address = arguments
    for problem, cure in routing.problems(routed_by):
        raise Refused(f"{problem}: {cure}")
    node = os.environ.get("HOLDFAST_NODE", "")
    provider = _PROVIDERS[routed_by[0]](
        Request(ip_address(address), node, routing.options(routed_by))
    )
    if verb == "claim":
        await provider.claim()
        return 0
    holder, who = await provider.check()
    sys.stdout.write(f"{who}\n")
    return holder


if __name__ == "__main__":
    try:
        sys.exit(asyncio.run(main(sys.argv[1:])))
    except Refused as error:
        sys.exit(str(error))
    except (LookupError, TypeError, ValueError) as error:
        sys.exit(f"the provider's answer is not understood: {error!r}")
