"""A host made of namespaces, for container engines: in a guest one start takes half a minute."""

import contextlib
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from tests.support import lab
from tests.support.uml import Guest
from tests.system.lab.cluster import KEPT
from tests.system.lab.machines import BOOTS_WITHIN, HERE, LAN, OUT, Machine

_INIT = f"""
for folder in /run /srv /var/lib; do mount -t tmpfs own $folder; done
mkdir {KEPT}; hostname "$0"; ip link set lo up
exec "$@"
"""


@contextlib.contextmanager
def without_a_kernel(host: Machine, folder: Path) -> Iterator[None]:
    """In place of `host.boot()`. Its processes, network, /run, /srv and /var/lib are its own."""
    apart = ["unshare", "--net", "--uts", "--pid", "--mount-proc", "--kill-child"]
    argv = [*apart, "sh", "-ec", _INIT, host.name, sys.executable, "-I", HERE / "agent.py"]
    console = folder / f"{host.name}.console"
    with console.open("wb") as file:
        process = subprocess.Popen(argv, stdout=file, stderr=file, start_new_session=True)
    guest = Guest(process, console)
    try:
        guest.seen("ready", within=BOOTS_WITHIN)
        pid = str(process.pid)
        outside, inside = ("ip", "-n", host.namespace), ("nsenter", "-n", "-t", pid, "ip")
        for net in (LAN, OUT):
            port, card = f"{host.name}{net}", f"eth{net}"
            lab.run(*outside, "link", "add", port, "type", "veth", "peer", card, "netns", pid)
            lab.run(*outside, "link", "set", port, "master", f"net{net}", "up")
            lab.run(*inside, "address", "add", f"{host.address(net)}/24", "dev", card)
            lab.run(*inside, "link", "set", card, "up")
        yield
    finally:
        guest.end()
