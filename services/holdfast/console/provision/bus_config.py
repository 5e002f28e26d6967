"""The configuration of one place's nats-server, as text. Pure."""

from collections.abc import Iterable, Mapping

import msgspec

from holdfast.bus import elections, relay, reserved
from holdfast.bus.members import ASK, REMOVE, SYSTEM_USER
from holdfast.config.examination import monitor_host
from holdfast.config.model import ClusterFile
from holdfast.console.provision.permissions import PEOPLE, grant, users
from holdfast.errors import HoldfastError
from holdfast.keys.operators import OPERATOR, user_of
from holdfast.keys.pins import Pins
from holdfast.local.facts import KEYS_TAG
from holdfast.wire import MAX_PAYLOAD_BYTES

ROUTES_FILE = "routes.conf"

_ROUTE_PINGS = {
    False: ['  ping_interval: "1s"', "  ping_max: 3"],
    # Where another path may be up, the sooner a route is given up the better. A pool of connections
    # would leave some of them to an address that is lost.
    True: ['  ping_interval: "500ms"', "  ping_max: 2", "  pool_size: -1"],
}
"""Whether there are several networks to what the `cluster` section says of it."""


class TlsFiles(msgspec.Struct, frozen=True, kw_only=True):
    """Paths of a place's server certificate, its key, and the cluster's CA."""

    ca: str
    certificate: str
    key: str


def render(
    cluster: ClusterFile,
    place: str,
    public_keys: Mapping[str, str],
    *,
    store: str,
    tls: TlsFiles | None = None,
    pins: Pins | None = None,
) -> str:
    """The main file. It includes ROUTES_FILE, which lies beside it and holds a secret.

    `public_keys` maps every user of `permissions.users` to its nkey, and may name personal
    operators and second keys (`USER+other`). Raises HoldfastError when one is missing, or when a
    path cannot be written in NATS' syntax.
    """
    here = cluster.places()[place]
    keys = _keys(cluster, public_keys, pins)
    lines = [
        f"server_name: {quote(place)}",
        # The monitoring port shows it, so `holdfast doctor` learns which list was really loaded.
        *([f'server_tags: ["{KEYS_TAG}{pins.revision}"]'] if pins else []),
        f"host: {quote(listen_host(cluster, place))}",
        f"port: {here.bus.client_port}",
        f"http: {quote(f'{monitor_host(here.address)}:{here.bus.monitor_port}')}",
        f"max_payload: {MAX_PAYLOAD_BYTES}",
        "max_connections: 512",
        "max_subscriptions: 1000",
        "max_pending: 16MB",
        'write_deadline: "2s"',
        'ping_interval: "5s"',
        "ping_max: 2",
        *(_jetstream(store) if place in cluster.cluster.all_voters() else []),
        *_tls(tls, "", _client_pins(cluster, pins)),
        f"include {quote(ROUTES_FILE)}",
        "mappings {",
        *(f"  {quote(source)}: {quote(target)}" for source, target in relay.mappings().items()),
        "}",
        "authorization {",
        "  timeout: 2",
        "  users: [",
        *(line for user, key in keys for line in _user(user, key, [one for one, _ in keys])),
        "  ]",
        "}",
    ]
    return "\n".join(lines) + "\n"


def _jetstream(store: str) -> list[str]:
    """Only voters keep streams: else the loss of places without a vote could stop all writes."""
    return [
        "jetstream {",
        f"  store_dir: {quote(store)}",
        # NATS' default acknowledges writes that a loss of power then undoes.
        "  sync_interval: always",
        "  max_memory_store: 64MB",
        "  max_file_store: 4GB",
        "}",
    ]


def render_routes(
    cluster: ClusterFile,
    place: str,
    token: str,
    *,
    tls: TlsFiles | None = None,
    pins: Pins | None = None,
    peers: Mapping[str, str] | None = None,
    system: str | None = None,
) -> str:
    """The `cluster` section, for a file that few may read: whoever knows `token` is a server.

    Under TLS a server must also be in `pins`. `peers` has the tokens of places that demand another.
    With `system`, or else the token, deciders remove places without a vote from JetStream
    (`holdfast.bus.members`). A new password ends that user's open connections for sure: clients may
    have no pins, and at a reload some versions of nats-server compare them with the old ones.
    """
    here = cluster.places()[place]
    routes = []
    for name, other in cluster.places().items():
        if name != place and name in _admitted(cluster, pins):
            address = _host(other.address_in(_route_network(cluster, place, name)))
            theirs = (peers or {}).get(name, token)
            url = f"nats-route://route:{theirs}@{address}:{other.bus.route_port}"
            # A route that is closed with its old pin waits a second, unless its URL has changed.
            if tls and pins and name in pins.server:
                url += f"/{pins.server[name][0][:8]}"
            routes.append(f"    {quote(url)}")
    lines = [
        "cluster {",
        f"  name: {quote(cluster.cluster.name)}",
        f"  host: {quote(listen_host(cluster, place))}",
        f"  port: {here.bus.route_port}",
        "  no_advertise: true",
        *_ROUTE_PINGS[len(cluster.network_names()) > 1],
        f"  authorization {{ user: route, password: {quote(token)}, timeout: 2 }}",
        *_tls(tls, "  ", _route_pins(cluster, pins)),
        "  routes: [",
        *routes,
        "  ]",
        "}",
        "accounts {",
        "  $SYS {",
        "    users: [",
        f"      {{ user: {SYSTEM_USER}, password: {quote(system or token)}, permissions: {{",
        f"        publish: {_subjects([ASK, REMOVE, *elections.SUBJECTS])}",
        f"        subscribe: {_subjects(['_INBOX.>'])}",
        "      } }",
        "    ]",
        "    mappings {",
        *(f"      {quote(call)}: {quote(to)}" for call, to in reserved.system_mappings().items()),
        "    }",
        "  }",
        "}",
    ]
    return "\n".join(lines) + "\n"


