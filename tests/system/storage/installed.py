"""Hosts set up as docs/manual-setup.md says: its folders, its user, its units under systemd."""

from tests.support.documents import DOCS
from tests.system.storage.cluster import BIN, KEPT, READY_WITHIN, Cluster

# At each boot, since a machine keeps nothing but KEPT. The project's environment stands in for pip.
_MOUNT = f"""set -e
mkdir -p /opt/holdfast; mount --bind {BIN.parent} /opt/holdfast
for each in holdfast holdfast-bus; do
    mkdir -p {KEPT}/$each /var/lib/$each; mount --bind {KEPT}/$each /var/lib/$each
done
"""
INSTALL = f"""set -e
id holdfast-bus || useradd --system holdfast-bus
install -d -m 0750 -g holdfast-bus /etc/holdfast/bus /etc/holdfast/secrets
install -d -m 0750 -o holdfast-bus /var/lib/holdfast-bus
cd /etc/holdfast
cp $folder/cluster.toml .; cp $folder/secrets/$HOSTNAME/* secrets/
/opt/holdfast/bin/holdfast bus-config --config cluster.toml --place $HOSTNAME --user holdfast-bus \\
    --secrets /etc/holdfast/secrets --store /var/lib/holdfast-bus --out /etc/holdfast/bus
cp -r {DOCS}/examples/systemd/holdfast* {DOCS}/examples/systemd/*.s*e.d /etc/systemd/system/
sed "s/=alpha/=$HOSTNAME/" {DOCS}/examples/systemd/place.env >place.env
systemctl enable --now --no-block holdfast-bus \\
    holdfast@{{failover_decider,monitor,recovery,storage_replication}}
"""


class InstalledCluster(Cluster):
    def start(self, *hosts):
        for one in hosts:
            one.run(f"folder={self._folder}; {_MOUNT}{INSTALL}", within=READY_WITHIN)

    def logs(self):
        return "\n".join(one.tail("<(journalctl --unit 'holdfast*')") for one in self._hosts)
