"""Asks vCenter or Proxmox VE whether a guest that an agent calls off has saved memory.

The address, the login and the API are those of fence_vmware_rest and fence_pve.
"""

import asyncio
import contextlib
import ssl
from base64 import b64encode
from typing import Any, Literal
from urllib.parse import quote, urlencode

import msgspec

from holdfast import http_client
from holdfast.fence_agents.login import Login
from holdfast.fence_agents.metadata import FenceError
from holdfast.local.tls import verifying

Power = Literal["on", "off", "saved"]
_VCENTER: dict[str, Power] = {"POWERED_ON": "on", "POWERED_OFF": "off", "SUSPENDED": "saved"}
_TLS = ("ssl", "ssl_secure", "ssl_insecure")
LOGOUT_WITHIN = 2.0


class _Refused(Exception):
    """The API answered with another status than 200."""


class _Api:
    """A JSON API, and the headers of its session."""

    def __init__(self, login: Login, *, tls: bool, port: str, root: str) -> None:
        host = login.host
        if ":" in host and not host.startswith("["):
            host = f"[{host}]"
        self._base = f"{'https' if tls else 'http'}://{host}:{login.get('ipport', port)}{root}/"
        self._context: ssl.SSLContext | None = None
        if login.flag("ssl_insecure"):
            self._context = http_client.unverified()
        self.headers = {"Accept": "application/json"}

    async def call(self, method: str, path: str, form: dict[str, str] | None = None) -> Any:
        if self._context is None:  # reading the system's certificates takes a while
            self._context = await asyncio.to_thread(verifying)
        kind = {"Content-Type": "application/x-www-form-urlencoded"} if form else {}
        answer = await http_client.exchange(
            http_client.address(self._base + path),
            method,
            self.headers | kind,
            urlencode(form or {}).encode(),
            context=self._context,
            until=None,
        )
        if answer.status != 200:
            raise _Refused(f"{method} {path}: status {answer.status}")
        return msgspec.json.decode(answer.body) if answer.body else None


async def power(login: Login, guest: str, *, proxmox: bool, discard: bool = False) -> Power:
    """The guest's state. `discard`: power a suspended guest of vCenter off first.

    Raises FenceError.
    """
    try:
        async with asyncio.timeout(login.timeout):
            return await (_proxmox(login, guest) if proxmox else _vcenter(login, guest, discard))
    except (_Refused, OSError, http_client.NoAnswer) as error:
        why = str(error) or f"no answer within {login.timeout:g} s"
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        why = "the answer is not understood"
    cure = "check the device's address, TLS options and the rights of its user"
    problem = f"cannot tell whether {guest} is suspended ({why[:120]}): {cure}"
    raise FenceError(problem, place=login.host, cure=cure)


async def _vcenter(login: Login, guest: str, discard: bool) -> Power:
    tls = any(name in login.order for name in _TLS)  # the agent does not look at their values
    api = _Api(login, tls=tls, port="443" if tls else "80", root=login.get("api_path", "/rest"))
    pair = f"{login.get('username')}:{await login.password()}"
    api.headers["Authorization"] = f"Basic {b64encode(pair.encode()).decode()}"
    session = (await api.call("POST", "com/vmware/cis/session"))["value"]
    del api.headers["Authorization"]
    api.headers["vmware-api-session-id"] = session
    try:
        found = (await api.call("GET", f"vcenter/vm?filter.names={quote(guest)}"))["value"]
        if len(found) != 1:
            raise _Refused(f"{len(found)} virtual machines have that name")
        path = f"vcenter/vm/{quote(found[0]['vm'], safe='')}/power"
        if discard and found[0]["power_state"] == "SUSPENDED":
            await api.call("POST", f"{path}/stop")
        return _VCENTER[(await api.call("GET", path))["value"]["state"]]
    finally:
        with contextlib.suppress(_Refused, OSError, ValueError, http_client.NoAnswer):
            async with asyncio.timeout(LOGOUT_WITHIN):
                await api.call("DELETE", "com/vmware/cis/session")


async def _proxmox(login: Login, guest: str) -> Power:
    api = _Api(login, tls=True, port="8006", root="/api2/json")
    form = {"username": login.get("username", "root@pam"), "password": await login.password()}
    ticket = (await api.call("POST", "access/ticket", form))["data"]["ticket"]
    api.headers["Cookie"] = f"PVEAuthCookie={ticket}"
    for node in (await api.call("GET", "nodes"))["data"]:
        if node.get("status") == "offline":
            continue
        path = f"nodes/{node['node']}/{login.get('vmtype', 'qemu')}/{guest}/status/current"
        try:
            status = (await api.call("GET", path))["data"]
        except _Refused:
            continue  # only the node that has the guest answers for it
        if status["status"] != "stopped":
            return "on"
        if status.get("lock") == "migrate":
            raise _Refused("it is being migrated")
        return "saved" if status.get("lock") in ("suspended", "suspending") else "off"
    raise _Refused("no node answers for it")
