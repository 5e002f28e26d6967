"""The command lines for the service managers of guests. A service's name is never code. Pure."""

import base64
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Commands:
    """How one service is handled. The last command of `start` and of `restart` decides."""

    start: tuple[tuple[str, ...], ...]
    restart: tuple[tuple[str, ...], ...]
    state: tuple[str, ...]
    failed: str
    """What `state` prints once the service has ended and nothing starts it again."""


def systemd(unit: str) -> Commands:
    """For Linux. Without `reset-failed`, a unit that has reached its start limit is refused."""

    def systemctl(verb: str) -> tuple[str, ...]:
        return "systemctl", verb, "--", unit

    return Commands(
        start=(systemctl("start"),),
        restart=(systemctl("reset-failed"), systemctl("restart")),
        state=systemctl("is-active"),
        failed="failed",
    )


def windows(service: str) -> Commands:
    """For Windows. The name travels as Base64, since PowerShell parses all of its arguments."""
    encoded = base64.b64encode(service.encode()).decode()

    def powershell(statement: str) -> tuple[str, ...]:
        script = (
            "$ErrorActionPreference = 'Stop'; $WarningPreference = 'SilentlyContinue'; "
            f"$name = [Text.Encoding]::UTF8.GetString([Convert]::FromBase64String('{encoded}')); "
            f"try {{ {statement} }} catch {{ $_.Exception.Message; exit 1 }}"
        )
        return "powershell.exe", "-NoProfile", "-NonInteractive", "-Command", script

    return Commands(
        start=(powershell("Start-Service -Name $name"),),
        restart=(powershell("Restart-Service -Name $name -Force"),),
        state=powershell("(Get-Service -Name $name).Status.ToString()"),
        failed="Stopped",
    )
