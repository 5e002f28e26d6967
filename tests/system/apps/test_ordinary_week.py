"""What people and packages do to protected services: `make apps ONLY=ordinary_week`.

Each service's tests run in the order of this file, and the first of them protects it.
"""

import re
import time

import pytest

from holdfast.probes import effect_of
from tests.system.apps.scenario import prepare
from tests.system.apps.site import opened
from tests.system.apps.sweep import chat
from tests.system.apps.week import CERTIFY, Week

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(2)]
REINSTALL = "DEBIAN_FRONTEND=noninteractive apt-get install -y -q --reinstall"
RUNNER = "mediawiki-jobrunner"
WIKI_UNITS = f"apache2 mariadb {RUNNER}"
RECYCLE_SOONER = f"""cd /etc/systemd/system/{RUNNER}.service.d
printf '[Service]\\nRuntimeMaxSec=20' >soon.conf
systemctl daemon-reload; systemctl restart {RUNNER}"""
PEM = "/etc/ssl/private/shop.pem"
LIVE = "/etc/letsencrypt/live/shop/fullchain.pem"
PROXY = f"""{CERTIFY}
cat >>/etc/haproxy/haproxy.cfg <<END
frontend shop
    bind :8443 ssl crt {PEM}
    bind :8444 ssl crt {LIVE}
    http-request return status 200 content-type text/plain string open
END
mkdir -p /etc/letsencrypt/{{live,archive}}/shop; ln -s ../../archive/shop/fullchain1.pem {LIVE}
systemctl stop haproxy
"""
ORDERS = """
adduser --system --group orders; install -d -o orders /srv/orders; cd /etc/systemd/system
unit() { printf '%s\\n' "${@:2}" >$1; }
unit orders.service [Service] User=orders WorkingDirectory=/srv/orders \
    'ExecStart=/usr/bin/python3 -m http.server 8100' Restart=on-failure \
    KillSignal=SIGUSR1 # so that each stop leaves it failed, as many a Java service is
unit invoices.service [Service] Type=oneshot User=orders \
    'ExecStart=/bin/sh -c "hostname >/srv/orders/by"'
unit invoices.timer [Timer] OnCalendar=*:*:0/2 AccuracySec=1 [Install] WantedBy=timers.target
unit late.timer [Timer] OnCalendar=daily Unit=invoices.service
echo '0 3 * * * orders touch /srv/orders/nightly' >/etc/cron.d/orders
systemctl daemon-reload; systemctl enable --now invoices.timer
"""
ARCHIVE = """
printf '%s\\n' [Service] Type=exec User=orders StateDirectory=archive \\
    WorkingDirectory=/var/lib/archive \\
    'ExecStart=/usr/bin/python3 -m http.server 8101' >/etc/systemd/system/archive.service
"""
METER = """
cat >/opt/meter.py <<'END'
import http.server, os, socketserver, sys, threading
port, records = int(sys.argv[1]), open(os.environ["STATE_DIRECTORY"] + "/records", "ab", 0)
os.utime(records.name)
class Lines(socketserver.StreamRequestHandler):
    def handle(self):
        while received := self.rfile.read1(): records.write(received)
class Datagrams(socketserver.BaseRequestHandler):
    def handle(self): records.write(self.request[0])
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(502 if os.path.exists(f"/run/gone-{port}") else 200)
        self.end_headers()
socketserver.TCPServer.allow_reuse_address = True
datagrams = socketserver.UDPServer(("", port), Datagrams)
datagrams.socket.setsockopt(0, 8, 1)  # IP_PKTINFO, as on a server for several addresses
for server in (
    socketserver.ThreadingTCPServer(("", port), Lines),
    datagrams,
    *(http.server.ThreadingHTTPServer(("", port + more), Page) for more in (1, 2)),
): threading.Thread(target=server.serve_forever).start()
END
printf '%s\\n' [Service] StateDirectory=meter%i 'ExecStart=/usr/bin/python3 /opt/meter.py %i' \\
    >/etc/systemd/system/meter@.service
"""
LEDGER = """
echo 'import os, platform, time
os.makedirs(f"/var/lib/ledger/db-{platform.node()}", exist_ok=True)
open(f"/var/lib/ledger/db-{platform.node()}/started", "w").close()
time.sleep(1e6)' >/opt/ledger.py
printf '%s\\n' [Service] StateDirectory=ledger 'ExecStart=/usr/bin/python3 /opt/ledger.py' \\
    >/etc/systemd/system/ledger.service
"""
VPN = """
cd /etc/openvpn/server; cat >shop.conf <<END
dev tun
server 10.200.0.0 255.255.255.0
topology subnet
cert shop.pem
key shop.pem
dh none
peer-fingerprint $(openssl x509 -in shop.pem -noout -fingerprint -sha256 | cut -d= -f2)
ifconfig-pool-persist /var/log/openvpn/ipp.txt 1
END
"""
DIAL = """
print=$(openssl x509 -in /root/shop.pem -noout -fingerprint -sha256 | cut -d= -f2)
timeout 20 openvpn --client --dev tun --nobind --remote {} --cert /root/shop.pem \
    --key /root/shop.pem --peer-fingerprint $print \
    --script-security 2 --route-up '/usr/bin/pkill -x openvpn' --verb 3
"""


