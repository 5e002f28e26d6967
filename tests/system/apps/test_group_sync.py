"""Debian's certbot renews the certificate of a followed HAProxy, with the manual's hook.

The authority is Pebble, on the witness. The hosts have no ssh access to each other. The tests run
in the order of this file.
"""

import re
import sys

import pytest

from tests.system.apps import manual
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(2)]
LIVE, CONFIGURATION = "/etc/letsencrypt/live/shop.example.org", "/etc/haproxy/haproxy.cfg"
SYNC = "holdfast group sync haproxy --yes"
AUTHORITY = """
cd /root; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble \
    -keyout key.pem -out cert.pem 2>&-
echo '{"pebble": {"listenAddress": ":14000", "certificate": "/root/cert.pem",
    "privateKey": "/root/key.pem"}}' >pebble.json
systemd-run -E PEBBLE_VA_ALWAYS_VALID=1 -E PEBBLE_VA_NOSLEEP=1 -E PEBBLE_WFE_NONCEREJECT=0 \
    pebble -config /root/pebble.json
"""
CLIENT = """
systemctl disable --now certbot.timer
printf '\\n%s' 'server = https://{}:14000/dir' 'no-verify-ssl = true' 'force-renewal = true' \
    >>/etc/letsencrypt/cli.ini
cat >>/etc/haproxy/haproxy.cfg <<END
frontend shop
    bind :443 ssl crt {}/fullchain.pem
    http-request return status 200 content-type text/plain string open
END
"""
ISSUE = f"""
certbot certonly -n --agree-tos --register-unsafely-without-email --webroot -w /srv \
    -d shop.example.org
ln -s privkey.pem {LIVE}/fullchain.pem.key
"""
SERIAL = "openssl x509 -noout -serial"
SERVED = f"openssl s_client -connect 127.0.0.1:443 </dev/null 2>/dev/null | {SERIAL}"
FOLDERS = "/etc/haproxy /etc/letsencrypt/{accounts,archive,live/shop*,renewal*}"
FILES = f"find -L {FOLDERS} -type f -exec md5sum {{}} + | sort"


def types(host, line, code=0):
    ended, said = host.does(f"export COLUMNS=500; {line}", within=600)
    sys.stdout.write(f"{host.name} # {line}\n{said}[{ended}]\n")
    assert ended == code
    return said


def served(site):
    return [host.run(SERVED) for host in site.hosts]


def stored(host):
    return host.run(f"{SERIAL} <{LIVE}/cert.pem")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as site:
        alpha, beta = site.hosts
        packages = dict.fromkeys(site.hosts, ("haproxy", "certbot", "acl", "nginx"))
        site.on_each(
            lambda place: place.install(
                "--no-install-recommends", "openssl", *packages.get(place, ["pebble"])
            ),
            site.places,
        )
        site.witness.run(AUTHORITY)
        site.deploy()
        for host in site.hosts:
            host.run(CLIENT.format(site.witness.address(), LIVE))
        alpha.run(ISSUE, within=120)
        # As an administrator would begin: beta has only the files that HAProxy reads.
        for name in ("fullchain.pem", "fullchain.pem.key"):
            content = alpha.run(f"cat {LIVE}/{name}")
            beta.run(f"mkdir -p {LIVE}; cat >{LIVE}/{name} <<'END'\n{content}END")
        site.on_each(lambda host: host.run("systemctl restart haproxy"), site.hosts)
        types(alpha, f"holdfast protect haproxy --address {site.free_address()}/24 --follow --yes")
        yield site


def test_either_host_renews_and_both_serve_the_new_certificate(site):
    alpha, beta = site.hosts
    assert "PRIVATE" not in types(alpha, "holdfast group sync haproxy --dry-run")
    types(alpha, "set -e; " + manual.block("protected-services.md", "renewal-hooks"))
    for host in (alpha, beta):
        before = stored(host)
        types(host, "systemctl start certbot.service")
        assert served(site) == [stored(host)] * 2 != [before] * 2
        assert alpha.run(FILES) == beta.run(FILES)
    assert "are equal" in types(beta, SYNC)
    site.holdfast("audit verify")


