"""A closer look at a group for `holdfast try`: what may be in the way, and which versions are here.

Nothing of it keeps a node from running the group: that is `ability`'s, which says only what is
certain.
"""

import shutil
from urllib.parse import urlsplit

from holdfast import checks
from holdfast.checks import command
from holdfast.config.model import Check, CommandCheck, HttpCheck, Resource, TcpCheck
from holdfast.recovery.plan import GroupPlan
from holdfast.recovery.state import GroupState
from holdfast.structs import replace

WITHIN = 3.0
"""Seconds, for each of the two questions."""
_HERE = ("127.", "localhost", "::1")
_PACKAGES = """for file; do
    case $file in /usr/*) also=${file#/usr} ;; *) also=/usr$file ;; esac
    if command -v dpkg-query >/dev/null; then
        package=$(dpkg-query -S "$file" "$also" 2>/dev/null | head -n 1)
        [ -n "$package" ] && dpkg-query -W -f '${binary:Package} ${Version}|' "${package%%: *}"
    elif command -v rpm >/dev/null; then
        rpm -qf --qf '%{NAME} %{VERSION}-%{RELEASE}|' "$file" 2>/dev/null
    fi
done
:"""


async def obstacles(plan: GroupPlan, state: GroupState) -> list[str]:
    """What answers here in the place of a resource that is stopped: its port is taken."""
    if state.phase != "stopped":
        return []
    return [
        f"{name}: something else answers at {where}"
        for name, config in plan.resources.items()
        for check in config.checks
        if (where := _local(check)) and (await _run(check)).ok
    ]


async def versions(plan: GroupPlan) -> dict[str, str]:
    """The installed package that each resource is of, where a package manager knows it."""
    found = {name: await package_of(config) for name, config in plan.resources.items()}
    return {name: package for name, package in found.items() if package}


async def package_of(config: Resource) -> str:
    """Name and version; "" if no package manager knows it."""
    files = [path for file in config.files() if (path := shutil.which(file) or file)[0] == "/"]
    if not files:
        return ""
    ask = ["/bin/sh", "-c", _PACKAGES, "packages", *files]
    looked = await command.run(CommandCheck(command=ask, deadline=WITHIN))
    return looked.reason.partition(": ")[2].rstrip("|").replace("|", ", ")


def _local(check: Check) -> str:
    match check:
        case TcpCheck(host=host, port=port):
            where = f"{host}:{port}"
        case HttpCheck(url=url):
            host, where = urlsplit(url).hostname or "", url.split("@")[-1]
        case _:
            return ""
    return where if host.startswith(_HERE) else ""


async def _run(check: Check) -> checks.CheckResult:
    assert isinstance(check, checks.ActiveCheck)
    return await checks.run(replace(check, deadline=min(check.deadline, WITHIN)))
