"""A stand-alone Samba server with one share, which syncs each write before it answers."""

import contextlib
import io
import re
import tarfile
import tempfile
from pathlib import Path

from tests.system.apps.applications.base import (
    ADDRESS,
    PASSWORD,
    Application,
    NoAnswer,
    output,
    payload,
)

SHARE = "/srv/samba/office"


class Samba(Application):
    title = "Samba"
    packages = ("samba",)
    units = ("nmbd", "smbd")
    user = "clerk"
    folders = (SHARE, "/var/lib/samba")
    configure = f"""
adduser --system --group clerk
install -d /srv/samba
install -d -m 770 -o clerk -g clerk {SHARE}
sed -i '/^\\[global\\]/a netbios name = files' /etc/samba/smb.conf
cat >>/etc/samba/smb.conf <<END
[office]
path = {SHARE}
read only = no
valid users = clerk
sync always = yes
END
! systemctl is-active winbind || systemctl disable --now winbind
systemctl restart smbd nmbd
"""
    populate = f"printf '%s\\n' {PASSWORD} {PASSWORD} | smbpasswd -s -a clerk"
    standby = "systemctl stop smbd nmbd"
    command = f"holdfast protect smbd --with nmbd --move-data --address {ADDRESS}"
    promise = "a file that is written and closed, with `sync always = yes`"

    @contextlib.contextmanager
    def surroundings(self, site):
        with tempfile.TemporaryDirectory() as folder:
            self._source = Path(folder, "letter")
            yield

    def write(self, address, number):
        self._source.write_text(payload(number))
        answer = self.ask(_client(address), f"put {self._source} {number}")
        if not re.fullmatch(rf"putting file \S+ as \\{number} \(.*\)", answer):
            raise NoAnswer(answer)

    def read(self, address, owner, promised):
        archive = io.BytesIO(output([*_client(address), "-Tc", "-"]))
        with tarfile.open(fileobj=archive) as tar:
            return {int(Path(one.name).name): tar.extractfile(one).read().decode() for one in tar}


def _client(address: str) -> list[str]:
    return ["smbclient", f"//{address}/office", "-s", "/dev/null", "-U", f"clerk%{PASSWORD}"]