def test_an_acl_needs_its_user_and_the_way_to_the_file(site):
    alpha, beta = site.hosts
    key, reads = f"$(realpath {LIVE}/privkey.pem)", f"runuser -u shop -- cat {LIVE}/privkey.pem"
    alpha.run(f"useradd -u 4001 shop; setfacl -m u:shop:r {key}")
    alpha.run("setfacl -m u:shop:x /etc/letsencrypt/live /etc/letsencrypt/archive")
    assert "the user shop" in types(alpha, SYNC, 1)
    beta.run("useradd -u 4002 shop; setfacl -m u:shop:- /etc")
    assert "shop can read" in types(alpha, SYNC, 1)
    assert "shop" not in beta.run(f"getfacl -c {key} /etc/letsencrypt/live 2>&-")
    beta.run("setfacl -b /etc")
    types(alpha, SYNC)
    beta.run(reads)


@pytest.mark.parametrize(
    ("line", "fault"),
    [
        ("no-such-keyword", "fails its configuration test"),
        ("bind {alpha}:8080", "has not taken the new configuration"),
    ],
)
def test_a_configuration_that_the_standby_cannot_use_is_taken_back(site, line, fault):
    alpha, beta = site.hosts
    before = beta.run(FILES)
    alpha.run(f"echo '    {line.format(alpha=alpha.address())}' >>{CONFIGURATION}")
    assert fault in types(alpha, SYNC, 1)
    alpha.run(f"sed -i '$d' {CONFIGURATION}")
    assert (beta.run(FILES), beta.run(SERVED)) == (before, stored(beta))


def test_a_power_cut_in_the_middle_leaves_the_old_files(site):
    alpha, beta = site.hosts
    before = beta.run(FILES)
    alpha.run(f"echo '    bind {alpha.address()}:8080' >>{CONFIGURATION}")
    alpha.run(f"systemd-run --unit sync {SYNC}")
    site.until("the new file", lambda: beta.does(f"grep :8080 {CONFIGURATION}")[0] == 0)
    beta.run("sync")
    beta.cut_power()
    alpha.run(f"systemctl stop sync; sed -i '$d' {CONFIGURATION}")
    beta.boot()
    site.until("HAProxy on beta", lambda: beta.does(SERVED)[1] == stored(alpha), within=120)
    assert beta.run(FILES) == before
    site.until("healthy", lambda: alpha.does("holdfast status")[0] == 0, within=180)


def test_an_instance_that_has_missed_its_reload_fails_status(site):
    alpha, beta = site.hosts
    types(alpha, "certbot renew --no-random-sleep-on-renew --no-directory-hooks")

    def finding():
        code, said = alpha.does("COLUMNS=900 holdfast status")
        return code and re.search("on alpha.*serves an older certificate", said)

    site.until("the finding", finding, within=120)
    types(beta, SYNC)
    assert served(site) == [stored(alpha)] * 2
    site.until("healthy", lambda: alpha.does("holdfast status")[0] == 0, within=60)


def test_a_unit_that_holdfast_starts_is_tested_on_the_standby_and_reloaded_on_the_owner(site):
    alpha, beta = site.hosts
    sync, file = "holdfast group sync nginx --yes", "/etc/nginx/conf.d/shop.conf"
    beta.run("systemctl stop nginx")
    types(alpha, f"holdfast protect nginx --address {site.free_address()}/24 --local-data --yes")
    site.holdfast("try nginx")
    alpha.run(f"echo 'no-such-directive;' >{file}")
    assert "fails its configuration test" in types(alpha, sync, 1)
    beta.run(f"test ! -e {file}")
    alpha.run(f"rm {file}")
    beta.run(f"echo 'server {{ listen 8081; }}' >{file}")
    types(beta, f"{sync} --from .")
    alpha.run("exec 3<>/dev/tcp/127.0.0.1/8081")
    assert beta.does("systemctl is-active nginx")[0]
