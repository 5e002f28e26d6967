"""For each example: what its page tells the operator to do, and how a client uses the service."""

import socket

from tests.lab.examples import lock_holder
from tests.lab.machines import LAN, OUT
from tests.support.documents import DOCS

EXAMPLES = DOCS / "examples"
NETWORK = f"10.9.{LAN}"
ADDRESS = f"{NETWORK}.10"
PATIENCE = 180


class Software:
    """Clients raise OSError or SubprocessError for a request that was not acknowledged."""

    file: str
    tools: tuple[str, ...]
    on_hosts = "true"
    on_volume = "true"
    """Run on the owner, once the volume is mounted."""
    added_later = None
    """The table at the end of the file that is left out until then."""
    needs_machine = False
    """Whether its client needs a kernel of its own."""

    def connect(self, machine):
        """Before the first request."""

    def request(self, number):
        raise NotImplementedError

    def stored(self, owner):
        """The numbers that the service has; None if it keeps none."""


class Nfs(Software):
    file, tools = "nfs-server.toml", ("rpc.nfsd", "nfsdcld", "mount.nfs")
    on_hosts = f"""
        cd {EXAMPLES}/nfs-server
        systemctl disable --now nfs-server nfsdcld
        install -D -m 0644 -t /etc/nfs.conf.d holdfast.conf
        install -D -m 0644 -t /etc/systemd/system/nfs-server.service.d scope.conf
        ln -sf --backup /srv/nfs/exports /etc/exports
        systemctl daemon-reload
    """
    on_volume = f"""
        install -d -m 1777 /srv/nfs/share
        echo '/srv/nfs/share {NETWORK}.0/24(rw,sync,no_subtree_check,fsid=0)' >/srv/nfs/exports
        sync; exportfs -r
    """
    needs_machine = True
    NUMBERS = "/srv/nfs/share/numbers"

    def connect(self, machine):
        self._machine = machine
        machine.run(f"modprobe nfsv4 && mount -t nfs4 {ADDRESS}:/ /mnt", within=PATIENCE)
        machine.run(f"setsid -f python3 -I {lock_holder.__file__} /mnt/numbers &>/dev/console")

    def request(self, number):
        holder = (self._machine.address(OUT), lock_holder.PORT)
        with socket.create_connection(holder, PATIENCE) as link:
            link.sendall(b"%d\n" % number)
            if not link.recv(1):
                raise OSError("the write failed")

    def stored(self, owner):
        return owner.run(f"cat {self.NUMBERS}").split()
