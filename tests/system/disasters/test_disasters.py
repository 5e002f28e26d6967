"""Each loss of docs/disaster.md, with its commands, under a client that commits."""

import itertools
import os
import re
import shutil
import sys
import time
from contextlib import closing
from datetime import datetime

import pytest

from tests.hosts.container import DebianContainer
from tests.hosts.network import LAN, OBSERVER
from tests.support.collector import Collector
from tests.support.debian import SUITE
from tests.system.apps import software
from tests.system.apps.site import opened
from tests.system.apps.sweep import CHAT_PORT, chat
from tests.system.disasters import advice
from tests.system.disasters.disasters import (
    ADDRESS,
    DISTANT_ADDRESS,
    GROUP,
    OLD_CLUSTER_ACTS_WITHIN,
    UNIT,
    Disasters,
    command,
)
from tests.system.disasters.distant_link import behind_link

pytestmark = [
    pytest.mark.apps,
    pytest.mark.timeout(2400),
    pytest.mark.skipif(SUITE != "bookworm", reason="the manual's hosts have Debian 12"),
]

FIRST_SEED, SEEDS = int(os.environ.get("SEED") or 1), int(os.environ.get("N") or 1)
COPY = f"/var/lib/holdfast-volumes/{GROUP}.raw"
REPLACE = "holdfast replace {} --state /root/shop --yes"
CHAT = f"http://{OBSERVER}:{CHAT_PORT}"
BUS_SETTINGS = "/etc/systemd/system/holdfast-bus.service.d"
LOSS = "holdfast.volume.rescue.loss"
PAGE = """python3 -c 'from urllib.request import urlopen
print(next(line for line in urlopen("http://127.0.0.1:8470/api/view") if b"gamma" in line))'"""
LOSE_STORE = (
    "systemctl stop holdfast-bus; rm -r /var/lib/holdfast-bus/*; systemctl start holdfast-bus"
)


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    deb = software.deb(tmp_path_factory.mktemp("deb"))
    with opened(tmp_path_factory.mktemp("site"), "gamma") as site:
        yield Disasters(site, deb)


@pytest.fixture
def shop(installed, tmp_path):
    with installed.in_production():
        yield installed
        installed.site.save_journals(tmp_path)


def lose_alpha(shop):
    """And get the service back with the command that `status` names."""
    shop.destroy(shop.alpha)
    shop.site.until("a cure", lambda: "holdfast fence confirm alpha" in str(shop.status(shop.beta)))
    shop.type(shop.beta, "holdfast fence confirm", "")
    shop.serves()
    shop.boot("blank", shop.alpha)


def recorded(place):
    lines = place.run("holdfast events --since all").splitlines()
    return "\n".join(line for line in lines if " operator_request " in line)


def interrupted(place, line):
    """Kill the command later and later, with its ssh, until it gets through."""
    for seconds in itertools.count(3, 6):
        code, said = place.does(f"timeout -s KILL {seconds} {line}; true")
        if code == 0:
            return
        assert code == 137, said
        assert seconds < 200, said


@pytest.mark.part(1)
def test_alpha_is_lost_and_there_is_a_backup(shop):
    alpha, beta = shop.alpha, shop.beta
    lose_alpha(shop)
    shutil.copy(shop.site.folder / "shop.tar.gz", beta.files / "root")
    shop.type(beta, "holdfast restore", "")
    assert "You confirm" in shop.type(beta, "holdfast replace alpha", "--dry-run")
    alpha.run("test ! -e /etc/holdfast")
    shop.type(beta, "holdfast replace alpha", "--yes --reason 'burnt out'")
    assert re.search("root.*replace.*burnt out", recorded(alpha))
    assert shop.starts(beta) == 1
    shop.redundant(beta, alpha)
    beta.boot()
    shop.healthy(beta)
    beta.run(f"holdfast switchover {GROUP}")
    shop.old_machines_do_nothing(alpha)
    shop.serves()


@pytest.mark.part(2)
def test_alpha_is_lost_with_all_keys(shop):
    alpha, beta = shop.alpha, shop.beta
    lose_alpha(shop)
    beta.run("rm -r /etc/holdfast/secrets/operator")
    assert shop.status(beta)["leader"]
    assert "alpha" in beta.run("holdfast why")
    assert "The records stay" in shop.type(beta, "holdfast rebuild")
    assert shop.starts(beta) == 1
    assert re.search("(?s)fence.*rebuild", recorded(alpha))
    shop.redundant(beta, alpha)


