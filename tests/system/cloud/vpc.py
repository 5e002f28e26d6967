"""A VPC: each host has a subnet of its own, and the router and the power follow the emulator moto.

The site's network has no way out. Every `aws` gets its endpoint, its keys and its instance, and
AWS_EC2_METADATA_DISABLED by the option `secret_file`. The router counts what is sent anywhere else.
"""

import contextlib
import json
import re
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlencode
from xml.etree import ElementTree

from tests.hosts.container import DebianContainer
from tests.hosts.network import HERE_OCTET, LAN
from tests.support import lab
from tests.support.cache import cached, run
from tests.support.waiting import wait_for
from tests.system.apps.site import Site

REGION, API, PORT = "eu-central-1", f"10.9.{LAN}.{HERE_OCTET}", 8001
PRIVATE, ELASTIC = "192.168.100.10", "198.51.100.10"
AGENT = Path(__file__).with_name("fence_emulator")
_MOTO = ("moto[ec2]==5.2.7", "flask", "flask-cors")
_MOTO_PORT = 5000
_SIGNED = f"AWS4-HMAC-SHA256 Credential=test/20260101/{REGION}/ec2/aws4_request, Signature=0"
_RULES = f"""
table ip vpc {{
    map elastic {{ type ipv4_addr : ipv4_addr; }}
    counter strays {{ }}
    chain watch {{
        type filter hook prerouting priority -300
        ip daddr != {{ 10.9.0.0/16, 127.0.0.0/8, 224.0.0.0/4, {PRIVATE}, {ELASTIC} }} \
            counter name strays drop
    }}
    chain theirs {{ type nat hook prerouting priority -100; dnat to ip daddr map @elastic; }}
    chain ours {{ type nat hook output priority -100; dnat to ip daddr map @elastic; }}
}}"""


class RoutedHost(DebianContainer):
    """Its frames reach only the router."""

    @property
    def subnet(self) -> str:
        return f"10.9.{10 + self.octet}"

    def address(self, network: int = LAN) -> str:
        return f"{self.subnet}.{10 + self.octet}" if network == LAN else super().address(network)

    def plug_in(self, *networks: int) -> None:
        super().plug_in(*networks)
        self._isolate()

    def _set_up(self, root: Path) -> None:
        super()._set_up(root)
        file = root / "etc/systemd/network/lan.network"
        file.write_text(file.read_text().replace(API, f"{self.subnet}.{HERE_OCTET}"))

    def _wire(self, own: str) -> None:
        super()._wire(own)
        self._isolate()

    def _isolate(self) -> None:
        port = ("dev", self._port(LAN), "isolated", "on")
        lab.run("bridge", "-n", self.namespace, "link", "set", *port)


