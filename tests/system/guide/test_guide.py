"""The guide from the installation to a disaster: each command prints what its page shows."""

import asyncio
import contextlib
import os
import re
import shutil
import ssl
import subprocess
import sys
from importlib import metadata

import pytest
from aiosmtpd.controller import Controller

from tests.hosts import images, power
from tests.hosts.network import OBSERVER
from tests.support import lab
from tests.support.debian import SUITE
from tests.support.documents import DOCS, ON_HOSTS, ROOT, blocks, examples, mismatch
from tests.support.mail import MailServer
from tests.system.apps import software
from tests.system.apps.applications.redis import Redis
from tests.system.apps.site import OWN_VALUES, opened
from tests.system.apps.test_hosts import NO_PYTHON
from tests.system.guests import live_guest
from tests.system.web.browser import SCREENSHOTS, chromium

pytestmark = [
    pytest.mark.apps,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(SUITE != "bookworm", reason="the manual's hosts have Debian 12"),
]

GROUP, UNIT = "postgresql-15-main", "postgresql@15-main"
SETTINGS = "/etc/postgresql/15/main/conf.d"
VALUES = OWN_VALUES | {"smtp.example.org": OBSERVER}
ASKS = re.compile(
    "apt-get|holdfast ((un)?protect|config (apply|rollback)|volume restore|replace|rescue|rebuild)"
)
EXIT_CODES = {
    ("fencing", "holdfast status"): [1],
    ("protect", "holdfast protect redis-server --address 10.0.0.12/24"): [1],
    ("rehearse", f"holdfast rehearse {GROUP}"): [1, 0],
    ("disaster", "holdfast status"): [2, 0],
}
"""For each time that a page has the command. All other commands exit with 0."""


class Reader:
    """Types the guide's commands, and does what the text between them describes."""

    def __init__(self, site, deb, next_deb, certificate, mails):
        self.mails = mails
        self.site, self.deb, self.next_deb, self.certificate = site, deb, next_deb, certificate
        self.alpha, self.beta, self.witness = site.places

    def walk(self):
        """A wrong exit code ends the walk. Outdated output is collected, to be shown at once."""
        pending, outdated = dict(BEFORE), []
        codes = {key: iter(values) for key, values in EXIT_CODES.items()}
        for page in ON_HOSTS:
            for machine, command, shown in examples(page):
                for name, start in [*pending]:
                    if name == page.stem and command.startswith(start):
                        for step in pending.pop((name, start)):
                            step(self)
                code, said = self.type(machine, command)
                sys.stdout.write(f"{machine}# {command}\n{said}")
                assert code == next(codes.get((page.stem, command), iter([0]))), (command, said)
                if part := mismatch(shown, said):
                    outdated.append(f"{page.name}: `{command}` does not print: {part}")
        assert not pending
        assert not outdated, "\n".join(outdated)

    def type(self, machine, command):
        for example, own in VALUES.items():
            command = command.replace(example, own)
        if ASKS.match(command):
            command += " --yes"
        settings = "export DEBIAN_FRONTEND=noninteractive"
        return self.site[machine].does(f"{settings}; {command}", within=1200)

    def prepare(self, place):
        """What docs/install.md asks of a machine."""
        place.run(NO_PYTHON)
        authorities = place.files / "usr/local/share/ca-certificates"
        authorities.mkdir(parents=True)
        shutil.copy(self.certificate, authorities)
        shutil.copy(power.AGENT, place.files / "usr/sbin")
        shutil.copy(self.site.folder / "ssh/user", place.files / "root/.ssh/id_ed25519")
        shutil.copy(self.site.folder / "ssh/known", place.files / "root/.ssh/known_hosts")
        if place is not self.witness:
            place.install("--no-install-recommends", "postgresql")
            place.run(f"echo \"listen_addresses = '*'\" >{SETTINGS}/shop.conf")
            place.run(f"systemctl stop {UNIT}")

    def begin(self):
        self.site.on_each(self.prepare, self.site.places)
        self.alpha.run(f"systemctl start {UNIT}")
        shutil.copy(self.deb, self.alpha.files / "root")

    def still_lack_python(self):
        """Only alpha has the package and its dependencies."""
        self.site.on_each(lambda place: place.run(NO_PYTHON), [self.beta, self.witness])

    def sees(self, pattern, command="status"):
        self.site.until(
            f"`{command}` shows {pattern}",
            lambda: re.search(pattern, self.beta.does(f"holdfast {command}")[1]),
            within=120,
        )

    def healthy(self):
        self.site.until("healthy", lambda: self.beta.does("holdfast status")[0] == 0, within=120)

    def lose(self, *places, board_works=False):
        self.healthy()
        for one in places:
            one.run("sync -f /")  # a real installation is older than a minute, and on its disk
            one.board_works = board_works
        self.site.on_each(lambda one: one.cut_power(), places)

    def lose_power(self):
        self.lose(self.alpha, board_works=True)
        self.sees(f"{GROUP}.*beta.*active.*active")

    def lose_power_and_board(self):
        self.lose(self.alpha)
        self.sees("holdfast fence confirm alpha")

    def switch_on(self):
        self.alpha.board_works = True
        # A fence that is still pending would switch the booting host off again.
        self.sees(f"{GROUP}.*beta.*active.*active")
        self.alpha.boot()
        self.healthy()

    def read_mail(self):
        (subjects,) = blocks(DOCS / "notifications.md", "text")
        self.site.until(
            f"these mails have come:\n{subjects}",
            lambda: all(
                any(not mismatch(line, mail.subject) for mail in self.mails)
                for line in subjects.splitlines()
            ),
            within=60,
        )
        assert not [mail.subject for mail in self.mails if "has failed on" in mail.subject]

    def await_message(self):
        self.sees("waits for a person", "notify list")

    def move_back(self):
        self.beta.run(f"holdfast switchover {GROUP} --to alpha")

    def install_services(self):
        self.site.on_each(lambda host: host.install("nginx", *Redis.packages), self.site.hosts)
        self.site.on_each(lambda host: host.run(Redis.configure), self.site.hosts)
        self.beta.run("systemctl stop nginx redis-server")

    def start_guest(self):
        live_guest.prepare(self.site)
        image = "/var/lib/libvirt/images/erp.qcow2"
        disk = live_guest.FILE_DISK.format(format="qcow2", path=image, target="vda")
        live_guest.define(self.alpha, disk)
        self.alpha.run(f"qemu-img create -f qcow2 {image} 64M; virsh start erp")

    def take_picture(self):
        """docs/web.png, if a folder for pictures is named."""

        async def take():
            async with chromium(self.site.folder / "browser") as browser:
                await browser.open("http://127.0.0.1:8470")
                await browser.shows("#volumes", "in sync")
                await browser.shows("body", "planned")
                await browser.picture("web", height=1000)

        if SCREENSHOTS in os.environ:
            # The tunnel ends with its host.
            tunnel = "ssh -fN -oServerAliveInterval=5 -L 8470:127.0.0.1:8470"
            self.site.desk.run(f"{tunnel} root@{self.beta.address()}")
            asyncio.run(take())

    def keep_only_database(self):
        self.alpha.run("virsh destroy erp; holdfast unprotect nginx --yes")

    def copy_backup(self):
        shutil.copy(self.alpha.files / "root/shop.tar.gz", self.beta.files / "root")

    def lose_majority(self):
        self.lose(self.alpha, self.witness)
        self.sees("holdfast rescue")

    def fetch_next_version(self):
        (self.alpha.files / "root" / self.deb.name).unlink()
        shutil.copy(self.next_deb, self.alpha.files / "root")

    def blank_machines(self):
        def exchange(place):
            place.new_disk(images.minimal())
            place.board_works = True
            place.boot()
            self.prepare(place)

        self.site.on_each(exchange, [one for one in self.site.places if not one.powered])


