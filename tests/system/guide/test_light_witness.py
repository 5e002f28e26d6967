"""Light witnesses beside hosts under systemd. Each command that Holdfast prints is typed."""

import json
import re

import pytest

from holdfast.config.light_witness import LightWitness
from holdfast.config.load import load
from tests.hosts import images
from tests.support.builds import put_archive
from tests.system.apps.site import opened
from tests.system.guide.light_witness import NEXT, SECRET, THIS, USER, Owner, Pair, equip, orders

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800)]


def _certificate(owner: Owner, port: int) -> str:
    """Return the end of the certificate that the witness's nats-server has loaded."""
    fetch = (
        f"exec 3<>/dev/tcp/127.0.0.1/{port}; printf 'GET /varz HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3"
    )
    answer = owner.run(fetch)
    found = json.loads(answer[answer.index("{") :])
    return found["tls_cert_not_after"]


def _checks(pair: Pair, arguments: str = "") -> str:
    return " ".join(pair.holdfast(f"doctor {arguments}", code=None).split())


@pytest.mark.part(2)
def test_a_users_service_is_started_renewed_and_replaced(tmp_path):
    with opened(tmp_path) as site:
        owner = Owner(site)
        owner.prepare("user")
        owner.close_ssh()
        shop = Pair(site, owner, "shop", site.alpha, site.beta)

        said = shop.init("--witness-as user --witness-port 7400")
        assert f"copy {SECRET} into {shop.home}/witness" in said
        assert "needs the secret file" in shop.holdfast("deploy archives", code=2)
        ((bundle, start),) = orders(shop.add_secret())
        owner.receive(bundle)
        assert "this is root" in site.witness.does(f"cd ~{USER}; ./{start[2:]}")[1]
        code, said = owner.does(start)
        assert code == 2
        site.witness.run(re.search(r"`sudo (loginctl[^`]+)`", " ".join(said.split()))[1])
        owner.run("cp witness.tar.gz first")
        owner.follow(bundle, start)
        shop.attended("deploy archives")
        shop.add_group()
        shop.fail_over()
        before, processes = shop.group(), owner.processes("shop")
        assert len(processes) == 3
        shop.holdfast("doctor")
        assert "not reached over ssh" in _checks(shop, "--host all")

        ends = _certificate(owner, 7403)
        shop.holdfast("init --renew --certificate-days 400")
        assert shop.attended("deploy") == []
        assert _certificate(owner, 7403) != ends
        shop.holdfast("operator add ann")
        shop.holdfast("keys rotate --all --yes --no-pause")
        assert owner.processes("shop") == processes
        assert "is another key" in owner.does(start.replace("witness.tar.gz", "first"))[1]

        owner.run("systemctl --user stop holdfast-shop-witness")
        silent = shop.status(lambda now: now["silent_voters"])
        (restart,) = re.findall(r"on [\d.]+, run `([^`]+)`", " ".join(silent["notes"]))
        assert restart in _checks(shop)
        assert start in shop.holdfast("operator remove ann", code=1)
        owner.run(restart)
        shop.status(lambda now: not now["silent_voters"])
        assert shop.attended("deploy") == []
        assert shop.group() == before

        owner.run("rm -r .local/state/holdfast-shop-witness/state/nats/jetstream/*")
        shop.status(lambda now: "witness" in now["notices"])
        remove, again = shop.attended("replace witness --yes")
        assert ("disable" in remove, again) == (True, start)
        assert shop.group() == before
        shop.holdfast("audit verify")

        (standby,) = (host for host in site.hosts if host.name != before[0])
        standby.new_disk(images.minimal())
        standby.boot()
        equip(standby)
        assert shop.attended(f"replace {standby.name} archives --yes") == []
        assert shop.group() == before
        assert "not allowed because" not in site.witness.journal()


