"""The record as evidence, as docs/security.md describes."""

import json

from tests.system.year.model import WITNESS
from tests.system.year.site import Site
from tests.system.year.table import step


def _found(site: Site, options: str = "") -> set[tuple[str, str]]:
    """Kind and place of each finding."""
    said = site.desk.run(f"holdfast audit verify --json {options} 2>audit.err || true")
    findings = json.loads(said)["findings"]
    return {(one["kind"], [*one["source"].split("/"), "", ""][2]) for one in findings}


def _damage(site: Site, options: str = "") -> set[tuple[str, str]]:
    """Return the findings other than missing proofs, which only some versions demand unasked."""
    return {(kind, place) for kind, place in _found(site, options) if kind != "unsigned"}


def _losses(site: Site) -> set[tuple[str, str]]:
    """A place that lost its disk began anew, and one that went back used numbers twice."""
    anew = {("second_beginning", place) for place in site.lost_disks}
    return anew | {("fork", place) for place in site.restored_disks}


def verify_backup(site: Site, folder: str) -> None:
    """With nothing but what the backup holds, it shows the losses and nothing else."""
    options = f"--file {folder}/record.jsonl"
    if site.model.version != "released":
        options += f" --heads {folder}/secrets/heads.json --secrets {folder}/secrets"
    found = _damage(site, options)
    assert found == _losses(site), found


@step(0)
def acknowledge_losses(site: Site) -> None:
    """Then every event is signed. It follows each backup, and ends each run."""
    losses = _losses(site)
    site.until(f"the audit finds just {losses}", lambda: _damage(site) == losses)
    places = {place for _, place in losses}
    site.acknowledged_disks |= places
    if {"beta", WITNESS} <= site.acknowledged_disks:
        # Both notifiers have lost heads, so nobody may remember what a former key signed last.
        places |= {place for _, place in _found(site, "--signed")}
    if places:
        site.desk.run(f"holdfast audit acknowledge {' '.join(sorted(places))} --reason 'a disk'")
    site.lost_disks.clear()
    site.restored_disks.clear()
    site.until("the audit finds every event signed", lambda: not _found(site, "--signed"))
    report = json.loads(site.desk.run("holdfast audit verify --json 2>audit.err"))
    assert len(report["heads"]) == 2, f"not both notifiers remember: {report['heads']}"
