"""Assigns a floating address of Hetzner Cloud, through its documented HTTP API."""

import asyncio
import json
from ipaddress import ip_network
from typing import Any

from holdfast import http_client
from holdfast.kinds.address.provider.base import Refused, Request
from holdfast.kinds.address.routing import Holder
from holdfast.local import cloud

ENDPOINT = "https://api.hetzner.cloud/v1"
_ANSWER_WITHIN, _POLL = 10.0, 0.5
_MOST_PAGES, _MOST_POLLS, _MOST_BYTES = 20, 120, 1 << 20


class FloatingAddress:
    """An IPv4 address, or one of a floating IPv6 network, which moves whole."""

    def __init__(self, request: Request) -> None:
        self._ip, self._server = request.ip, int(request.machine(cloud.HETZNER))
        self._endpoint = request.options.get("endpoint", ENDPOINT).rstrip("/")
        self._token = request.secret()
        if not (self._token.isascii() and self._token.isalnum()):
            raise Refused(f"{request.options['secret_file']} must hold the API token alone")

    async def check(self) -> tuple[Holder, str]:
        """Return the holder. If that is not this node, also see that its id is a server's."""
        server = (await self._find())["server"]
        if server == self._server:
            return Holder.HERE, f"server {server}"
        await self._call("GET", f"/servers/{self._server}")
        return (Holder.NOWHERE, "") if server is None else (Holder.ELSEWHERE, f"server {server}")

    async def claim(self) -> None:
        """Assign the address, and wait until that is done."""
        address = await self._find()
        if address["server"] == self._server:
            return
        actions, here = f"/floating_ips/{address['id']}/actions", {"server": self._server}
        try:
            await self._act(f"{actions}/assign", here)
        except Refused as error:
            if error.code != "floating_ip_assigned":
                raise
            await self._act(f"{actions}/unassign", {})
            await self._act(f"{actions}/assign", here)

    async def _find(self) -> Any:
        for page in range(1, _MOST_PAGES + 1):
            said = await self._call("GET", f"/floating_ips?per_page=50&page={page}")
            for address in said["floating_ips"]:
                if self._ip in ip_network(address["ip"], strict=False):
                    if address["blocked"]:
                        raise Refused(f"Hetzner has blocked {self._ip}: ask its support")
                    return address
            if not said["meta"]["pagination"]["next_page"]:
                break
        raise Refused(f"the token's project has no floating address {self._ip}: create it there")

    async def _act(self, path: str, body: dict[str, int]) -> None:
        action = (await self._call("POST", path, json.dumps(body).encode()))["action"]
        for _ in range(_MOST_POLLS):
            if action["status"] != "running":
                break
            await asyncio.sleep(_POLL)
            action = (await self._call("GET", f"/actions/{action['id']}"))["action"]
        if action["status"] != "success":
            why = (action["error"] or {}).get("message", "it has not ended")
            raise Refused(f"Hetzner's action {action['id']} has failed: {why}")

    async def _call(self, method: str, path: str, body: bytes = b"") -> Any:
        to = http_client.address(self._endpoint + path)
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        try:
            async with asyncio.timeout(_ANSWER_WITHIN):
                answer = await http_client.exchange(
                    to, method, headers, body, until=None, limit=_MOST_BYTES
                )
        except (OSError, http_client.NoAnswer) as error:
            raise Refused(f"{to.named} does not answer: {str(error) or 'timed out'}") from error
        if answer.status < 300:
            return json.loads(answer.body)
        try:
            refusal = json.loads(answer.body)["error"]
            code, text = refusal["code"], refusal["message"]
        except LookupError, TypeError, ValueError:
            code, text = "", "no reason is given"
        raise Refused(f"{method} {path} is answered with {answer.status}: {text}", code)
