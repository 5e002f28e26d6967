"""Debian's HAProxy runs on both hosts, and only its address moves, as docs/follow.md says."""

import contextlib
import http.client
import itertools
import json
import sys
import threading
import time

import pytest

from tests.hosts.network import LAN
from tests.system.apps import manual
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(2)]
ADDRESS = f"10.9.{LAN}.10"
OWN_VALUES = {"10.0.0.": f"10.9.{LAN}."}
CONFIGURE = """
cat >>/etc/haproxy/haproxy.cfg <<END
frontend web
    bind :80
    http-request return status 200 content-type text/plain string $(hostname)
END
systemctl restart haproxy
"""
RUN = "systemctl show -P InvocationID haproxy"
KILL = "systemctl kill --signal=KILL haproxy"
TRACES = "ls -d /etc/systemd/system/haproxy.service.d /run/holdfast/units/haproxy* 2>&- || true"


def show(text):
    sys.stdout.write(f"{text}\n")


def answering(address=ADDRESS):
    """The host that answers at an address; None if none does."""
    with (
        contextlib.suppress(OSError, http.client.HTTPException),
        contextlib.closing(http.client.HTTPConnection(address, timeout=0.2)) as link,
    ):
        link.request("GET", "/")
        return link.getresponse().read().decode()
    return None


class Proxy:
    def __init__(self, site):
        self.site = site

    def status(self):
        code, said = self.site.alpha.does("holdfast status --json")
        return code, json.loads(said)

    def healthy(self):
        self.site.until("healthy", lambda: self.status()[0] == 0, within=120)

    def fails_with(self, *words):
        def said():
            code, text = self.site.alpha.does("COLUMNS=900 holdfast status")
            return code == 1 and all(word in text for word in words) and text

        show(self.site.until(f"status fails with {words}", said, within=60))

    def epoch(self):
        return self.status()[1]["groups"][0]["epoch"]

    def served_by(self, host, within=30):
        self.site.until(f"{host.name} answers", lambda: answering() == host.name, within=within)

    @contextlib.contextmanager
    def moves_to(self, host, what, within):
        """After the block, the host answers, and clients were without an answer only briefly."""
        answers, ended = [], threading.Event()

        def ask():
            while not ended.wait(0.01):
                if name := answering():
                    answers.append((time.monotonic(), name))

        client = threading.Thread(target=ask)
        client.start()
        try:
            self.site.until("an answer", lambda: answers)
            yield
            self.site.until(f"{host.name} answers", lambda: answers[-1][1] == host.name, within=60)
        finally:
            ended.set()
            client.join()
        gap = max(later[0] - one[0] for one, later in itertools.pairwise(answers))
        show(f"{what}: no answer for {gap:.2f} s")
        assert gap < within


def set_up(site):
    """The command is refused while something is missing, and changes nothing in the service."""
    alpha, beta = site.hosts
    protect = manual.command("follow.md", "holdfast protect haproxy", OWN_VALUES) + " --yes"

    def refused(command, *words):
        code, said = alpha.does(f"COLUMNS=900 {command}", within=180)
        assert code, said
        assert all(word in said for word in words), said
        assert not Proxy(site).status()[1]["groups"]

    alpha.run(CONFIGURE)
    refused(protect, "beta: nothing answers on port 80")
    beta.run(f"{CONFIGURE}systemctl stop haproxy")
    refused(protect, "`systemctl enable --now haproxy.service` there")
    beta.run("systemctl enable --now haproxy.service")
    refused("holdfast protect haproxy --follow --yes", "add --address")
    refused(protect.replace("--follow", ""), "runs there too", "give --follow")

    site.on_each(lambda host: host.install("keepalived"), site.hosts)
    file = manual.block("migrating.md", "vrrp_instance").replace("10.0.0.", f"10.9.{LAN}.")
    for host in site.hosts:
        interface = host.run(f"ip -o address show to {host.address()} | cut -d' ' -f2").strip()
        settings = file.replace("eth0", interface)
        host.run(f"cat >/etc/keepalived/keepalived.conf <<'END'\n{settings}\nEND")
        host.run("systemctl restart keepalived")
    site.until("keepalived has the address", answering)
    refused(protect, "stop keepalived on every node")
    for host in site.hosts:
        host.run(manual.command("migrating.md", "systemctl disable --now keepalived"))

    runs = [host.run(RUN) for host in site.hosts]
    show(alpha.run(f"{protect} --verbose", within=180))
    assert answering() == "alpha"
    assert "already" in alpha.run(protect, within=180)
    assert [host.run(RUN) for host in site.hosts] == runs
    code, said = alpha.does("holdfast protect haproxy --yes --group other", within=180)
    assert (code, "the group haproxy follows it" in said) == (2, True), said