@pytest.mark.part(3)
def test_after_a_rebuild_an_old_backup_is_named_and_a_host_needs_no_package(shop):
    beta, gamma = shop.beta, shop.gamma
    lose_alpha(shop)
    shop.type(beta, "holdfast rebuild")
    shutil.copy(shop.site.folder / "shop.tar.gz", beta.files / "root")
    beta.run("holdfast restore shop.tar.gz --out /root/old")
    said = shop.fails(beta, "holdfast replace witness --state /root/old --yes", 2)
    assert "holdfast rescue" not in said
    assert "from before a rebuild" in said
    shop.boot("blank", gamma)
    beta.run("! dpkg -s holdfast")
    shop.type(beta, "holdfast node add", "", "second-site.md")
    shop.serves()


@pytest.mark.part(1)
def test_alpha_and_the_witness_are_lost(shop):
    alpha, beta, witness = shop.cluster
    code, said = beta.does(f"holdfast rescue {GROUP} --yes")
    assert (code, "is alive, and led by" in said) == (2, True), said
    shop.destroy(alpha, witness)
    view = shop.site.until("no leader", lambda: (now := shop.status(beta)).get("missing") and now)
    assert view["missing"] == ["alpha", "witness"]
    assert view["commands"] == [command("disaster.md", "holdfast rescue")]
    assert "was in sync" in shop.type(beta, "holdfast rescue", "--yes --reason flood")
    shop.serves()
    beta.run(f"systemctl kill -s KILL {UNIT}")
    shop.serves()
    for end in (lambda: beta.shut_down(within=60), beta.cut_power):
        end()
        beta.boot()
        shop.serves()
    shop.old_machines_do_nothing(alpha, witness)
    assert f"beta has rescued {GROUP}" in shop.status(alpha)["wrong"][0]

    shop.boot("blank", alpha, witness)
    shop.type(beta, "holdfast rebuild", "--yes --reason dry")
    assert shop.starts(beta) == 2
    assert re.search("(?s)rescue.*flood.*rebuild.*dry", recorded(alpha))
    assert "nothing was changed" in shop.type(beta, "holdfast rebuild")
    shop.redundant(beta, alpha)
    beta.boot()
    shop.healthy(beta)
    shop.old_machines_do_nothing(alpha, witness)
    assert "beta has rebuilt the cluster" in shop.status(witness)["wrong"][0]


@pytest.mark.part(2)
def test_old_machines_that_served_unaware_are_taken_back(shop):
    alpha, beta, witness = shop.cluster
    shop.destroy(alpha, witness)
    shop.type(beta, "holdfast rescue")
    shop.serves()
    shop.client.address = beta.address()
    beta.cut_power()
    shop.boot("old", alpha, witness)
    shop.site.until("the old data is served", lambda: shop.starts(alpha))
    beta.boot()
    shop.site.until("alpha has stopped", lambda: alpha.does(f"systemctl is-active {UNIT}")[0])
    shop.serves()
    shop.client.address = ADDRESS
    assert "was written on both sides" in shop.fails(beta, "holdfast rebuild --yes", 2)
    beta.run(f"{shop.status(beta)['commands'][1]} --yes", within=900)
    alpha.run(f"ls /var/lib/holdfast/storage_replication/{GROUP}/kept.*")
    shop.redundant(beta, alpha)


@pytest.mark.part(3)
def test_a_rebuild_fails_and_then_has_two_of_three_voters(shop):
    alpha, beta, witness = shop.cluster
    shop.destroy(alpha, witness)
    shop.type(beta, "holdfast rescue")
    shop.boot("blank", alpha)
    alpha.run(
        f"mkdir {BUS_SETTINGS}; echo -e '[Service]\\nExecStartPre=false' >{BUS_SETTINGS}/z.conf"
    )
    assert f"{GROUP} runs on beta again" in shop.fails(beta, "holdfast rebuild --yes", 2)
    shop.serves()
    alpha.run(f"rm -r {BUS_SETTINGS}; systemctl daemon-reload")
    said = shop.fails(beta, "holdfast rebuild --yes", 1)
    assert "still wrong: the voter of witness is silent" in said
    shop.serves()
    shop.site.on_each(DebianContainer.cut_power, [alpha, beta])
    shop.site.on_each(DebianContainer.boot, [alpha, beta])
    shop.serves()
    shop.boot("blank", witness)
    beta.run(f"{said.splitlines()[-1].partition(': ')[2]} --yes", within=900)
    shop.redundant(*((beta, alpha) if shop.starts(beta) else (alpha, beta)))