BEFORE = {
    ("install", "apt-get"): [Reader.begin],
    ("install", "holdfast why"): [Reader.still_lack_python, Reader.lose_power],
    ("install", "holdfast switchover"): [Reader.read_mail, Reader.switch_on],
    ("fencing", "holdfast status"): [Reader.lose_power_and_board],
    ("notifications", "holdfast notify list"): [
        Reader.switch_on,
        Reader.move_back,
        Reader.lose_power_and_board,
        Reader.await_message,
    ],
    ("protect", "holdfast protect"): [Reader.switch_on, Reader.move_back, Reader.install_services],
    ("protect-guest", "holdfast protect"): [Reader.start_guest],
    ("protect-guest", "holdfast unprotect"): [Reader.take_picture],
    ("storage", "holdfast volume status"): [Reader.keep_only_database],
    ("upgrading", "apt-get"): [Reader.fetch_next_version],
    ("disaster", "holdfast restore"): [Reader.copy_backup, Reader.lose_power],
    ("disaster", "holdfast replace"): [Reader.blank_machines],
    ("disaster", "holdfast status"): [Reader.move_back, Reader.lose_majority],
    ("disaster", "holdfast rebuild"): [Reader.blank_machines],
}
"""What happens before the first command of a page that begins with these words."""


def test_each_command_prints_what_the_guide_shows(tmp_path, tmp_path_factory):
    deb = software.deb(tmp_path_factory.mktemp("deb"))
    next_deb = next_version(tmp_path_factory.mktemp("next"))
    certificate = tmp_path / "mail.crt"
    with opened(tmp_path, archives=False) as site, mailbox(certificate) as mails:
        Reader(site, deb, next_deb, certificate, mails).walk()


def next_version(folder):
    """The package of the last commit, with a higher version number."""
    subprocess.run(["git", "clone", "--quiet", ROOT, folder], check=True, timeout=300)
    project = folder / "pyproject.toml"
    version = metadata.version("holdfast")
    series, _, patch = version.rpartition(".")
    project.write_text(project.read_text().replace(version, f"{series}.{int(patch) + 1}", 1))
    argv = [sys.executable, "packaging/builder.py", "--out", "dist", "deb"]
    subprocess.run(argv, cwd=folder, check=True, timeout=1200)
    return next(folder.glob("dist/*.deb"))


@contextlib.contextmanager
def mailbox(certificate):
    """The mails that reach a server with STARTTLS, whose certificate is written to that file."""
    key = certificate.with_suffix(".key")
    request = (
        f"req -x509 -newkey ed25519 -nodes -subj /CN=mail -addext subjectAltName=IP:{OBSERVER}"
    )
    lab.run("openssl", *request.split(), "-keyout", str(key), "-out", str(certificate))
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(certificate, key)
    server = MailServer()
    thread = Controller(server, OBSERVER, 25, server_hostname="mail.test", tls_context=context)
    thread.start()
    try:
        yield server.mails
    finally:
        thread.stop()