@pytest.mark.part(3)
def test_two_clusters_share_a_machine(tmp_path):
    with opened(tmp_path, "gamma", "delta") as site:
        owner = Owner(site)
        owner.prepare("user", "container")
        owner.close_ssh()
        site.witness.run(f"loginctl enable-linger {USER}")
        shop = Pair(site, owner, "shop", site.alpha, site.beta)
        blog = Pair(site, owner, "blog", site["gamma"], site["delta"])
        for pair, kind in ((shop, "user"), (blog, "container")):
            pair.init(f"--witness-as {kind}")
            ((bundle, start),) = orders(pair.add_secret())
            owner.follow(bundle, start)
        site.on_each(lambda pair: pair.holdfast("deploy archives"), (shop, blog))
        site.on_each(Pair.add_group, (shop, blog))
        owner.receive(shop.home / "witness.tar.gz")
        assert "is not that of the container" in owner.does(start)[1]
        before = shop.group(), blog.group()

        site.witness.cut_power()
        for pair in (shop, blog):
            pair.status(lambda now: now["silent_voters"])
        site.witness.boot()
        assert (shop.group(), blog.group()) == before

        others, own = owner.processes("shop"), owner.processes("blog")
        assert len(others) == len(own) == 3
        site.witness.run("kill -9 $(docker inspect -f '{{.State.Pid}}' holdfast-blog-witness)")
        site.until("restarted", lambda: len({*owner.processes("blog")} - {*own}) == 3)
        blog.fail_over()
        before = before[0], blog.group()
        put_archive(site.folder / "next", NEXT)
        (upgrade,) = blog.attended("upgrade next")
        assert upgrade == start.replace(THIS, NEXT)
        assert owner.processes("shop") == others

        others = owner.processes("blog")
        owner.install(NEXT, "next")
        assert len(shop.attended("upgrade next")) == 1
        assert NEXT in site.witness.run(f"cat /proc/{owner.processes('shop')[0]}/cmdline")
        assert owner.processes("blog") == others
        assert (shop.group(), blog.group()) == before

        others = owner.processes("shop")
        owner.run(LightWitness.of(load(blog.home / "cluster.toml"), "witness").remove_command)
        blog.status(lambda now: now["silent_voters"])
        assert (owner.processes("blog"), owner.processes("shop")) == ([], others)
        assert shop.group() == before[0]


@pytest.mark.part(4)
def test_an_ordinary_witness_becomes_light_and_hands_over(tmp_path):
    with opened(tmp_path) as site:
        owner = Owner(site)
        owner.prepare("user", "container")
        site.witness.run(f"loginctl enable-linger {USER}")
        shop, address = Pair(site, owner, "shop", site.alpha, site.beta), site.witness.address()
        shop.init("")
        shop.holdfast("deploy archives")
        shop.add_group()
        before = shop.group()

        convert = f"witness replace witness={address} --witness-as user"
        assert "needs the secret file" in shop.holdfast(convert, code=2)
        shop.add_secret()
        assert len(shop.attended(convert)) == 1
        assert site.witness.does("systemctl is-active holdfast-bus")[0]
        owner.close_ssh()

        flags = "--witness-as container --witness-port 7500"
        assert len(shop.attended(f"witness add arbiter={address} {flags}")) == 1
        assert "needs the secret file" in shop.holdfast("voters set alpha beta arbiter", code=2)
        (shop.home / "arbiter/switch").write_text((shop.home / "witness/switch").read_text())
        assert shop.attended("voters set alpha beta arbiter") == []
        assert len(shop.attended("witness remove witness")) == 1
        assert owner.run("ls .local/state") == ""
        assert shop.group() == before


@pytest.mark.part(4)
def test_a_rebuild_leaves_it_out_until_it_is_replaced(tmp_path):
    with opened(tmp_path) as site:
        owner = Owner(site)
        owner.prepare("user")
        owner.close_ssh()
        site.witness.run(f"loginctl enable-linger {USER}")
        shop = Pair(site, owner, "shop", site.alpha, site.beta)
        shop.init("--witness-as user")
        shop.add_secret()
        assert len(shop.attended("deploy archives")) == 1
        shop.add_group()

        rebuild = f"rebuild --from {site.alpha.address()} --package archives --new-records --yes"
        assert "holdfast replace witness" in shop.holdfast(rebuild, code=1)
        assert len(shop.attended("replace witness --yes")) == 1
        shop.group()