@pytest.mark.part(4)
def test_a_rebuild_without_the_other_host_which_returns_later(shop):
    alpha, beta, witness = shop.cluster
    shop.destroy(alpha, witness)
    shop.type(beta, "holdfast rescue")
    shop.boot("blank", witness)
    assert "holdfast replace alpha" in shop.fails(beta, "holdfast rebuild --yes", 1)
    shop.serves()
    shop.boot("old", alpha)
    assert "holdfast replace alpha" in shop.fails(alpha, "holdfast rebuild --yes", 2)
    beta.run("holdfast replace alpha --yes", within=900)
    assert shop.starts(beta) == 2
    shop.redundant(beta, alpha)


@pytest.mark.part(4)
def test_a_rebuild_names_the_package_and_the_channel_that_are_missing(shop):
    alpha, beta, witness = shop.cluster
    write_url = f"mkdir -p /root/shop/channels.d; echo {CHAT} >/root/shop/channels.d/slack"
    alpha.run(write_url)
    shop.add_channel('url_file = "slack"')
    shop.destroy(beta, witness)
    alpha.run("rm -r /root/shop")
    shop.type(alpha, "holdfast rescue")
    shop.boot("blank", beta, witness)
    beta.run("mv /lib/systemd/system/postgresql@.service /root; systemctl daemon-reload")
    said = shop.fails(alpha, "holdfast rebuild --yes", 1)
    assert re.search("still wrong: .*could not survive the loss of alpha.*install", said)
    assert "write /root/shop/channels.d/slack, and run `holdfast deploy`" in said
    beta.run("mv /root/postgresql@.service /lib/systemd/system; systemctl daemon-reload")
    with chat():
        alpha.run(f"{write_url}; holdfast deploy; holdfast notify test chat", within=900)
        shop.redundant(alpha, beta)


@pytest.mark.part(3)
def test_a_mistaken_rescue_shows_both_sides_and_keeps_the_chosen_one(shop):
    alpha, beta, _ = shop.cluster
    with chat() as messages:
        shop.add_channel(f'url = "{CHAT}"')
        shop.client.address = alpha.address()
        rescue = f"until holdfast rescue {GROUP} --yes; do sleep 1; done; touch /rescued"
        beta.run(f"systemd-run sh -c '{rescue}'")
        beta.unplug(LAN)
        shop.site.until("the rescue", (beta.files / "rescued").exists, within=120)
        shop.serves()
        shop.site.until(
            "a message", lambda: "outside of its cluster" in notices_of(beta), within=90
        )
        beta.plug_in(LAN)
        choices = ["holdfast rebuild --discard beta", "holdfast rebuild --discard alpha"]
        told = shop.site.until(
            "both commands", lambda: [one for one in messages if choices[0] in one], within=90
        )
        assert re.search(f"(?is)critical.*{choices[1]}.*only alpha has about", told[0]), told
        for host in (alpha, beta):
            view = shop.status(host)
            [split] = view["splits"]
            assert view["commands"] == choices
            assert min(split["only_other"]["size"], split["only_rescuer"]["size"]) > 0
        assert choices[0] in shop.fails(beta, "holdfast rebuild --yes", 2)
        assert "only beta has about" in alpha.run(f"{choices[0]} --yes", within=900)
        shop.client.address = ADDRESS
        shop.site.until("the end", lambda: "The cluster is rebuilt" in str(messages), within=60)
        shop.redundant(alpha, beta)


def notices_of(host):
    """The messages that a notifier has written and not delivered yet."""
    return (host.files / "var/lib/holdfast/notifier/troubles.json").read_text()


