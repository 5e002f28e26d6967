"""A service that stops answering for a cause that withholds its restart (I13)."""

import shutil
import time
from pathlib import Path
from typing import Any

import tomlkit

from tests.system.causes.stages import service
from tests.system.year.model import HOSTS
from tests.system.year.site import Site
from tests.system.year.table import step

GROUP, FOLDER, PORT = "spinner", "/srv/spinner", "8082"
REPORTED_WITHIN = 30.0
SERVICES_RESTART_AT = 45.0
ACTED_WITHIN = 100.0
"""Seconds: too few for a limit of a minute that the restart of the services has reset."""


def _add(file: Any) -> None:
    server = {
        "kind": "process",
        "command": ["/usr/bin/python3", "-I", f"{FOLDER}/service.py", "127.0.0.1", PORT, FOLDER],
        "checks": [{"kind": "http", "url": f"http://127.0.0.1:{PORT}/"}],
    }
    groups = file.setdefault("groups", tomlkit.table(is_super_table=True))
    groups[GROUP] = {"nodes": HOSTS, "resources": {"server": server}}


@step(1, after=lambda model: model.configured(), planned=False)
def spin(site: Site) -> None:
    folders = {host: site.machines[host].files / FOLDER.lstrip("/") for host in HOSTS}
    for folder in folders.values():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        shutil.copy(service.__file__, folder)
    site.apply(_add)
    if GROUP in site.removed:  # the manual: a name that is used again stays stopped
        site.desk.run(f"holdfast start {GROUP}", code=None)
    site.until(f"{GROUP} serves", site.healthy)
    (host,) = (one["owner"] for one in site.status()[1]["groups"] if one["group"] == GROUP)
    _spin(site, host, folders)
    site.until(f"{GROUP} serves again", site.healthy)
    site.desk.run(f"holdfast stop {GROUP}")
    site.removed.add(GROUP)
    site.apply(lambda file: file["groups"].pop(GROUP))


def _spin(site: Site, host: str, folders: dict[str, Path]) -> None:
    def starts() -> list[str]:
        return [file.read_text() for one in folders.values() for file in one.glob("pid")]

    def notified(kind: str, severity: str) -> bool:
        return any(
            (one["type"], one["subject"], one["severitytext"])
            == (f"holdfast.{kind}.v1", f"group/{GROUP}", severity)
            for one in site.outside.notifications[told:]
        )

    before, told, began = starts(), len(site.outside.notifications), time.monotonic()
    (folders[host] / "spin").touch()
    site.until("a person is told", lambda: notified("incident_opened", "critical"))
    assert (took := time.monotonic() - began) < REPORTED_WITHIN, f"told after {took:.0f} s"
    assert site.status()[0] != 0, f"`status` is healthy while {GROUP} does not answer"
    time.sleep(max(0.0, began + SERVICES_RESTART_AT - time.monotonic()))
    site.disturbs(places=[host])
    for unit in ("monitor", "recovery"):  # not at once, says the manual: that costs the lease
        site.machines[host].run(f"systemctl restart holdfast@{unit}")
    site.until(f"{GROUP} is started anew", lambda: starts() != before)
    assert (took := time.monotonic() - began) < ACTED_WITHIN, f"started anew after {took:.0f} s"
    assert not notified("incident_resolved", "info"), "the incident ended before the failure"
    site.until("its end is told", lambda: notified("incident_resolved", "info"))
