"""What storage_replication does with a shared disk, by hand.

`take.py DEVICE activate|probe|look NODE EPOCH`. Exit code 1: refused; it says why.
"""

import sys

from holdfast.storage_replication.core.epochs import Mark
from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.storage_replication.shell.drivers.san.device import Disk
from holdfast.storage_replication.shell.drivers.san.driver import SanDriver
from holdfast.storage_replication.shell.drivers.san.reservations import Keys

WITHIN = 10.0


def main(device: str, action: str, node: str, epoch: str) -> int:
    """Once."""
    driver = SanDriver(device, Disk(device, WITHIN), Keys("shop", ("alpha", "beta")), node)
    mark = Mark(epoch=int(epoch), node=node)
    try:
        if action == "activate":
            driver.activate(mark, marked=False)
        elif action == "probe":
            driver.probe(mark)
        print(driver.inspect())  # noqa: T201
    except (VolumeProblem, OSError) as error:
        print(error)  # noqa: T201
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