@pytest.mark.part(4)
def test_the_main_site_is_switched_off_for_planned_work(shop):
    alpha, beta, witness, gamma, client = *shop.cluster, shop.gamma, shop.client
    begin, end = (command("second-site.md", f"holdfast maintenance {one}") for one in ("on", "off"))
    assert "cannot run at the second site" in shop.fails(alpha, begin, 2)
    shop.boot("blank", gamma)
    shop.add_second_site()
    assert '"changed":false' in alpha.run(f"{end} --json")
    keys = alpha.run("cat /root/shop/pins.json")

    assert "may be switched off now" in shop.fails(alpha, begin, 0)
    client.address = DISTANT_ADDRESS
    shop.serves()
    served_since = client.count()
    witness.cut_power()
    shop.site.on_each(lambda one: one.shut_down(within=120), [alpha, beta])
    time.sleep(OLD_CLUSTER_ACTS_WITHIN)
    view = shop.status(gamma)
    assert ("announced work" in view["wrong"][0], view["commands"]) == (True, [])
    for place in (beta, witness, alpha):
        place.boot()
        time.sleep(OLD_CLUSTER_ACTS_WITHIN / 2)
    shop.serves()
    assert client.longest_gap(served_since) < 3
    assert (shop.starts(alpha), shop.starts(beta)) == (0, 0)

    assert "still wrong" not in shop.fails(alpha, end, 0)
    client.address = ADDRESS
    assert (shop.starts(gamma), shop.starts(alpha)) == (1, 1)
    assert alpha.run("cat /root/shop/pins.json") == keys
    assert re.search("(?s)start.*maintenance.*main_site", recorded(alpha))
    shop.redundant(alpha, beta)


@pytest.mark.part(4)
def test_holdfast_is_broken_everywhere(shop):
    alpha, beta, _ = shop.cluster
    units = "holdfast-bus holdfast@{failover_decider,recovery,storage_replication,monitor}"
    broken = f"systemctl disable {units}; rm -r /etc/holdfast/secrets; sync -f /"
    shop.site.on_each(lambda one: one.run(broken), shop.cluster)
    shop.site.on_each(DebianContainer.cut_power, shop.cluster)
    shop.site.on_each(DebianContainer.boot, shop.cluster)
    assert "was the primary" in shop.type(alpha, "holdfast rescue")
    shop.serves()
    code, said = beta.does(f"holdfast rescue {GROUP} --yes")
    assert (code, f"its address {ADDRESS} answers" in said) == (2, True), said
    shop.type(alpha, "holdfast rebuild")
    shop.redundant(alpha, beta)


@pytest.mark.part(3)
def test_two_bus_stores_are_lost(shop):
    alpha, beta, witness = shop.cluster
    shop.site.on_each(lambda one: one.run(LOSE_STORE), [beta, witness])
    shop.type(alpha, "holdfast rebuild --new-records")
    assert shop.starts(alpha) == 2
    shop.redundant(alpha, beta)


@pytest.mark.part(2)
def test_an_address_changes(shop):
    alpha, beta, _ = shop.cluster
    beta.run("sed -i /Address=/s,.2/,.7/, /etc/systemd/network/lan.network; networkctl reload")
    shop.type(alpha, "holdfast replace beta=")
    assert shop.starts(alpha) == 1
    beta.run(f"! ls {COPY}.replaced*")
    shop.redundant(alpha, beta)


@pytest.mark.part(1)
def test_a_disk_a_store_and_the_witness_are_lost_in_turn(shop):
    alpha, beta, witness = shop.cluster
    assert "gets a fresh copy" not in alpha.run(REPLACE.format("beta"))
    beta.run(f"rm {COPY}")
    assert "beta gets a fresh copy" in alpha.run(REPLACE.format("beta"))
    beta.run(f"rm -r /var/lib/holdfast/storage_replication/{GROUP}/* /var/lib/holdfast-bus/*")
    said = alpha.run(REPLACE.format("beta"))
    assert f"its old file is now {COPY}.replaced-" in said
    assert "its nats-server" in said
    shop.boot("blank", witness)
    alpha.run(REPLACE.format("witness"))
    assert shop.starts(alpha) == 1
    shop.redundant(alpha, beta)


@pytest.mark.part(3)
def test_a_new_witness_lacks_the_certificate_of_the_page(shop):
    alpha, beta, witness = shop.cluster
    copy = "cat /etc/holdfast/secrets/server.{pem,key} >/etc/page.pem"
    shop.site.on_each(lambda one: one.run(copy), [beta, witness])
    web = '[web]\nlisten = "address"\ncertificate = "/etc/page.pem"\nkey = "/etc/page.pem"'
    web += f'\nusers.ann.password = "scrypt$15$8$3${"0" * 32}${"0" * 64}"'
    alpha.run(f"""holdfast config show >new.toml; echo '\n{web}' >>new.toml
        holdfast config apply new.toml --yes""")
    shop.boot("blank", witness)
    alpha.does(REPLACE.format("witness"), within=900)
    missing = "witness serves no web page, because /etc/page.pem is missing"
    shop.site.until("a finding", lambda: missing in str(shop.status(alpha)["wrong"]), within=60)
    witness.run(copy)
    shop.healthy(alpha)


