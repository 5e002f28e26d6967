"""Makes and reads the key of every user of the bus, the route token, and certificates.

Nothing that exists is replaced. The register of public keys remembers users whose seeds were moved
to their places already, so a second run mints nothing for them.
"""

import secrets
from collections.abc import Mapping
from pathlib import Path

from holdfast.bus.credentials import urls
from holdfast.bus.members import ROUTE_TOKEN
from holdfast.config.model import ClusterFile
from holdfast.console.provision import certificates, key_list
from holdfast.console.provision.bus_config import ROUTES_FILE, TlsFiles, render, render_routes
from holdfast.console.provision.encryption import TlsMissing, has_tls, needs_tls
from holdfast.console.provision.files import folder, write
from holdfast.console.provision.operators import new_seed, reconcile
from holdfast.console.provision.permissions import PEOPLE, users
from holdfast.console.provision.unfinished import rotating
from holdfast.errors import HoldfastError
from holdfast.keys import operators, outdated, pins, route_tokens, signed_list
from holdfast.keys.operators import OPERATOR
from holdfast.parsing import text

REGISTER = operators.REGISTER
READER, SERVERS = "reader", "servers"
"""Beside the key for programs of others: where all nats-servers are."""


def seed_file(out: Path, user: str) -> Path:
    """Where a user's seed lies: `<place>/<service>.nk`, `operator/operator.nk`."""
    service, _, place = user.partition("@")
    return out / (place or service) / f"{service}.nk"


def initialise(
    cluster: ClusterFile,
    out: Path,
    *,
    tls: bool = False,
    renew: bool = False,
    names: Mapping[str, list[str]] | None = None,
) -> list[Path]:
    """Make what is missing under `out`; returns the files made.

    A new cluster that leaves loopback gets certificates without `tls`. One that exists must ask for
    them, since it cannot get TLS one machine at a time.

    `renew`: all certificates are made anew. `names` are further DNS names per place, for its
    certificate. Raises HoldfastError when the
    folder cannot be written or holds something that is not ours.
    """
    folder(out)
    fresh, had_tls = not key_list.read_register(out), has_tls(out)
    if needs_tls(cluster) and not (tls or had_tls):
        if not fresh:
            raise TlsMissing(out)
        tls = True
    shut_out = key_list.shut_out(out)
    places = {name: one for name, one in cluster.places().items() if name not in shut_out}
    made = _make_seeds(out, [u for u in users(cluster) if key_list.place_of(u) not in shut_out])
    reconcile(out, fresh=fresh and seed_file(out, OPERATOR) in made)
    token = _route_token(out / ROUTE_TOKEN)
    if renew:
        made += certificates.renew(places, PEOPLE, out, names or {}, everything=True)
    elif tls or (has_tls(out) and not all((seed.parent / "ca.pem").exists() for seed in made)):
        made += certificates.issue_missing(places, PEOPLE, out, names or {})
    for path in (out / place / ROUTE_TOKEN for place in places if (out / place).is_dir()):
        if not (path.exists() and rotating(out)):
            write(path, token)
    if not had_tls or (fresh and seed_file(out, OPERATOR) in made):
        key_list.begin(out)
    key_list.record(out)
    if (out / READER).is_dir():
        write(out / READER / SERVERS, ",".join(urls(cluster, tls=has_tls(out))) + "\n", 0o644)
    return made


def _make_seeds(out: Path, wanted: list[str]) -> list[Path]:
    made, register = [], key_list.read_register(out)
    for user in wanted:
        path = seed_file(out, user)
        if not path.exists() and user not in register:
            folder(path.parent)
            write(path, new_seed())
            made.append(path)
        if path.exists():
            register[user] = public_key(path)
    key_list.write_register(out, register)
    return made


def public_key(seed: Path) -> str:
    """The nkey that belongs to a seed file. Raises HoldfastError."""
    try:
        return signed_list.public_key(seed)
    except HoldfastError as error:
        raise HoldfastError(
            f"not a readable nkey seed: {error.__cause__}",
            place=str(seed),
            cure=f"restore it from its backup; or delete it and the user's line in {REGISTER}, run "
            "`holdfast init` again and copy the new files to every place",
        ) from error


def read_register(place_secrets: Path) -> dict[str, str]:
    """Public keys of all users, from a place's secrets folder. Raises HoldfastError."""
    register = key_list.read_register(place_secrets)
    if not register:
        raise HoldfastError(
            "no public keys here",
            place=str(place_secrets / REGISTER),
            cure="run `holdfast init` and copy the place's whole folder here",
        )
    return register


def read_route_token(place_secrets: Path) -> str:
    """The secret shared by the nats-servers. Raises HoldfastError."""
    return route_tokens.read(place_secrets).own


def server_tls(place_secrets: Path) -> TlsFiles | None:
    """The files of a place's nats-server, if the cluster has a CA."""
    if not (place_secrets / "ca.pem").exists():
        return None
    ca, certificate, key = (
        str((place_secrets / name).absolute()) for name in ("ca.pem", "server.pem", "server.key")
    )
    return TlsFiles(ca=ca, certificate=certificate, key=key)


def bus_files(cluster: ClusterFile, place: str, place_secrets: Path, store: str) -> dict[str, str]:
    """The configuration of a place's nats-server, by name of the file. Raises HoldfastError."""
    keys = read_register(place_secrets)
    outdated.refuse(place_secrets)
    listed_operators = operators.read(place_secrets)
    keys |= listed_operators.bus_users()
    keys |= {f"{user}+{key}": key for user, key in listed_operators.bus_keys()}
    tls, listed = server_tls(place_secrets), pins.read(place_secrets)
    tokens, system = route_tokens.read(place_secrets), pins.system_token(place_secrets)
    routes = render_routes(
        cluster, place, tokens.own, tls=tls, pins=listed, peers=tokens.peers, system=system
    )
    main = render(cluster, place, keys, store=store, tls=tls, pins=listed)
    return {ROUTES_FILE: routes, "nats.conf": main}


def _route_token(path: Path) -> str:
    if not path.exists():
        write(path, secrets.token_hex(32))
    return text.key_in(path).decode()
