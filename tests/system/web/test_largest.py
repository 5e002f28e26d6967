"""15 hosts and 64 groups, behind TLS and a sign-in.

No test machine runs so many hosts, so the deciders' real cores run them on virtual time, and their
answers go over a real bus to the real service.
"""

import base64
import hashlib
import shutil
from pathlib import Path

import msgspec
import pytest
import tomlkit
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from selenium.webdriver.common.keys import Keys

from holdfast.bus import subjects
from holdfast.client.sign_in import hashed
from holdfast.config.load import load
from holdfast.console.provision import credentials
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.status.standbys import standbys
from holdfast.structs import replace
from holdfast.wire import AdminRequest, StatusRequest
from holdfast.wire.observations import ObservationsReply, Observed
from holdfast.wire.volumes import Comparing, MemberPulse, VolumePulse, VolumeStatus
from tests.support.buses import ungated
from tests.support.decider_world import World
from tests.support.nats import NatsServer, free_ports
from tests.support.signals import signal
from tests.support.web_service import PASSWORD, leading, web_service
from tests.system.web.browser import chromium, needs_chromium

pytestmark = [pytest.mark.chaos, needs_chromium]
HOSTS = [f"host-{number:02}" for number in range(1, 16)]
KINDS = ("orders", "billing", "search", "mail", "reports", "wiki", "warehouse-db", "ldap")
GROUPS = [f"{kind}-{number}" for kind in KINDS for number in range(1, 9)]
MARKUP = "<img src=x onerror=alert(1)> `<script>alert(2)</script>`"


def cluster_file(folder: Path, server: NatsServer) -> Path:
    ports = iter(free_ports(46))

    def place(name: str) -> dict[str, object]:
        client = server.port if name == HOSTS[0] else next(ports)
        bus = {"client_port": client, "route_port": next(ports), "monitor_port": next(ports)}
        return {
            "address": "127.0.0.1",
            "bus": bus,
            "fence": [{"agent": "fence_test", "plug": name}],
        }

    def group(index: int) -> dict[str, object]:
        nodes = [HOSTS[(index + step) % 15] for step in range(15 if index % 4 == 0 else 3)]
        program = {"kind": "process", "command": ["true"]}
        return {"nodes": nodes[:1] if index == 34 else nodes, "resources": {"p": program}}

    users = {"ann": {"password": hashed(PASSWORD), "may": "look"}}
    tree = {
        "cluster": {"name": "datacentre", "voters": HOSTS[:3]},
        "nodes": {name: place(name) for name in HOSTS},
        "groups": {name: group(index) for index, name in enumerate(GROUPS)},
        "web": {"places": HOSTS[:1], "listen": "address", "port": next(ports), "users": users},
    }
    (folder / "cluster.toml").write_text(tomlkit.dumps(tree))
    return folder / "cluster.toml"


def certificate(config: Path) -> str:
    """Give the place the certificate of `holdfast init`; returns the flag that trusts its key."""
    made, secrets = config.parent / "tls", config.parent / "secrets" / HOSTS[0]
    credentials.initialise(load(config), made, tls=True)
    secrets.mkdir(parents=True)
    for name in ("server.pem", "server.key"):
        shutil.copy(made / HOSTS[0] / name, secrets)
    key = x509.load_pem_x509_certificate((secrets / "server.pem").read_bytes()).public_key()
    digest = hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    return f"--ignore-certificate-errors-spki-list={base64.b64encode(digest.digest()).decode()}"


def resync() -> list[VolumeStatus]:
    work = Comparing(done=3 << 30, total=8 << 30, eta=240.0)
    member = MemberPulse(node=HOSTS[1], connected=True, phase="resync", resync=work)
    first = VolumePulse(volume="orders", standing="in_sync", role="primary", epoch=1, size=8 << 30)
    return [
        VolumeStatus(node=HOSTS[0], heard=True, pulse=replace(first, members=[member])),
        VolumeStatus(
            node=HOSTS[1], heard=True, pulse=replace(first, role="replica", standing="behind")
        ),
    ]


async def test_the_largest_cluster_is_readable_and_its_text_stays_text(
    tmp_path: Path, nats_server: NatsServer
) -> None:
    config = cluster_file(tmp_path, nats_server)
    trusted = certificate(config)
    world = World(load(config))
    world.run(8.0)
    world.kill("host-05")
    world.finds("host-09", "smart", "degraded", reason=MARKUP, object="/dev/sda")
    world.maintain("node", "host-12", drain=True)
    world.run(8.0)
    state = leading(world)
    replies = [standbys(state, world.now), replace(status(state, world.now), volumes=resync())]

    async def answer(asked: AdminRequest) -> msgspec.Struct | None:
        if not isinstance(asked, StatusRequest) or not replies:
            return None
        if node := asked.observations_of:
            seen = [signal(probe, "ok", node=node) for probe in ("smart", "load", "links", "disk")]
            return ObservationsReply(
                node=node, observed=msgspec.convert(seen, list[Observed], from_attributes=True)
            )
        return replies[0 if asked.standbys else 1]

    async with (
        web_service(config, HOSTS[0], nats_server) as web,
        chromium(tmp_path / "profile", trusted) as browser,
    ):
        await web.bus.serve(subjects.admin("decider"), AdminRequest, answer, ungated)
        await browser.open((await web.says()).url)
        await browser.type("[name=name]", "ann")
        await browser.type("[name=password]", "not the password" + Keys.ENTER)
        await browser.shows("[role=alert]", "wrong")
        await browser.picture("sign-in")
        await browser.type("[name=password]", PASSWORD + Keys.ENTER)
        await browser.shows("#verdict h1", f"{GROUPS[34]} is down")
        await browser.shows('[data-host="host-01"] [data-state="ok"]')
        assert len(await browser.texts("[data-group]")) == 64
        assert (await browser.texts("[data-group] .name"))[0] == GROUPS[34]
        await browser.shows("#volumes .details:has(progress)", "% of 8.0 GiB, 4 min left")
        await browser.shows("#layers", MARKUP.replace("`", ""))
        assert await browser.texts("main img, main script") == []

        await browser.looks(width=1440)
        box = "document.querySelector('#groups .scrolls')"
        assert await browser.run(f"return {box}.scrollWidth <= {box}.clientWidth")
        await browser.picture("largest", width=1440, height=900)
        await browser.picture("largest-dark", width=1440, height=2600, scheme="dark")
        await browser.picture("largest-phone", width=375, height=1500)

        await browser.type("#groups [type=search]", "orders-1")
        await browser.shows("#groups tbody > :only-child", "orders-1")
        await browser.press(Keys.TAB, Keys.TAB, Keys.ARROW_RIGHT, Keys.ARROW_DOWN, Keys.ENTER)
        await browser.shows("dialog h2", "orders-1 on host-02")
        await browser.shows("dialog", "ann may look, but not act")
        await browser.shows("#run:disabled")
        await browser.press(Keys.ESCAPE)
        await browser.shows('[data-place="host-02"] :focus', "ready")

        replies.clear()
        await browser.shows(".verdict.unknown", "no decider answered")
        assert set(await browser.texts("#groups td[data-state]")) == {"unknown"}
        assert await browser.texts("#volumes .word, #volumes progress") == ["unknown", "unknown"]
