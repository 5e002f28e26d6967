"""Management boards on 127.0.0.1: OpenIPMI's simulator, and a Redfish service over TLS."""

import asyncio
import contextlib
import json
import shutil
import ssl
import subprocess
from base64 import b64encode
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from holdfast.config.model import FenceDevice
from tests.support.nats import free_ports

USER, PASSWORD = "holdfast", "on-one-line"
WARM, HOT = 75, 85
"""Degrees above the warning and the critical threshold of the sensor `CPU Temp`."""
_LAN = f"""\
name "board"
set_working_mc 0x20
  startlan 1
    addr 127.0.0.1 {{port}}
    priv_limit admin
    allowed_auths_admin none md5 straight
    guid a123456789abcdefa123456789abcdef
  endlan
  chassis_control "{{control}}"
  user 2 true "{USER}" "{PASSWORD}" admin 10 none md5 straight
"""


def _record(kind: int, body: list[int], name: str) -> str:
    """A sensor data record of IPMI 2.0, section 43."""
    body = [*body, 0xC0 | len(name), *name.encode()]
    return "main_sdr_add 0x20 " + " ".join(map(hex, [0, 0, 0x51, kind, len(body), *body]))


_HEAT = [0x20, 0, 1, 3, 1, 0x7F, 0x68, 1, 1, 0, 0, 0, 0x70, 0x38, 0x38, 0, 1, 0, 0, 1]
_HEAT += [0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 0, 90, 80, 70, 0, 0, 0, 0, 0, 0, 0, 0]
_SUPPLY = [0x20, 0, 2, 10, 1, 0x67, 0x40, 8, 0x6F, 15, 0, 15, 0, 15, 0, 0xC0, *[0] * 10]
# Each sensor reads a file: ipmi_sim 2.0.37 does not report a value that a command has set.
_COMMANDS = f"""\
mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
sensor_add 0x20 0 1 1 1 poll 100 file "heat"
{_record(1, _HEAT, "CPU Temp")}
sensor_set_threshold 0x20 0 1 settable 111000 90 80 70 0 0 0
sensor_set_event_support 0x20 0 1 enable scanning per-state {" ".join(["000111111000000"] * 4)}
sensor_add 0x20 0 2 8 0x6f poll 100 file "supply"
{_record(2, _SUPPLY, "PS1 Status")}
sensor_set_event_support 0x20 0 2 enable scanning per-state {" ".join(["000000000001111"] * 4)}
mc_enable 0x20
"""


def discrete_sensors(states: list[tuple[int, int, int]]) -> str:
    """Commands for further sensors, named `TYPE.EVENT.BIT` by their type, event type and state."""
    lines = []
    for number, (kind, event, bit) in enumerate(states, start=3):
        body = [0x20, 0, number, 7, 1, 0x67, 0x40, kind, event, *[255, 127] * 3, 0xC0, *[0] * 10]
        masks = " ".join(["1" * 15] * 4)
        lines += [
            f'sensor_add 0x20 0 {number} {kind} {event} poll 100 file "one" mult={1 << bit}',
            _record(2, body, f"{kind:02x}.{event:02x}.{bit}"),
            f"sensor_set_event_support 0x20 0 {number} enable scanning per-state {masks}",
        ]
    return "".join(f"{line}\n" for line in lines)


def _secret_file(folder: Path) -> str:
    (folder / "secret").write_text(f"username={USER}\npassword={PASSWORD}\n")
    return str(folder / "secret")


class IpmiBoard:
    """Has the sensors `CPU Temp` and `PS1 Status`. A change takes effect a moment later."""

    def __init__(
        self, process: asyncio.subprocess.Process, device: FenceDevice, folder: Path
    ) -> None:
        self.process, self.device, self._folder = process, device, folder

    def heat(self, degrees: int) -> None:
        (self._folder / "heat").write_text(str(degrees))

    def fail_supply(self) -> None:
        (self._folder / "supply").write_text("3")  # the bits "present" and "failed"


