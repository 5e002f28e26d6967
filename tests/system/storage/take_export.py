"""What storage_replication does with an export on a host that can be fenced, by hand.

`take_export.py VOLUME_AS_JSON activate|probe|release NODE EPOCH`. Exit code 1: refused.
"""

import sys

import msgspec

from holdfast.config.volumes import NasVolume
from holdfast.storage_replication.core.epochs import Mark
from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.storage_replication.shell.drivers.nas import NasDriver

volume, action, node, epoch = sys.argv[1:]
driver = NasDriver("orders", msgspec.json.decode(volume, type=NasVolume), fenced=True)
mark = Mark(epoch=int(epoch), node=node)
try:
    if action == "activate":
        driver.activate(mark, marked=False)
    elif action == "probe":
        driver.probe(mark)
    else:
        driver.release()
except (VolumeProblem, OSError) as error:
    sys.exit(str(error))
