"""A cluster whose votes and records are all outside the guests, at three witnesses on this machine.

A guest has one slow processor. With systemd and a real service it has no time left for a vote.
"""

import contextlib
import re
import subprocess

from tests.hosts.network import HERE_OCTET, LAN
from tests.support import lab
from tests.system.storage.cluster import BIN, WITNESS, Cluster

VOTERS = {
    name: f"10.9.{LAN}.{HERE_OCTET - number}"
    for number, name in enumerate((WITNESS, "second", "third"))
}


def voting(text):
    """A cluster file with these voters in place of its own."""
    places = [f'[witnesses.{name}]\naddress = "{address}"' for name, address in VOTERS.items()]
    text = re.sub(r"\[witnesses.witness\]\n.*", "\n".join(places), text)
    return re.sub(r"voters = .*", f"voters = {list(VOTERS)}", text)


@contextlib.contextmanager
def running(folder, text, hosts):
    """As `Cluster.running`, and with certificates, which replicated volumes need."""
    (folder / "cluster.toml").write_text(text)
    _holdfast(folder, "init --tls --out secrets")
    with contextlib.ExitStack() as ending:
        with lab.inside(hosts[0].namespace):
            for name in VOTERS.keys() - {WITNESS}:
                _start_voter(folder, name, ending)
        yield ending.enter_context(Cluster.running(folder, text, hosts))


def _start_voter(folder, name, ending):
    home, secrets = folder / name, folder / "secrets" / name
    (home / "state").mkdir(parents=True)
    lab.run("ip", "address", "add", f"{VOTERS[name]}/24", "dev", f"net{LAN}")
    _holdfast(folder, f"bus-config --place {name} --secrets {secrets} --store {home} --out {home}")
    environment = {
        "HOLDFAST_CONFIG": folder / "cluster.toml",
        "HOLDFAST_PLACE": name,
        "HOLDFAST_STATE": home / "state",
        "HOLDFAST_SECRETS": secrets,
    }
    log = ending.enter_context((home / "log").open("wb"))
    for command in (
        [BIN / "nats-server", "-c", home / "nats.conf", "--http_port", "-1"],
        [BIN / "python", "-m", "holdfast.failover_decider"],
    ):
        process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        ending.callback(ending.enter_context(process).kill)


def _holdfast(folder, arguments):
    command = [BIN / "holdfast", *arguments.split(), "--config", "cluster.toml"]
    subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL, timeout=60)