def listen_host(cluster: ClusterFile, place: str) -> str:
    """Where a place's nats-server listens, which takes one address, or all of the machine's."""
    described = cluster.places()[place]
    if len(cluster.network_names()) == 1:
        return described.address
    return "::" if any(":" in address for address in described.all_addresses()) else "0.0.0.0"


def _route_network(cluster: ClusterFile, place: str, other: str) -> str:
    """The network over which a place calls another place's nats-server.

    Two servers keep one connection, whoever made it, and a server redials one address only. So the
    two of a pair call each other over different networks: if one is lost, one of them gets through.
    """
    networks, places = cluster.network_names(), list(cluster.places())
    return networks[0] if places.index(place) < places.index(other) else networks[:2][-1]


def quote(text: str) -> str:
    """A string of NATS' configuration language. Raises HoldfastError for control characters."""
    if any(ord(character) < 32 or ord(character) == 127 for character in text):
        raise HoldfastError(
            "holds a control character, which nats-server's configuration cannot express",
            place=repr(text),
            cure="use a name, address or path without it",
        )
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def _keys(
    cluster: ClusterFile, public_keys: Mapping[str, str], pins: Pins | None
) -> list[tuple[str, str]]:
    """Each user with each of its nkeys that count."""
    admitted, revoked = ["", *_admitted(cluster, pins)], pins.revoked if pins else []
    wanted = [user for user in users(cluster) if user.partition("@")[2] in admitted]
    for user in wanted:
        # A stored key folder may lack the page's keys, and the bus must start without them.
        if user not in public_keys and not user.startswith("web@"):
            cure = "run `holdfast init` for this cluster file"
            raise HoldfastError("has no key", place=f"bus user {user}", cure=cure)
    wanted += [one for one in public_keys if one.startswith(f"{OPERATOR}@") and "+" not in one]
    found = {
        key: user
        for user in wanted
        for name, key in public_keys.items()
        if user_of(name) == user and key not in revoked
    }
    return [(user, key) for key, user in found.items()]


def _user(user: str, key: str, everybody: list[str]) -> list[str]:
    allowed = grant(user, everybody)
    answers = '        allow_responses: { max: 1, expires: "30s" }'
    return [
        f"    # {user}",
        "    {",
        f"      nkey: {quote(key)}",
        "      permissions {",
        f"        publish: {_subjects(allowed.publish, allowed.denied)}",
        f"        subscribe: {_subjects(allowed.subscribe)}",
        *([answers] if allowed.answers else []),
        "      }",
        "    }",
    ]


def _subjects(allowed: Iterable[str], denied: Iterable[str] = ()) -> str:
    """An empty list of allowed subjects would allow everything."""
    quoted = ", ".join(quote(subject) for subject in allowed)
    if exceptions := ", ".join(quote(subject) for subject in denied):
        return f"{{ allow: [{quoted}], deny: [{exceptions}] }}"
    return f"{{ allow: [{quoted}] }}" if quoted else '{ deny: [">"] }'


def _admitted(cluster: ClusterFile, pins: Pins | None) -> list[str]:
    return [one for one in cluster.places() if pins is None or one not in pins.shut_out]


def _route_pins(cluster: ClusterFile, pins: Pins | None) -> list[str]:
    listed = pins.server if pins else {}
    return [pin for one in _admitted(cluster, pins) for pin in listed.get(one, ())]


def _client_pins(cluster: ClusterFile, pins: Pins | None) -> list[str]:
    listed = pins.client if pins else {}
    personal = [one for one in listed if one.startswith(f"{OPERATOR}@")]
    holders = [*_admitted(cluster, pins), *PEOPLE, *personal]
    return [pin for one in holders for pin in listed.get(one, ())]


def _tls(tls: TlsFiles | None, indent: str, pinned: list[str]) -> list[str]:
    if tls is None:
        return []
    listed = [f"{indent}    {quote(pin)}" for pin in pinned]
    return [
        f"{indent}tls {{",
        f"{indent}  ca_file: {quote(tls.ca)}",
        f"{indent}  cert_file: {quote(tls.certificate)}",
        f"{indent}  key_file: {quote(tls.key)}",
        f"{indent}  verify: true",
        f"{indent}  timeout: 2",
        *([f"{indent}  pinned_certs: [", *listed, f"{indent}  ]"] if pinned else []),
        f"{indent}}}",
    ]


def _host(address: str) -> str:
    return f"[{address}]" if ":" in address else address
