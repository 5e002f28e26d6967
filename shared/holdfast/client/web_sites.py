"""Where each web service listens, and where a browser finds its page. Pure."""

from collections import Counter
from collections.abc import Mapping
from urllib.parse import urlsplit

import msgspec

from holdfast.config.model import ClusterFile
from holdfast.config.web import Web, host_of, is_loopback, origin, serving
from holdfast.errors import HoldfastError
from holdfast.structs import replace

URLS, LISTEN = "HOLDFAST_WEB_URLS", "HOLDFAST_WEB_LISTEN"
"""For a launcher that chooses or publishes the loopback ports itself: `holdfast up`, Compose."""


class Site(msgspec.Struct, frozen=True, kw_only=True):
    """The page of one place. `url` is an origin, without a trailing slash."""

    url: str
    host: str
    port: int
    tls: bool = False
    address: str = ""
    """The place's own, which a request may name instead of the host of `url`."""


def url_of(host: str, port: int, *, tls: bool = False) -> str:
    """The origin of a server."""
    url = f"{'https' if tls else 'http'}://{f'[{host}]' if ':' in host else host}:{port}"
    return origin(url) or url


def sites(cluster: ClusterFile, environment: Mapping[str, str]) -> dict[str, Site]:
    """The places that serve the page. Raises HoldfastError for a variable that cannot be used."""
    web = cluster.web or Web()
    tls = web.listen != "loopback"
    if not tls and environment.get(URLS, "").strip():
        return _launched(environment)
    found: dict[str, Site] = {}
    used: Counter[str] = Counter()
    for name in serving(web, cluster.full_voters()):
        if name not in cluster.places():
            continue  # removed from the cluster since the configuration was applied
        address = cluster.places()[name].address
        # Each its own port even on different machines, so that tunnels to all fit side by side.
        reached = address if tls or is_loopback(address) else "127.0.0.1"
        port = web.port + used[reached]
        used[reached] += 1
        url = origin(web.urls.get(name, "")) or url_of(reached, port, tls=tls)
        everywhere = "::" if ":" in address else "0.0.0.0"
        host = everywhere if web.listen == "all" else reached
        found[name] = Site(url=url, host=host, port=port, tls=tls, address=address.lower())
    return found


def _launched(environment: Mapping[str, str]) -> dict[str, Site]:
    found = {}
    for entry in environment[URLS].split():
        name, _, text = entry.partition("=")
        url = origin(text) or ""
        if not (url.startswith("http:") and is_loopback(host_of(url))):
            cure = (
                "write loopback addresses: alpha=http://127.0.0.1:8470 beta=http://127.0.0.1:8471"
            )
            raise HoldfastError(f"`{entry}` cannot be used", place=URLS, cure=cure)
        found[name] = Site(url=url, host=host_of(url), port=urlsplit(url).port or 80)
    if listen := environment.get(LISTEN, "").strip():
        url = origin(f"http://{listen}") or ""
        if not url:
            raise HoldfastError(
                f"`{listen}` cannot be used", place=LISTEN, cure="write 0.0.0.0:8470"
            )
        host, port = host_of(url), urlsplit(url).port or 80
        return {name: replace(one, host=host, port=port) for name, one in found.items()}
    return found
