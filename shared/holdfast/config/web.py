"""`[web]` of the cluster file: who serves the page, where, and who may sign in. Pure."""

import re
from collections.abc import Collection, Iterator, Sequence
from ipaddress import ip_address, ip_network
from typing import Annotated, Literal
from urllib.parse import urlsplit

from msgspec import UNSET, Meta, UnsetType

from holdfast.config.problem import Problem, did_you_mean
from holdfast.events.fields import Name
from holdfast.sections import Port, Section

Right = Literal["look", "act"]
USER_NAME = r"^[A-Za-z0-9][A-Za-z0-9_.@-]{0,63}\Z"
PASSWORD_HASH = r"^scrypt\$1[4-7]\$8\$[1-9]\$[0-9a-f]{32}\$[0-9a-f]{64}\Z"
"""log2 of N, r, p, salt and hash. The bounds limit the memory and time of one sign-in."""
_URL = r"^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(:[0-9]{1,5})?/?\Z"
_File = Annotated[str, Meta(min_length=1, max_length=4096)]


class WebUser(Section, frozen=True, kw_only=True):
    """`[web.users.<name>]`: a person who may sign in. `holdfast web user` prints the table."""

    password: Annotated[str, Meta(max_length=200)]
    may: Right = "look"


class Web(Section, frozen=True, kw_only=True):
    """`[web]`: where [the page](web.md) is served."""

    places: Annotated[list[Name], Meta(max_length=4)] | UnsetType = UNSET
    listen: Literal["loopback", "address", "all"] = "loopback"
    port: Port = 8470
    urls: dict[Name, Annotated[str, Meta(max_length=300)]] = {}
    proxies: Annotated[list[Annotated[str, Meta(max_length=50)]], Meta(max_length=32)] = []
    certificate: _File | None = None
    key: _File | None = None
    users: Annotated[dict[str, WebUser], Meta(max_length=100)] = {}


def serving(web: Web | UnsetType, voters: Sequence[str]) -> list[str]:
    """The places that serve the page."""
    return list(voters[-2:] if web is UNSET or web.places is UNSET else web.places)


def own_certificate(web: Web | UnsetType, voters: Sequence[str], place: str) -> list[str]:
    """Return the files of `certificate` and `key`, if the place needs them for the page."""
    if web is UNSET or web.listen == "loopback" or place not in serving(web, voters):
        return []
    return [file for file in (web.certificate, web.key) if file]


def is_loopback(host: str) -> bool:
    """Whether a name or an address, without brackets, can only mean the machine that uses it."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def origin(url: str) -> str | None:
    """Scheme, host and port of a URL without a path, as a browser writes them; else None."""
    if not re.match(_URL, url):
        return None
    try:
        parts = urlsplit(url.lower())
        port = parts.port
    except ValueError:
        return None
    usual = {"http": 80, "https": 443}[parts.scheme]
    host = parts.netloc if port is None else parts.netloc.rpartition(":")[0]
    return f"{parts.scheme}://{host}" + ("" if port in (None, usual) else f":{port}")


def host_of(url: str) -> str:
    """The host of an origin, without brackets."""
    return urlsplit(url).hostname or ""


def web_problems(web: Web | UnsetType, places: Collection[str]) -> Iterator[Problem]:
    """What is wrong with the section, given the names of all places."""
    if web is UNSET:
        return
    named = {f"web.places[{index}]": name for index, name in enumerate(web.places or ())}
    for key, name in (named | {f"web.urls.{name}": name for name in web.urls}).items():
        if name not in places:
            problem = f"there is no place `{name}`"
            yield Problem(key=key, problem=problem, cure=did_you_mean(name, list(places)))
    if (web.certificate is None) != (web.key is None):
        key = "web.key" if web.key is None else "web.certificate"
        yield Problem(key=key, problem="missing", cure="give both `certificate` and `key`")
    yield from _proxies(web)
    yield from _users(web)
    yield from _exposure(web)


def _proxies(web: Web) -> Iterator[Problem]:
    for index, text in enumerate(web.proxies):
        key, cure = f"web.proxies[{index}]", 'name the proxy alone: "127.0.0.1", "10.0.0.0/28"'
        try:
            if ip_network(text).prefixlen == 0:
                yield Problem(key=key, problem="every browser could name any address", cure=cure)
        except ValueError:
            yield Problem(key=key, problem="not an IP address or a network", cure=cure)


def _users(web: Web) -> Iterator[Problem]:
    for name, user in web.users.items():
        if not re.match(USER_NAME, name):
            cure = "use at most 64 letters, digits and `_.@-`"
            yield Problem(key=f"web.users.{name}", problem="not a user's name", cure=cure)
        elif not re.match(PASSWORD_HASH, user.password):
            yield Problem(
                key=f"web.users.{name}.password",
                problem="not the hash of a password",
                cure=f"paste what `holdfast web user {name}` prints",
            )


def _exposure(web: Web) -> Iterator[Problem]:
    """Beyond loopback, whether directly or through a proxy, there is TLS and a sign-in."""
    exposed = web.listen != "loopback"
    for name, url in web.urls.items():
        key, found = f"web.urls.{name}", origin(url)
        if found is None:
            cure = 'write scheme, host and port, without a path: "https://ha1.example.org:8470"'
            yield Problem(key=key, problem="not the address of a page", cure=cure)
            continue
        remote = not is_loopback(host_of(found))
        exposed |= remote
        if found.startswith("http:") and (remote or web.listen != "loopback"):
            yield Problem(key=key, problem="beyond loopback it needs TLS", cure="write https://")
    if exposed and not web.users:
        yield Problem(
            key="web.urls" if web.listen == "loopback" else "web.listen",
            problem="beyond loopback the page needs a sign-in, and there is no user",
            cure="add the table that `holdfast web user NAME` prints",
        )


MEANINGS: dict[str, dict[str, str]] = {
    "Web": {
        "places": "the places that serve the page; default: the last two voters that are no light "
        "witnesses",
        "listen": "`address`: on the place's `address`; `all`: on every address of its machine. "
        "Both use TLS, and need `users`",
        "port": "places that would listen on the same address take the following ports, in the "
        "order of `places`",
        "urls": "by place, where browsers find its page, if that is a DNS name, a proxy or a "
        "tunnel on another port",
        "proxies": "the addresses or networks from which reverse proxies connect; only their "
        "`X-Forwarded-For` counts as the browser's address",
        "certificate": "a PEM file on each of these places; default: the place's `server.pem`",
        "key": "the PEM file with the key of `certificate`",
        "users": "by name. With users, looking needs a sign-in on loopback, too",
    },
    "WebUser": {
        "password": "its scrypt hash",
        "may": "`act` adds switchover, drain, maintenance and acknowledge",
    },
}
