"""Copies of the database's volume that fall behind, go back in time or are damaged."""

import hashlib
import os
import tomllib
from dataclasses import replace
from pathlib import Path

from tests.support import disks
from tests.system.year.model import DATA, HOSTS, Model
from tests.system.year.site import Site
from tests.system.year.steps.accidents import lose, reboot
from tests.system.year.table import each, step, when

FILE = f"{DATA}/year"
"""A file on the volume that the database does not write, so no later commit mends it."""
BLOCK = 4096
AGED = 150
"""Commits, of at most ten a second, after which a write is no longer among the recent ones."""


def served(model: Model) -> bool:
    return "database" in model.running


def owner_and_standby(site: Site) -> tuple[str, str]:
    """The database's owner and its standby."""
    owner = site.owner("database").name
    return owner, next(one for one in HOSTS if one != owner)


def _copy(site: Site, host: str, root: Path | None = None) -> Path:
    """Return the file of the host's copy. A host that is off needs its mounted `root`."""
    path: str = tomllib.loads(site.applied)["volumes"][site.volume]["members"][host]["path"]
    return (root or site.machines[host].files) / path.lstrip("/")


def _write_file(site: Site) -> bytes:
    """Write FILE durably with new content, which is returned."""
    content = os.urandom(64 * BLOCK)
    (site.owner("database").files / "run/content").write_bytes(content)
    site.owner("database").run(f"dd if=/run/content of={FILE} conv=fsync status=none")
    return content


def _check_file(site: Site, content: bytes) -> None:
    """The owner reads this content from FILE, which is then removed."""
    found = site.owner("database").run(f"sha256sum {FILE} && rm {FILE}").split()[0]
    assert found == hashlib.sha256(content).hexdigest(), f"{FILE} has lost its content"


def _in_sync(site: Site) -> bool:
    copies = site.status()[1].get("volumes", [])
    standings = [one["pulse"]["standing"] for one in copies if one["heard"]]
    return standings == ["in_sync"] * len(HOSTS)


@step(1, lambda model: when(served(model)), planned=False)
def catch_up_stopped(site: Site) -> None:
    """The standby returns while the group is stopped, and the group then starts there."""
    owner, standby = owner_and_standby(site)
    lose(site, standby)
    content = _write_file(site)
    site.disturbs(groups=["database"])
    site.desk.run("holdfast stop database")
    with site[standby].disk_mounted() as root:
        assert disks.differences(_copy(site, owner), _copy(site, standby, root))
    site.boot(standby)
    site.check(replace(site.model, stopped=site.model.stopped | {"database"}))
    assert _in_sync(site), "`status` is healthy, and a copy is behind"
    copies = _copy(site, owner), _copy(site, standby)
    assert not disks.differences(*copies), "two copies in sync are not the same"
    site.desk.run(f"holdfast start database --on {standby}")
    site.check()
    assert site.owner("database").name == standby
    _check_file(site, content)


@step(1, lambda model: each(rebooted=(False, True) if served(model) else ()), planned=False)
def restore_snapshot(site: Site, rebooted: bool) -> None:
    """The standby's disk goes back to a snapshot, and it then takes over.

    `rebooted`: the owner reboots meanwhile, and so forgets what it knew of the standby.
    """
    owner, standby = owner_and_standby(site)
    lose(site, standby)
    site[standby].save_disk()
    site.boot(standby)
    site.check()
    content = _write_file(site)
    aged = len(site.outside.acknowledged) + AGED
    site.until(f"{AGED} commits", lambda: len(site.outside.acknowledged) >= aged)
    lose(site, standby)
    site.keep_journal(standby)
    site[standby].restore_disk()
    site.restored_disks.add(standby)
    if rebooted:
        reboot(site, owner, slow=False)
    site.boot(standby)
    site.check()
    site.disturbs(groups=["database"])
    site.desk.run(f"holdfast switchover database --to {standby}")
    site.check()
    assert site.owner("database").name == standby
    _check_file(site, content)


@step(1, lambda model: each(on=("owner", "standby") if served(model) else ()), planned=False)
def repair_damage(site: Site, on: str) -> None:
    """A block of one copy rots. It is found and repaired; the repair is undone and done again."""
    owner, standby = owner_and_standby(site)
    damaged, sound = (owner, standby) if on == "owner" else (standby, owner)
    content = _write_file(site)
    good, bad = content[:BLOCK], bytes(BLOCK - 4) + b"rot!"
    offset = _copy(site, damaged).read_bytes().index(good)
    with _copy(site, damaged).open("r+b") as disk:
        os.pwrite(disk.fileno(), bad, offset)

    def holds(block: bytes) -> None:
        """The damaged copy has this block, the sound one is unchanged, and Holdfast says so."""
        for host, wanted in (damaged, block), (sound, good):
            with _copy(site, host).open("rb") as disk:
                assert os.pread(disk.fileno(), BLOCK, offset) == wanted, f"the block on {host}"
        code = 0 if block == good else 1
        site.until(f"`status` exits with {code}", lambda: site.status()[0] == code)

    said = site.desk.run(f"holdfast volume verify {site.volume} --wait", code=1)
    assert str(offset) in said, said
    holds(bad)
    for flags, block in (f"--from {sound}", good), ("--undo", bad), (f"--from {sound}", good):
        site.desk.run(f"holdfast volume repair {site.volume} {flags} --wait")
        holds(block)
    site.desk.run(f"holdfast volume verify {site.volume} --wait")
    _check_file(site, content)