def test_the_address_follows_haproxy(tmp_path):
    with opened(tmp_path) as site:
        site.on_each(lambda host: host.install("haproxy"), site.hosts)
        site.deploy()
        set_up(site)
        reload_and_kill(site)
        fail_and_recover(site)
        lose_the_owner(site)
        undo_and_repeat(site)
        sync_and_hang(site)


def reload_and_kill(site):
    alpha, proxy = site.alpha, Proxy(site)
    proxy.healthy()

    epoch = proxy.epoch()
    alpha.run("for n in 1 2 3; do systemctl reload haproxy; done; systemctl restart haproxy")
    alpha.run("systemctl daemon-reexec; systemctl restart holdfast@recovery")
    proxy.healthy()
    assert (proxy.epoch(), answering()) == (epoch, "alpha")

    for _ in range(3):  # more moves than `max_moves` allows; systemd restarts what is killed
        for owner, standby in (site.hosts, site.hosts[::-1]):
            with proxy.moves_to(standby, "killed", within=5):
                owner.run(KILL)
            proxy.healthy()


def fail_and_recover(site):
    (alpha, beta), proxy = site.hosts, Proxy(site)
    beta.run("systemctl stop haproxy")
    proxy.fails_with("could not survive the loss of alpha", "haproxy.service does not run")
    assert "haproxy.service does not run" in site.holdfast("switchover haproxy", code=1)
    assert "haproxy.service does not run" in site.holdfast("whatif node alpha lost", code=None)

    epoch = proxy.epoch()
    alpha.run("systemctl stop haproxy")
    proxy.fails_with("no instance can take over", "holdfast try haproxy")
    assert site.holdfast("try haproxy", code=1).count("does not run") == 2
    alpha.run("systemctl start haproxy")
    assert answering() == "alpha"
    alpha.run("systemctl stop haproxy")
    assert proxy.epoch() == epoch
    beta.run("systemctl start haproxy")
    proxy.served_by(beta)
    assert alpha.does("systemctl is-active haproxy")[0], "Holdfast has started it"
    alpha.run("systemctl start haproxy")
    proxy.healthy()
    assert answering() == "beta"

    site.holdfast("switchover haproxy")


def lose_the_owner(site):
    (alpha, beta), proxy = site.hosts, Proxy(site)
    with proxy.moves_to(beta, "power cut", within=15):
        alpha.cut_power()
    alpha.boot()
    site.until("alpha's own instance", lambda: answering(alpha.address()) == "alpha", within=60)
    site.until("healthy", lambda: alpha.does("holdfast status")[0] == 0, within=120)
    site.holdfast("audit verify")
    assert not site.switched_off


def undo_and_repeat(site):
    alpha, proxy = site.alpha, Proxy(site)
    runs = [host.run(RUN) for host in site.hosts]
    unprotect = manual.command("follow.md", "holdfast unprotect haproxy") + " --yes"
    show(alpha.run(unprotect, within=180))
    assert "no longer protected" in alpha.run(unprotect)
    assert answering() is None
    assert [host.run(RUN) for host in site.hosts] == runs
    assert [host.run(TRACES) for host in site.hosts] == ["", ""]
    alpha.run(manual.command("follow.md", "holdfast protect haproxy", OWN_VALUES) + " --yes")
    proxy.served_by(alpha)
    proxy.healthy()


def sync_and_hang(site):
    (alpha, beta), proxy = site.hosts, Proxy(site)
    site.holdfast("try haproxy")  # the first comparison accepts that each file has its host's name
    alpha.run("echo '# changed' >>/etc/haproxy/haproxy.cfg")
    site.holdfast("group sync haproxy /etc/haproxy/haproxy.cfg --yes")
    beta.run("grep '# changed' /etc/haproxy/haproxy.cfg")
    assert answering(beta.address()) == "alpha"
    beta.run("sed -i 's/string alpha/string beta/' /etc/haproxy/haproxy.cfg")
    beta.run("systemctl reload haproxy")
    site.until("its own name", lambda: answering(beta.address()) == "beta")
    with proxy.moves_to(beta, "hung", within=50):
        alpha.run("systemctl kill --signal=STOP haproxy")