@pytest.fixture(scope="module")
def week(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as site, chat() as messages:
        prepare(site)
        made = Week(site, messages)
        made.prepare()
        yield made


def copy(week, *paths):
    for path in paths:
        week.alpha.run(f"scp -qp {path} {week.beta.address()}:{path}")


def test_the_jobs_of_orders_follow_it_or_are_refused(week):
    week.on_both(ORDERS)
    week.alpha.run("systemctl start orders")
    week.answers(f"http://{week.alpha.address()}:8100/by", "alpha")
    week.beta.run("echo '@daily rsync -a --delete /srv/orders /b' | crontab -")
    week.on_both("echo '0 4 * * * orders true' >/etc/cron.d/harmless")
    refusal = week.protect("orders", code=1)
    assert "alpha, beta: the cron job in line 1 of /etc/cron.d/orders uses /srv/orders" in refusal
    assert re.search("beta: the cron job .* of /var/spool/cron/crontabs/root", refusal)
    assert "harmless" not in refusal
    guard = re.search("begin its.*?`(.*?)`", refusal)[1]
    week.on_both(f"echo '0 3 * * * orders {guard} touch /srv/orders/nightly' >/etc/cron.d/orders")
    week.beta.run("crontab -r")
    said = week.protect("orders")
    url = f"http://{week.addresses['orders']}:8100/by"
    assert f"clients connect to: {week.addresses['orders']}, port 8100" in said
    assert "timers that move with it: invoices.timer" in said
    assert "cron" not in said
    week.site.holdfast("switchover orders")
    week.answers(url, "beta")
    assert week.alpha.does("systemctl is-active invoices.timer")[0]
    week.site.holdfast("switchover orders")
    week.answers(url, "alpha")

    week.alpha.run("systemctl start late.timer")
    week.beta.run("rm /etc/systemd/system/late.timer; systemctl daemon-reload")
    week.site.holdfast("try orders")
    note = week.site.until(
        "the timer", lambda: re.search("run `(holdfast pro.*?)`", str(week.status()))
    )
    assert "late.timer is not installed" in week.types(week.alpha, f"{note[1]} --yes", 1)
    copy(week, "/etc/systemd/system/late.timer")
    actions = week.actions("orders")
    assert "runs with late.timer" in week.types(week.alpha, f"{note[1]} --yes")
    week.healthy()
    assert week.actions("orders") == actions
    told = len(week.messages)
    week.beta.run("echo '0 4 * * * root du /srv/orders' >/etc/cron.d/later")
    week.told("/etc/cron.d/later", told)
    (wrong,) = (text for text in week.status()["wrong"] if "/etc/cron.d/later" in text)
    week.types(week.alpha, re.search("run `(.*?)`", wrong)[1] + " --yes")
    week.site.until("no job is left", lambda: "cron job" not in str(week.status()))


def test_a_stop_of_orders_holds(week):
    actions, told = week.actions("orders"), len(week.messages)
    week.alpha.run("systemctl stop orders")
    assert "systemctl start orders.service" in week.told("critical.*stays stopped", told)
    week.alpha.run("systemctl restart holdfast@monitor holdfast@recovery")
    week.site.until("it is found again", lambda: len(week.signals("orders", "left-down")) > 1)
    assert "stays stopped" in str(week.status()["wrong"])
    assert week.alpha.does("systemctl is-active orders")[1] == "failed\n"
    week.alpha.run("systemctl start orders")
    week.healthy()
    week.told("left-down. is ok again", told)
    assert week.actions("orders") == actions

    week.alpha.run("systemctl stop orders")
    week.site.until("the stop", lambda: "stays stopped" in str(week.status()))
    assert "systemctl start orders" in week.types(week.alpha, "holdfast switchover orders", 1)
    week.site.holdfast("switchover orders --force")
    week.answers(f"http://{week.addresses['orders']}:8100/by", "beta")
    week.site.holdfast("switchover orders")


def test_a_stop_of_orders_in_a_maintenance_is_not_told(week):
    with week.harmless("orders"):
        week.site.holdfast("maintenance on --group orders --for 10m --reason files")
        week.alpha.run("systemctl stop orders")
        week.site.until("the stop", lambda: "stays stopped" in str(week.status()))
        time.sleep(effect_of("left-down", "application").notified_after + 5)
        week.alpha.run("systemctl start orders")
        week.site.holdfast("maintenance off --group orders")


def test_a_further_unit_of_orders_joins_with_its_data(week):
    week.on_both(ARCHIVE)
    week.alpha.run("systemctl start archive; echo kept >/var/lib/archive/first")
    refusal = week.types(week.alpha, "holdfast protect orders --with archive --yes", 1)
    assert "gets /var/lib/archive" in week.follows(refusal)
    week.site.holdfast("switchover orders")
    week.answers(f"http://{week.addresses['orders']}:8101/first", "kept")
    assert week.alpha.does("systemctl is-active archive")[0]
    week.site.holdfast("switchover orders")


def test_without_the_key_a_stop_of_orders_is_undone(week):
    week.configure("sed -i '/^\\[groups.orders.resources.orders/,/^$/{/stop_holds/d}' new.toml")
    week.alpha.run("systemctl stop orders")
    week.site.until("its restart", lambda: week.actions("orders")["recovery_started"])
    week.answers(f"http://{week.addresses['orders']}:8100/by", "alpha")


def test_a_crash_loop_of_orders_moves_it(week):
    week.healthy()
    week.alpha.run("""cd /etc/systemd/system/orders.service.d
        printf '[Service]\\nExecStart=\\nExecStart=/bin/false' >z.conf
        systemctl daemon-reload; systemctl kill -s KILL orders""")
    url = f"http://{week.addresses['orders']}:8100/by"
    week.site.until("the move", lambda: week.beta.does(f"curl -s {url}")[1] == "beta\n", within=40)
    week.alpha.run("rm /etc/systemd/system/orders.service.d/z.conf; systemctl daemon-reload")
    week.site.holdfast("group clear orders")
    week.site.holdfast("stop orders")


def test_a_renewed_certificate_of_haproxy_reaches_the_standby(week):
    alpha, beta = week.alpha, week.beta
    week.install("haproxy")
    week.on_both(PROXY)
    alpha.run(f"{CERTIFY}certify shop 60 {PEM}; certify shop 60 {LIVE}; systemctl start haproxy")
    copy(week, PEM, "/etc/letsencrypt/archive/shop/fullchain1.pem")
    assert "no data folder is found" in week.protect("haproxy", code=1)
    assert "passed" in week.protect("haproxy", "")

    alpha.run(f"""{CERTIFY}certify shop 90 {PEM}; ln -sf ../../archive/shop/fullchain2.pem {LIVE}
        certify shop 90 {LIVE}; echo '# edited' >>/etc/haproxy/haproxy.cfg""")
    with week.harmless("haproxy"):
        alpha.run("systemctl reload haproxy")
    said = week.types(alpha, "holdfast try haproxy")
    assert re.search(f"{LIVE} and 1 more.*holdfast group sync haproxy", said)
    assert "serves another certificate" in week.types(alpha, "holdfast rehearse haproxy", 1)
    assert "group sync haproxy" in week.types(alpha, "holdfast switchover haproxy --at 'in 9h'")
    week.types(alpha, "holdfast switchover haproxy --cancel")

    said = week.types(alpha, "holdfast group sync haproxy --dry-run")
    assert ("+# edited" in said, "PRIVATE" in said) == (True, False)
    said = week.types(alpha, "holdfast group sync haproxy /etc/letsencrypt --yes")
    assert PEM not in said
    assert beta.run(f"readlink {LIVE}") == "../../archive/shop/fullchain2.pem\n"
    old = beta.run(f"cat {PEM}")
    kept = re.search(
        "the old ones are in (.*)", week.types(alpha, "holdfast group sync haproxy --yes")
    )
    assert beta.run(f"cat {kept[1]}{PEM}") == old
    assert "are equal" in week.types(alpha, "holdfast group sync haproxy --yes")
    week.types(alpha, "holdfast rehearse haproxy")


def test_a_certificate_of_haproxy_that_was_renewed_on_the_standby_is_kept(week):
    week.beta.run(f"{CERTIFY}certify shop 120 {PEM}")
    said = week.types(week.alpha, "holdfast group sync haproxy --yes", 1)
    week.types(week.alpha, re.search("choose with `(.*?)`", said)[1] + " --yes")
    assert week.alpha.run(f"cat {PEM}") == week.beta.run(f"cat {PEM}")


def test_an_expiring_certificate_of_haproxy_is_announced_and_stops_nothing(week):
    told, actions = len(week.messages), week.actions("haproxy")
    week.on_both(f"{CERTIFY}certify shop 0 {PEM}")
    week.alpha.run("systemctl reload haproxy; systemctl restart holdfast@monitor")
    week.told("has expired.*renew it", told)
    assert week.actions("haproxy") == actions
    week.site.holdfast("stop haproxy")
    assert "does not run" in week.types(week.alpha, "holdfast group sync haproxy --yes", 1)


def test_openvpn_is_protected_only_if_clients_can_reach_it(week):
    alpha, witness, unit = week.alpha, week.site.witness, "openvpn-server@shop"
    week.install("openvpn")
    witness.install("--no-install-recommends", "openvpn", "openssl", "procps")
    alpha.run(f"{CERTIFY}certify shop 90 /etc/openvpn/server/shop.pem")
    copy(week, "/etc/openvpn/server/shop.pem")
    (witness.files / "root/shop.pem").write_text(alpha.run("cat /etc/openvpn/server/shop.pem"))
    week.on_both(VPN)
    alpha.run("adduser --disabled-password --gecos '' anna; touch /home/anna/mail")
    alpha.run(f"systemctl start {unit}")
    said = week.protect(unit, code=1)
    assert "port 1194/udp would answer from this node's own address" in said
    assert "/home/anna" not in said

    week.on_both("echo multihome >>/etc/openvpn/server/shop.conf")
    alpha.run(f"systemctl restart {unit}")
    said = week.follows(week.protect(unit, code=1))
    assert "moved: /var/log/openvpn" in said
    assert "clients connect to" not in said
    assert "sandbox lacks the device /dev/net/tun" in said

    def dials():
        return "Sequence Completed" in witness.does(DIAL.format(week.addresses[unit]))[1]

    with week.harmless("openvpn-server-shop"):
        alpha.run(f"systemctl restart {unit}; {REINSTALL} openvpn")
        assert dials()
    week.site.holdfast("switchover openvpn-server-shop")
    assert dials()
    assert "shop,10.200.0." in week.beta.run("cat /var/log/openvpn/ipp.txt")
    week.site.holdfast("stop openvpn-server-shop")


@pytest.mark.parametrize(("port", "options"), [(8200, "--move-data"), (8300, "--follow")])
def test_a_meter_stores_nothing_of_holdfast_and_its_errors_are_told(week, port, options):
    alpha, unit, group = week.alpha, f"meter@{port}", f"meter-{port}"
    options += " --local-data" * (options == "--follow")
    week.on_both(METER)
    for host in week.site.hosts if "--follow" in options else [alpha]:
        host.run(f"systemctl start {unit}")
        week.answers(f"http://{host.address()}:{port + 1}/")
    week.protect(unit, f"{options} --dry-run")
    assert f"http on port {port + 1}" in week.protect(unit, options)
    week.types(alpha, f"holdfast rehearse {group}")
    week.site.until("healthy", lambda: group not in str(week.status()["wrong"]))

    told, actions = len(week.messages), week.actions(group)
    alpha.run(f"touch /run/gone-{port}")
    week.told(f"{group}.*status 502", told)
    assert "status 502" in str(week.status()["wrong"])
    alpha.run(f"rm /run/gone-{port}")
    week.site.until("its end", lambda: "status 502" not in str(week.status()["wrong"]))

    week.protect(unit, f"{options} --http {port + 9}", code=2)
    week.protect(unit, f"{options} --http {port + 2}")
    assert f"127.0.0.1:{port + 2}/" in week.site.holdfast("config show")
    assert week.actions(group) == actions
    assert not alpha.run(f"cat /var/lib/meter{port}/records")
    week.site.holdfast(f"stop {group}")


def test_a_ledger_that_ignores_its_host_name_fails_its_rehearsal(week):
    week.install("libnss-wrapper")
    week.on_both(LEDGER)
    week.alpha.run("systemctl start ledger")
    said = week.protect("ledger", code=1)
    assert "is not protected yet: its rehearsal on beta has failed" in said
    assert "the service uses db-beta, and production uses db-alpha" in said
    assert '"done":false' in week.protect("ledger", "--json", code=1).replace(" ", "")
    week.types(week.alpha, "holdfast unprotect ledger --yes")


def test_tomcat_is_restarted_and_upgraded_as_before(week):
    week.install("tomcat10")
    week.beta.run("systemctl stop tomcat10")
    week.answers(f"http://{week.alpha.address()}:8080")
    week.protect("tomcat10")
    url = f"http://{week.addresses['tomcat10']}:8080"
    with week.harmless("tomcat10"):
        for work in [*["systemctl restart tomcat10"] * 4, f"{REINSTALL} tomcat10"]:
            week.alpha.run(work)
            week.answers(url)
        week.beta.run(f"systemctl restart tomcat10; {REINSTALL} tomcat10")
    assert "not Holdfast's" in week.signals("tomcat10", "paused")[0]["reason"]
    week.alpha.cut_power()
    week.answers(url)
    week.alpha.boot()
    week.site.holdfast("stop tomcat10")


def test_the_wiki_is_upgraded_and_its_job_runner_recycles_itself(week):
    alpha = week.alpha
    week.install("apache2", "libapache2-mod-php", "mariadb-server", "mediawiki", "php-mysql")
    alpha.run("""mysql -e "create database wiki;
        grant all on wiki.* to wiki@localhost identified by 'x'"
        php /usr/share/mediawiki/maintenance/install.php --confpath /etc/mediawiki --dbname wiki \
            --dbuser wiki --dbpass x --scriptpath /mediawiki --server '' \
            --pass 'a long phrase' Shop admin
        sed -i '/^.wgServer/d' /etc/mediawiki/LocalSettings.php
        echo '$wgServer = WebRequest::detectServer();' >>/etc/mediawiki/LocalSettings.php""")
    copy(week, "/etc/mediawiki/LocalSettings.php")
    week.on_both("a2enconf mediawiki")
    week.beta.run(f"systemctl stop {WIKI_UNITS}")
    alpha.run(f"systemctl restart {WIKI_UNITS}")
    week.protect("apache2", "--move-data --with mariadb --with mediawiki-jobrunner")
    page = f"http://{week.addresses['apache2']}/mediawiki/index.php?title=Main_Page"
    week.answers(page, "MediaWiki has been installed")

    with week.harmless("apache2"):
        alpha.run("systemctl reload apache2; systemctl restart mariadb")
        alpha.run(f"{REINSTALL} mariadb-server mariadb-server-core apache2 libapache2-mod-php8.2")
        week.answers(page, "MediaWiki has been installed")
        week.on_both(RECYCLE_SOONER)
        week.site.until(
            "its end", lambda: alpha.run(f"systemctl show -P Result {RUNNER}") == "timeout\n"
        )
        week.site.until(
            "the runner's recycling",
            lambda: "`Restart=`" in str(week.signals("apache2", "paused")),
            within=120,
        )
    week.on_both(f"rm /etc/systemd/system/{RUNNER}.service.d/soon.conf; systemctl daemon-reload")
    week.site.holdfast("switchover apache2")
    week.answers(page, "MediaWiki has been installed")
