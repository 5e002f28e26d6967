"""The runtime archive, unpacked on a system without Python."""

import filecmp
import json
import os
import shlex
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.metadata import version
from pathlib import Path

import pytest
from aiosmtpd.controller import Controller

from tests.support import own_kind, runtime
from tests.support.cache import run
from tests.support.documents import DOCS, blocks
from tests.support.nats import free_ports
from tests.system.packages import tls_clients

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800)]
FOLDER = "'/srv/my programs'"
PYTHON, HOLDFAST = f"{FOLDER}/bin/python", f"{FOLDER}/bin/holdfast"
CLIENTS = {"/posting", "/apprise", "/plain", "/otlp", "mail"}


@pytest.fixture
def system(new_system):
    system = new_system()
    archive = system.share(runtime.archive())
    system.run(f"! command -v python3 && mkdir {FOLDER} && tar -xzf {archive} -C {FOLDER}")
    return system


def evaluate(system, expression):
    imports = "import datetime, json, os, ssl, subprocess, zoneinfo"
    program = shlex.quote(f"{imports}; print(json.dumps({expression}))")
    return json.loads(system.run(f"env -i LC_ALL=C.UTF-8 {PYTHON} -c {program}"))


def test_it_runs_from_any_folder_and_ignores_the_user_s_packages(system):
    planted = "/root/.local/lib/python3.15/site-packages"
    system.run(f"mkdir -p {planted}; echo 'exit(9)' >{planted}/msgspec.py")
    system.run(f"{PYTHON} -c 'import msgspec'; ln -s {HOLDFAST} /bin/linked")
    said = system.run(f"cd {planted}; PATH=/none PYTHONPATH=. /bin/linked --version --verbose")
    parts = dict(line.split(": ") for line in said.splitlines())
    inventory = system.run(f"cut -f1,2 {FOLDER}/share/holdfast/runtime.tsv")
    listed = dict(line.split("\t") for line in inventory.splitlines())
    assert parts["holdfast"] == version("holdfast")
    assert (parts["Python"], parts["OpenSSL"]) == (listed["python"], listed["openssl"])
    assert system.run(f"{FOLDER}/bin/nats-server --version").endswith(f"v{parts['nats-server']}\n")
    agent = f"echo action=metadata | {FOLDER}/bin/fence_holdfast_host"
    assert "<resource-agent" in system.run(agent)

    # A copy has other times, and Python would write the bytecode that it cannot use.
    system.run(
        f"cp -r {FOLDER} /srv/copy; /srv/copy/bin/holdfast manual; diff -r {FOLDER} /srv/copy"
    )
    assert evaluate(system, "subprocess.getoutput('env -u PWD')") == "LC_ALL=C.UTF-8"


def test_only_root_could_give_openssl_a_configuration_or_a_module(system):
    said = system.run(f"grep -aoE '(OPENSSL|MODULES|ENGINES)DIR: \"[^\"]+' {FOLDER}/lib/libcrypto*")
    folders = [line.partition('"')[2] for line in said.splitlines()]
    assert [folder.startswith("/usr/lib/holdfast/") for folder in folders] == [True] * 3


def test_time_zones_are_the_system_s_and_else_its_own(system):
    offset = "zoneinfo.ZoneInfo('Europe/Berlin').utcoffset(datetime.datetime(2027, 1, 1)).seconds"
    system.run("cd /usr/share/zoneinfo; cp --remove-destination Asia/Tokyo Europe/Berlin")
    assert evaluate(system, offset) == 9 * 3600
    system.run("rm -r /usr/share/zoneinfo")
    assert evaluate(system, offset) == 3600


@pytest.fixture
def servers(tmp_path):
    """Yield the certificate of an HTTPS and a mail server, their ports, and who reached them."""
    certificate, key, reached = tmp_path / "site.crt", tmp_path / "site.key", set()
    request = "req -x509 -newkey ed25519 -nodes -subj /CN=site -addext subjectAltName=IP:127.0.0.1"
    run("openssl", *request.split(), "-keyout", key, "-out", certificate)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(certificate, key)

    class Requests(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            reached.add(self.path)
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

    class Mails:
        async def handle_DATA(self, *_):
            reached.add("mail")
            return "250 OK"

    mail = Controller(Mails(), "127.0.0.1", *free_ports(1), ssl_context=context, ready_timeout=60)
    with ThreadingHTTPServer(("127.0.0.1", 0), Requests) as web:
        web.socket = context.wrap_socket(web.socket, server_side=True)
        threading.Thread(target=web.serve_forever).start()
        try:
            mail.start()
            yield certificate, f"{web.server_port} {mail.port}", reached
            mail.stop()
        finally:
            web.shutdown()


def test_every_client_trusts_exactly_the_system_s_authorities(system, servers):
    certificate, ports, reached = servers
    script, authority = system.share(Path(tls_clients.__file__)), system.share(certificate)

    def try_clients():
        reached.clear()
        system.run(f"env -i {PYTHON} -I {script} {ports}", network=True)
        return reached

    system.install("ca-certificates")
    assert try_clients() == set()
    system.run(f"cp {authority} /usr/local/share/ca-certificates; update-ca-certificates")
    assert try_clients() == CLIENTS
    # RHEL has one file, and no folder of hashed names.
    system.run(
        "install -D /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/cert.pem; rm -r /etc/ssl"
    )
    assert try_clients() == CLIENTS


def test_a_kind_is_installed_as_the_manual_says(system):
    own_kind.write_example(system.shared)
    _, build, install = blocks(own_kind.PAGE, "text")
    run(sys.executable, "-m", *build.split(), folder=system.shared)
    resource = '[groups.web.resources.flag]\nkind = "flag"\npath = "/srv/flag"\n'
    (system.shared / "web.toml").write_text(f"{(DOCS / 'examples/web.toml').read_text()}{resource}")
    check = f"{HOLDFAST} config check /mnt/web.toml"
    system.run(check, code=2)
    system.run(f"cd /mnt; umask 077; {install}")
    system.run(check)
    system.run_as_user(check)
    system.run("chown user /opt/holdfast-kinds/flag_kind")
    remedy = system.run(check, code=2).split("`")[1]
    system.run(f"{remedy}; {check}")


def test_a_build_from_nothing_gives_the_same_bytes(tmp_path):
    build = (sys.executable, "packaging/runtime.py", "--out", tmp_path)
    archive = run("env", f"XDG_CACHE_HOME={tmp_path}/cache", *build).strip()
    run("rm", "-rf", tmp_path / "cache")
    assert filecmp.cmp(archive, runtime.archive(os.uname().machine), shallow=False)
