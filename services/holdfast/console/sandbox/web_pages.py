"""The pages of a cluster on this machine: free ports for them, kept for every boot of a place."""

import contextlib
import importlib.util
import socket
from pathlib import Path

from holdfast.client.web_sites import URLS, Site, sites, url_of
from holdfast.config.model import ClusterFile
from holdfast.console.provision.files import folder, write

FILE = "web.urls"
"""Beside the places' folders. Absent: no page is served. Else the value of `URLS`, or nothing."""
NOT_INSTALLED = "the web page is not served: it needs `pip install 'holdfast[web]'`"


def prepare(cluster: ClusterFile, run_dir: Path, *, wanted: bool) -> dict[str, str]:
    """Decide whether and where pages are served; returns their URLs. Raises HoldfastError."""
    if not (wanted and installed()):
        (run_dir / FILE).unlink(missing_ok=True)
        return {}
    configured = sites(cluster, {})
    urls = {name: _free(site) for name, site in configured.items()}
    moved = any(urls[name] != site.url for name, site in configured.items())
    text = " ".join(f"{name}={url}" for name, url in urls.items()) if moved else ""
    write(folder(run_dir) / FILE, text)
    return urls


def installed() -> bool:
    """Whether the extra `web` is."""
    return all(map(importlib.util.find_spec, ("starlette", "uvicorn")))


def environment(run_dir: Path) -> dict[str, str] | None:
    """The variables of the web services; None if they are not to run."""
    try:
        return {URLS: (run_dir / FILE).read_text()}
    except FileNotFoundError:
        return None


def _free(site: Site) -> str:
    """The site's URL; with another port if its own is taken, by a second cluster perhaps."""
    if site.tls or site.url != url_of(site.host, site.port):
        return site.url  # somebody has chosen it
    family = socket.AF_INET6 if ":" in site.host else socket.AF_INET
    for port in (site.port, 0):
        with contextlib.suppress(OSError), socket.socket(family) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((site.host, port))
            return url_of(site.host, probe.getsockname()[1])
    return site.url  # the service says why it cannot listen
