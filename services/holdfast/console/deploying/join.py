"""`holdfast join`: make this machine a place of a cluster."""

import sys
from pathlib import Path

from rich.console import Console

from holdfast.console.deploying import installer
from holdfast.console.deploying.bundle import read
from holdfast.errors import HoldfastError


def join(bundle: Path, /) -> int:
    """Install a place's bundle on this machine and start its services, also at every boot.

    It needs root, and restarts no running service. Under systemd the services run from the Python
    environment of this command.

    Parameters
    ----------
    bundle
        PLACE.tar.gz from the folder of `holdfast init`.
    """
    files = read(bundle)
    try:
        with installer.session():
            found = installer.look(files)
            services = installer.check(files, sys.prefix)
            other_file = found["text"] not in ("", files[installer.CLUSTER])
            if other_file or set(services) & set(found["running"]):
                raise installer.Failed(
                    "this place is installed already, with another cluster file or version",
                    "`holdfast deploy` and `holdfast upgrade` change a cluster safely",
                )
            installer.start(files, sys.prefix, services)
    except installer.Failed as error:
        problem, cure = error.args
        raise HoldfastError(problem, place=str(bundle), cure=cure) from error
    Console().print("This place runs. Delete the bundle here: it holds keys.")
    return 0