class Vpc:
    """The API that the hosts see is moto behind a front, which adds dry runs, rights and faults."""

    def __init__(self, site: Site) -> None:
        self._site, self._lock = site, threading.RLock()
        self.dead = False
        self.may_only_read: set[str] = set()
        """The addresses of the hosts whose keys may change nothing."""
        self.changes: list[dict[str, str]] = []
        """The requests that have changed something."""
        self.instances: dict[str, str] = {}
        self.cards: dict[str, str] = {}
        vpc = self.call("CreateVpc", CidrBlock="10.9.0.0/16").findtext(".//vpcId")
        self.tables = [
            self.call("CreateRouteTable", VpcId=vpc).findtext(".//routeTableId") for _ in range(2)
        ]
        for host, zone in zip(site.places, "abc", strict=True):
            where = {"CidrBlock": f"{host.subnet}.0/24", "AvailabilityZone": REGION + zone}
            subnet = self.call("CreateSubnet", VpcId=vpc, **where).findtext(".//subnetId")
            what = {"ImageId": "ami-12345678", "MinCount": "1", "MaxCount": "1"}
            made = self.call(
                "RunInstances", SubnetId=subnet, PrivateIpAddress=host.address(), **what
            )
            self.instances[host.name] = made.findtext(".//instanceId")
            self.cards[host.name] = made.findtext(".//networkInterfaceId")
            self._ip("address", "add", f"{host.subnet}.{HERE_OCTET}/24", "dev", f"net{LAN}")
        self.call("AllocateAddress", Domain="vpc", Address=ELASTIC)
        self._ip("route", "add", ELASTIC, "dev", f"net{LAN}")
        settings = ["ip_forward=1", f"conf.net{LAN}.send_redirects=0", "conf.all.send_redirects=0"]
        self._inside("sysctl", "-w", *(f"net.ipv4.{setting}" for setting in settings))
        # With br_netfilter a translated packet would be bridged, which the isolation forbids.
        self._inside("sysctl", "--ignore", "-w", "net.bridge.bridge-nf-call-iptables=0")
        self._inside("nft", _RULES)

    def options(self) -> str:
        """The options of `routed_by` that tie `aws` to this emulator."""
        ids = " ".join(f"id.{name}={instance}" for name, instance in self.instances.items())
        return f"endpoint=http://{API}:{PORT} secret_file=/root/aws-keys {ids}"

    def call(self, action: str, **given: str) -> ElementTree.Element:
        """Ask moto itself, as somebody at the provider's console does."""
        status, said = self._ask({"Action": action, "Version": "2016-11-15", **given})
        assert status == 200, said
        return ElementTree.fromstring(re.sub(rb' xmlns="[^"]*"', b"", said))

    def change(self, request: dict[str, str]) -> tuple[int, bytes]:
        """Carry a request out, and let the router and the power follow."""
        with self._lock:
            answer = self._ask({"Version": "2016-11-15", **request})
            self.changes.append(request)
            self._follow()
            if request["Action"] == "StopInstances":
                (name,) = (n for n, i in self.instances.items() if i == request["InstanceId.1"])
                self._site[name].cut_power()
            return answer

    def start(self, host: DebianContainer) -> None:
        """Start a stopped instance."""
        self.call("StartInstances", **{"InstanceId.1": self.instances[host.name]})
        host.boot()

    def routed_to(self) -> list[str | None]:
        """The node to which each table routes the private address."""
        nodes = {card: name for name, card in self.cards.items()}
        found = dict.fromkeys(self.tables)
        for table in self.call("DescribeRouteTables").iterfind("routeTableSet/item"):
            for route in table.iterfind("routeSet/item"):
                if route.findtext("destinationCidrBlock") == f"{PRIVATE}/32":
                    card = route.findtext("networkInterfaceId")
                    found[table.findtext("routeTableId")] = nodes.get(card)
        return list(found.values())

    def strays(self) -> int:
        """How many packets the hosts have sent to an address outside the site."""
        said = json.loads(self._inside("nft", "--json", "list", "counter", "ip", "vpc", "strays"))
        return said["nftables"][-1]["counter"]["packets"]

    def answer(self, sender: str, request: dict[str, str]) -> tuple[int, bytes]:
        if self.dead:
            return _error(503, "Unavailable")
        if request["Action"].startswith("Describe"):
            with self._lock:
                return self._ask(request)
        if sender in self.may_only_read:
            return _error(403, "UnauthorizedOperation")
        if request.get("DryRun") == "true":  # moto would carry out some of these
            return _error(412, "DryRunOperation")
        return self.change(request)

    def _follow(self) -> None:
        if node := self.routed_to()[0]:
            self._ip("route", "replace", PRIVATE, "via", self._site[node].address())
        else:
            self._ip("route", "replace", "unreachable", PRIVATE)
        card = self.call("DescribeAddresses").findtext(".//networkInterfaceId")
        rules = "flush map ip vpc elastic"
        for name in (name for name, its in self.cards.items() if its == card):
            rules += f"; add element ip vpc elastic {{ {ELASTIC} : {self._site[name].address()} }}"
        self._inside("nft", rules)

    def _ask(self, request: dict[str, str]) -> tuple[int, bytes]:
        headers = {"Authorization": _SIGNED, "Content-Type": "application/x-www-form-urlencoded"}
        link = HTTPConnection("127.0.0.1", _MOTO_PORT, timeout=120)
        with lab.inside(self._site.alpha.namespace), contextlib.closing(link):
            link.request("POST", "/", urlencode(request), headers)
            answer = link.getresponse()
            return answer.status, answer.read()

    def _ip(self, *words: str) -> None:
        lab.run("ip", "-n", self._site.alpha.namespace, *words)

    def _inside(self, *command: str) -> str:
        argv = ["ip", "netns", "exec", self._site.alpha.namespace, *command]
        return subprocess.run(argv, stdout=subprocess.PIPE, check=True, timeout=60).stdout.decode()


def _error(status: int, code: str) -> tuple[int, bytes]:
    error = f"<Error><Code>{code}</Code><Message>{code}</Message></Error>"
    return status, f"<Response><Errors>{error}</Errors><RequestID>0</RequestID></Response>".encode()


def _moto() -> Path:
    with cached("moto", *_MOTO) as (folder, missing):
        if missing:
            run(sys.executable, "-m", "venv", folder / "venv")
            run(folder / "venv/bin/pip", "install", "--quiet", *_MOTO)
    return folder / "venv/bin/moto_server"


@contextlib.contextmanager
def opened(site: Site) -> Iterator[Vpc]:
    """The site's hosts must be RoutedHosts, and the calling thread must be in their network."""
    log = site.folder / "moto.log"
    environment = {"AWS_EC2_METADATA_DISABLED": "true", "MOTO_EC2_LOAD_DEFAULT_AMIS": "false"}
    argv = [_moto(), "--host=127.0.0.1", f"--port={_MOTO_PORT}"]

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            status, said = vpc.answer(self.client_address[0], dict(parse_qsl(body)))
            with contextlib.suppress(OSError):  # the sender has lost its power
                self.send_response_only(status)
                self.send_header("Content-Length", str(len(said)))
                self.end_headers()
                self.wfile.write(said)

    with contextlib.ExitStack() as stack:
        output = stack.enter_context(log.open("w"))
        stack.enter_context(lab.inside(site.alpha.namespace))
        moto = subprocess.Popen(argv, env=environment, stdout=output, stderr=output)
        stack.enter_context(moto)
        stack.callback(moto.kill)
        wait_for(lambda: "Running on" in log.read_text(), "moto listens", 120)
        vpc = Vpc(site)
        front = stack.enter_context(ThreadingHTTPServer((API, PORT), Handler))
        threading.Thread(target=front.serve_forever, daemon=True).start()
        stack.callback(front.shutdown)
        yield vpc