@contextlib.asynccontextmanager
async def ipmi_board(folder: Path, more: str = "") -> AsyncIterator[IpmiBoard]:
    """A simulator that may still be starting. Skips the test without its programs."""
    if shutil.which("ipmi_sim") is None or shutil.which("ipmitool") is None:
        pytest.skip("Debian's packages openipmi and ipmitool are not installed")
    (port,) = free_ports(1)
    control = folder / "control"
    control.write_text("#!/bin/sh\necho power:1\n")  # for the fence agent: the host is on
    control.chmod(0o755)
    (folder / "lan.conf").write_text(_LAN.format(port=port, control=control))
    (folder / "commands").write_text(_COMMANDS + more)
    for name, value in ("heat", "40"), ("supply", "1"), ("one", "1"):
        (folder / name).write_text(value)
    options = {"ip": "127.0.0.1", "ipport": str(port), "lanplus": "1", "cipher": "3"}
    device = FenceDevice(agent="fence_ipmilan", options=options, secret_file=_secret_file(folder))
    words = ["-c", folder / "lan.conf", "-f", folder / "commands", "-s", folder / "state"]
    with (folder / "log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(
            "ipmi_sim", *map(str, words), cwd=folder, stdin=subprocess.PIPE, stdout=log, stderr=log
        )
    try:
        yield IpmiBoard(process, device, folder)
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


def part(name: str, health: str = "OK", state: str = "Enabled", **more: object) -> dict[str, Any]:
    """A part of a Redfish resource."""
    return {"Name": name, "Status": {"Health": health, "State": state}, **more}


def link(path: str) -> dict[str, str]:
    return {"@odata.id": f"/redfish/v1/{path}"}


class RedfishBoard:
    """Serves `resources`, by their paths below /redfish/v1/, to those who know the password."""

    device: FenceDevice

    def __init__(self, certificate: Path) -> None:
        self.certificate = certificate
        self.asked: list[str] = []
        self.resources: dict[str, Any] = {
            "": {"Systems": link("Systems")},
            "Systems": {"Members": [link("Systems/1")]},
            "Systems/1": part("System", PowerState="On", Links={"Chassis": [link("Chassis/1")]}),
            "Chassis/1": {"Power": link("Power"), "Thermal": link("Thermal")},
            "Power": {"PowerSupplies": [part("PS1"), part("PS2")]},
            "Thermal": {"Temperatures": [part("CPU Temp", ReadingCelsius=40)]},
        }

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            head = await reader.readuntil(b"\r\n\r\n")
            self.asked.append(head.split()[1].decode()[len("/redfish/v1/") :])
            found = self.resources.get(self.asked[-1])
            status = 200 if found else 404
            if b64encode(f"{USER}:{PASSWORD}".encode()) not in head:
                status, found = 401, None
            body = json.dumps(found).encode()
            writer.write(
                b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n" % (status, len(body)) + body
            )


@contextlib.asynccontextmanager
async def redfish_board(folder: Path) -> AsyncIterator[RedfishBoard]:
    """A service with a certificate that it has signed itself."""
    if shutil.which("openssl") is None:
        pytest.skip("openssl is not installed")
    board, key = RedfishBoard(folder / "board.crt"), folder / "board.key"
    words = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=board"
    words += f" -addext subjectAltName=IP:127.0.0.1 -keyout {key} -out {board.certificate}"
    await asyncio.to_thread(subprocess.run, words.split(), check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(board.certificate, key)
    server = await asyncio.start_server(board.serve, "127.0.0.1", 0, ssl=context)
    port = server.sockets[0].getsockname()[1]
    options = {"ip": "127.0.0.1", "ipport": str(port), "ssl_insecure": "1"}
    board.device = FenceDevice(
        agent="fence_redfish", options=options, secret_file=_secret_file(folder)
    )
    with contextlib.closing(server):
        yield board
