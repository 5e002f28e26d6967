"""Routes an address in AWS with the program `aws`: by route tables, or as an elastic address."""

import asyncio
import json
import os
import re
import shutil
from typing import Any

from holdfast.kinds.address.provider.base import Refused, Request
from holdfast.kinds.address.routing import Holder
from holdfast.local import cloud, programs

_WITHIN = 60.0
_ERROR_CODE = re.compile(r"An error occurred \(([\w.]+)\)")
_Change = list[str]
"""The arguments of `aws ec2` for one change."""


class _Ec2:
    """The part that both ways share. A subclass says where the address is, and what moves it."""

    def __init__(self, request: Request) -> None:
        self._ip, self._options = request.ip, request.options
        self._instance = request.machine(cloud.AWS)
        self._environment = {**os.environ, "AWS_PAGER": "", "AWS_MAX_ATTEMPTS": "2"}
        if file := self._options.get("secret_file"):
            request.secret()  # `aws` would only say that it has no credentials
            self._environment["AWS_SHARED_CREDENTIALS_FILE"] = file
            self._environment["AWS_EC2_METADATA_DISABLED"] = "true"
        if shutil.which("aws") is None:
            raise Refused("the program `aws` is not installed: install the package awscli")

    async def check(self) -> tuple[Holder, str]:
        """Return the holder. If that is not this node, also try whether a claim is permitted."""
        others, changes = await self._survey()
        try:
            await asyncio.gather(*(self._call(*change, "--dry-run") for change in changes))
        except Refused as error:
            raise Refused(f"a claim would fail: {error}") from error
        if not changes:
            return Holder.HERE, self._instance
        return Holder.ELSEWHERE if others else Holder.NOWHERE, ", ".join(dict.fromkeys(others))

    async def claim(self) -> None:
        """Make the changes that are needed."""
        _, changes = await self._survey()
        await asyncio.gather(*(self._call(*change) for change in changes))

    async def _survey(self) -> tuple[list[str], list[_Change]]:
        """Return the other machines that have the address, and the changes that bring it here."""
        raise NotImplementedError

    async def _card(self) -> Any:
        """Return the instance's first network interface."""
        said = await self._call("describe-instances", "--instance-ids", self._instance)
        cards = said["Reservations"][0]["Instances"][0]["NetworkInterfaces"]
        return min(cards, key=lambda card: card["Attachment"]["DeviceIndex"])

    async def _call(self, *arguments: str) -> Any:
        command = ["aws", "ec2", *arguments, "--region", self._options["region"], "--output=json"]
        command += ["--cli-connect-timeout=3", "--cli-read-timeout=8"]
        if endpoint := self._options.get("endpoint"):
            command += ["--endpoint-url", endpoint]
        # This way `aws` stays in our process group, which a stop kills whole.
        ended = await asyncio.to_thread(
            programs.run_blocking, command, _WITHIN, self._environment, merged=False
        )
        if ended.ok:
            return json.loads(ended.text.strip() or "{}")
        found = _ERROR_CODE.search(ended.errors.decode(errors="replace"))
        if found and found[1] == "DryRunOperation":
            return {}
        if b"custom-process" in ended.errors:  # the rest is the output of a user's program
            raise Refused("the `credential_process` of aws has failed: run it by hand to see why")
        raise Refused(f"aws ec2 {arguments[0]}: {ended.last_line or ended.how}")


class RouteTables(_Ec2):
    """An address outside the VPC's ranges, with a route to the owner in each of the tables."""

    async def _survey(self) -> tuple[list[str], list[_Change]]:
        tables = self._options["table"].split(",")
        card, said = await asyncio.gather(
            self._card(), self._call("describe-route-tables", "--route-table-ids", *tables)
        )
        block, ours = f"{self._ip}/{self._ip.max_prefixlen}", card["NetworkInterfaceId"]
        if card["SourceDestCheck"]:
            raise Refused(
                f"AWS drops packets for {self._ip} at {self._instance}: run `aws ec2 "
                f"modify-network-interface-attribute --network-interface-id {ours} "
                f"--no-source-dest-check --region {self._options['region']}`"
            )
        key, flag = ("DestinationCidrBlock", "--destination-cidr-block")
        if self._ip.version == 6:
            key, flag = ("DestinationIpv6CidrBlock", "--destination-ipv6-cidr-block")
        routes = {table["RouteTableId"]: table["Routes"] for table in said["RouteTables"]}
        others, changes = [], []
        for table in tables:
            route = next((each for each in routes[table] if each.get(key) == block), None)
            if route and route.get("NetworkInterfaceId") == ours:
                continue
            if route:
                target = route.get("InstanceId") or route.get("NetworkInterfaceId")
                others.append(target or f"another target in {table}")
            verb = "replace-route" if route else "create-route"
            changes.append(
                [verb, "--route-table-id", table, flag, block, "--network-interface-id", ours]
            )
        return others, changes


class ElasticAddress(_Ec2):
    """A public address, which AWS translates to the owner's own private address."""

    async def _survey(self) -> tuple[list[str], list[_Change]]:
        card, said = await asyncio.gather(self._card(), self._call("describe-addresses"))
        addresses, ours = (
            {one["PublicIp"]: one for one in said["Addresses"]},
            card["NetworkInterfaceId"],
        )
        if (address := addresses.get(str(self._ip))) is None:
            raise Refused(f"the region has no elastic address {self._ip}: allocate it there")
        if address.get("NetworkInterfaceId") == ours:
            return [], []
        for ip, one in addresses.items():
            primary = one.get("PrivateIpAddress") in (None, card["PrivateIpAddress"])
            if one.get("NetworkInterfaceId") == ours and primary:
                raise Refused(
                    f"{self._instance} would lose its elastic address {ip}, since it can have only "
                    "one: release that one, or use a load balancer"
                )
        other = address.get("InstanceId") or address.get("NetworkInterfaceId")
        change = ["associate-address", "--allocation-id", address["AllocationId"]]
        change += ["--network-interface-id", ours, "--allow-reassociation"]
        return [other] if other else [], [change]
