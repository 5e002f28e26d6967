"""Looks at the machines and asks the groups, without Holdfast's help."""

import contextlib
import http.client
import re
import tomllib
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from tests.hosts.container import DebianContainer
from tests.system.year.model import ADDRESSES, DATA, UNITS, Model, View
from tests.system.year.outside import Outside

PORTS, APP_PORT = {"nginx": 80, "wiki": 8080}, 8081
_LOOK = f"""set +e
systemctl show --property=Id,ActiveState,InvocationID {" ".join(UNITS.values())} \
    $(ls /etc/systemd/system/*.wants | grep ^holdfast)
echo; echo --; ip -o -4 address; pgrep -af 'httpd .* /srv/[a]pp'
! grep -qE ' (/var/lib/postgresql|{DATA}) ' /proc/1/mountinfo ||
    echo "size $(timeout 2 stat -fc '%b %S' {DATA})"
"""


def look(model: Model, machines: Iterable[DebianContainer], outside: Outside, since: float) -> View:
    """Only a write that began after `since` counts as the database's answer."""
    on = [one for one in machines if one.powered and one.name in model.places]
    asked = [one for one in model.running if one != "database"]
    with ThreadPoolExecutor(10) as pool:
        pages = pool.map(_page, asked)
        reports = list(pool.map(lambda one: one.does(_LOOK)[1], on))
        answers = dict(zip(asked, pages, strict=True))
    began, host = outside.last_write
    answers["database"] = host if began > since else "no write"
    runs: dict[str, dict[str, str]] = {group: {} for group in ADDRESSES}
    addresses: dict[str, list[str]] = {group: [] for group in ADDRESSES}
    groups = {unit: group for group, unit in UNITS.items()}
    files, services, megabytes = {}, {}, 0
    for machine, report in zip(on, reports, strict=True):
        units, _, rest = report.partition("\n--\n")
        for block in units.strip().split("\n\n"):
            unit = dict(re.findall(r"^(\w+)=(.*)", block, re.MULTILINE))
            started = unit["InvocationID"] if unit["ActiveState"] == "active" else ""
            if unit["Id"] not in groups:
                services[machine.name, unit["Id"]] = started
            elif started:
                runs[groups[unit["Id"]]][machine.name] = started
        # The oldest process is the server; the others serve one request each.
        for pid, app in re.findall(r"^(\d+) \S*busybox httpd .* /srv/(app\d)", rest, re.MULTILINE):
            runs[app].setdefault(machine.name, f"boot {machine.boots}, process {pid}")
        for group, address in ADDRESSES.items():
            if f" {address}/" in rest:
                addresses[group].append(machine.name)
        if size := re.search(r"^size (\d+) (\d+)", rest, re.MULTILINE):
            megabytes = int(size[1]) * int(size[2]) >> 20
        for file in machine.files.glob("var/lib/holdfast/*/cluster.toml"):
            if (machine.name, f"holdfast@{file.parent.name}.service") in services:
                files[f"{machine.name}/{file.parent.name}"] = tomllib.loads(file.read_text())
    return View(answers, runs, addresses, files, services, megabytes)


def crashes(machine: DebianContainer) -> list[str]:
    """The failures of Holdfast's units that systemd has logged since the last call."""
    read = "journalctl --quiet --output=cat --cursor-file=/var/log/year.cursor _PID=1"
    found = re.findall(r"^holdfast\S+ Failed with result.*", machine.run(read), re.MULTILINE)
    return [f"{machine.name}: {one}" for one in found]


def _page(group: str) -> str:
    link = http.client.HTTPConnection(ADDRESSES[group], PORTS.get(group, APP_PORT), timeout=1)
    try:
        with contextlib.closing(link):
            link.request("GET", "/")
            return link.getresponse().read().decode().strip()
    except (OSError, http.client.HTTPException) as error:
        return repr(error)