@pytest.mark.part(4)
def test_a_restart_that_grows_nothing_is_no_success(shop):
    shop.alpha.run("""mv /usr/sbin/resize2fs /root
        holdfast config show | sed s/3GiB/4GiB/ >new.toml""")
    apply = f"holdfast config apply new.toml --yes --restart {GROUP} --timeout 20"
    code, said = shop.alpha.does(apply)
    assert (code, "not done after 20 s: growing the file system" in said) == (1, True), said
    shop.serves()


@pytest.mark.part(1)
def test_the_commands_are_interrupted(shop):
    alpha, beta, witness = shop.cluster
    shop.destroy(alpha, witness)
    interrupted(beta, f"holdfast rescue {GROUP} --yes")
    shop.boot("blank", alpha, witness)
    interrupted(beta, "holdfast rebuild --yes")
    shop.serves()
    shop.boot("blank", alpha)
    interrupted(beta, REPLACE.format("alpha"))
    assert shop.starts(beta) == 2
    shop.redundant(beta, alpha)


@pytest.mark.part(2)
def test_the_main_site_is_lost(shop):
    alpha, beta, gamma, client = shop.alpha, shop.beta, shop.gamma, shop.client
    shop.boot("blank", gamma)
    with behind_link(gamma, shop.site.folder) as link, closing(Collector(OBSERVER)) as collector:
        beta.run(f"systemctl set-environment OTEL_EXPORTER_OTLP_ENDPOINT={collector.url}")
        shop.add_second_site()
        assert re.search(r"would lose the last [1-3] s", alpha.run("holdfast status"))
        assert "passed" in shop.type(alpha, "holdfast rehearse", "", "second-site.md")
        for target, address in (("gamma", DISTANT_ADDRESS), ("alpha", ADDRESS)):
            shop.type(alpha, f"holdfast switchover shop --to {target}", "", "second-site.md")
            client.address = address
            shop.serves()
            alpha.run("holdfast volume status --wait")

        link.cut()
        cut_at = time.time()
        alpha.cut_power()
        shop.serves()
        shop.site.until("the limit", lambda: "distant-lag-gamma" in str(shop.status(beta)["wrong"]))
        shown = int(re.search(r"would lose the last (\d+) s", beta.does("holdfast status")[1])[1])
        assert abs(time.time() - shown - cut_at) < 5
        assert "a rescue there would lose the last" in beta.run(PAGE)
        collector.metrics.clear()
        collector.wait_for_metrics(LOSS, 1, within=30)
        [point] = next(one for one in collector.metrics if one.name == LOSS).gauge.data_points
        assert abs(time.time() - point.as_double - cut_at) < 5
        shop.destroy(*shop.cluster)
        said = shop.type(gamma, "holdfast rescue")
        until = datetime.fromisoformat(re.search("every write up to (.+?),", said)[1]).timestamp()
        assert cut_at - 6 < until <= cut_at
        client.excuse_since(until)
        client.address = DISTANT_ADDRESS

        shop.old_machines_do_nothing(*shop.cluster)
        shop.site.until(
            "a cure", lambda: f"holdfast start {GROUP}" in str(shop.status(beta)), within=40
        )
        link.mend()
        shop.serves()
        shop.site.until("they know", lambda: "gamma has rescued" in str(shop.status(beta)["wrong"]))
        shop.boot("blank", *shop.cluster)
        said = shop.fails(gamma, f"{command('disaster.md', 'holdfast rebuild')} --yes", 1)
        assert f"`holdfast switchover {GROUP} --to alpha`" in said
        assert shop.starts(gamma) == 3
        shop.type(
            gamma, "holdfast switchover shop --to alpha", "--state /root/shop", "second-site.md"
        )
        client.address = ADDRESS
        shop.redundant(alpha, beta)


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_the_advice_leads_out(shop, seed):
    operator = advice.ShopOperator(shop, situation := advice.draw(seed))
    sys.stdout.write(f"\nseed {seed}: {situation}\n")
    try:
        operator.play()
        shop.serves()
    finally:
        shop.site.switched_off.clear()  # a fault of the owner may rightly end in its fence
    sys.stdout.write(f"seed {seed}: healthy after {operator.typed}\n")
