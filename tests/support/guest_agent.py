"""A scripted QEMU guest agent of a Windows guest, which speaks the agent's protocol on a socket,
and the part of libvirt that stands between it and Holdfast."""

import asyncio
import base64
import json
import re
from pathlib import Path
from typing import Any

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm.states import State
from holdfast.kinds.vm.virsh import Domain

WHILE_FROZEN = {"guest-ping", "guest-info", "guest-fsfreeze-status", "guest-fsfreeze-thaw"}
COMMANDS = {
    *WHILE_FROZEN,
    "guest-get-osinfo",
    "guest-exec",
    "guest-exec-status",
    "guest-fsfreeze-freeze",
}


class WindowsAgent:
    """One service, `name`, which listens on `port` while it runs."""

    def __init__(self, name: str, port: int) -> None:
        self.name, self.port = name, port
        self.frozen, self.broken, self.loses_outcomes = False, False, False
        self.blocked: set[str] = set()
        self.cmdlets: list[str] = []
        self.scripts: list[str] = []
        self.asked: list[str] = []
        self._service: asyncio.Server | None = None
        self._outcomes: dict[int, dict[str, Any]] = {}

    async def start_service(self) -> None:
        if self._service is None:
            self._service = await asyncio.start_server(
                lambda _, writer: writer.close(), "127.0.0.1", self.port, reuse_port=True
            )

    def stop_service(self) -> None:
        if self._service is not None:
            self._service.close()
            self._service = None

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        request = json.loads(await reader.readline())
        try:
            answer = {"return": await self._do(request["execute"], request["arguments"])}
        except LookupError as error:
            answer = {"error": {"class": "GenericError", "desc": error.args[0]}}
        writer.write(json.dumps(answer).encode() + b"\n")
        writer.close()

    async def _do(self, command: str, arguments: dict[str, Any]) -> Any:
        self.asked.append(command)
        enabled = (WHILE_FROZEN if self.frozen else COMMANDS) - self.blocked
        if command not in enabled:
            raise LookupError(f"Command {command} has been disabled")
        match command:
            case "guest-info":
                listed = [{"name": one, "enabled": one in enabled} for one in sorted(COMMANDS)]
                return {"version": "108.0.2", "supported_commands": listed}
            case "guest-fsfreeze-status":
                return "frozen" if self.frozen else "thawed"
            case "guest-fsfreeze-freeze" | "guest-fsfreeze-thaw":
                self.frozen = command == "guest-fsfreeze-freeze"
                return 1
            case "guest-get-osinfo":
                return {"id": "mswindows", "name": "Microsoft Windows", "version-id": "2022"}
            case "guest-exec":
                code, text = await self._powershell(arguments["path"], arguments["arg"])
                pid, output = 4 * len(self.scripts), base64.b64encode(f"{text}\r\n".encode())
                self._outcomes[pid] = {"exitcode": code, "out-data": output.decode()}
                return {"pid": pid}
        if self.loses_outcomes or arguments["pid"] not in self._outcomes:
            raise LookupError("Invalid parameter 'pid'")
        return {"exited": True, **self._outcomes.pop(arguments["pid"])}

    async def _powershell(self, program: str, arguments: list[str]) -> tuple[int, str]:
        if program != "powershell.exe":
            raise LookupError("Failed to execute child process (No such file or directory)")
        self.scripts.append(script := arguments[-1])
        name = base64.b64decode(re.findall(r"FromBase64String\('(.*?)'\)", script)[0]).decode()
        self.cmdlets.append(cmdlet := re.findall(r"(\w+)-Service -Name \$name", script)[0])
        if name != self.name:
            return 1, f"Cannot find any service with service name '{name}'."
        if cmdlet == "Get":
            return 0, "Running" if self._service else "Stopped"
        if self.broken:
            return 1, "Failed to start service \x1b[31m" + "x" * 5000
        await self.start_service()
        return 0, ""


class RelayedDomain(Domain):
    """Passes commands to the agent at `socket`, and words failures as virsh does."""

    def __init__(self, socket: Path) -> None:
        super().__init__("erp")
        self._socket, self.seen, self.has_channel = socket, State("running", "booted"), True

    async def state(self) -> State:
        return self.seen

    async def do(self, command: str, *options: str, within: float | None = None) -> str:
        assert command == "qemu-agent-command"
        if not self.seen.running:
            raise ActionFailed("Requested operation is not valid: domain is not running")
        if not self.has_channel:
            raise ActionFailed("argument unsupported: QEMU guest agent is not configured")
        if not self._socket.exists():
            raise ActionFailed("Guest agent is not responding: QEMU guest agent is not connected")
        reader, writer = await asyncio.open_unix_connection(self._socket)
        try:
            writer.write(options[-1].encode() + b"\n")
            text = (await reader.readline()).decode()
        finally:
            writer.close()
        if error := json.loads(text).get("error"):
            name = json.loads(options[-1])["execute"]
            raise ActionFailed(f"unable to execute QEMU agent command '{name}': {error['desc']}")
        return text
