"""Ids that own a group's files are found on its volume, and a standby says whom they mean there."""

import os

import pytest

from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders import owners
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness.owners import FileOwners
from holdfast.structs import replace
from holdfast.wire.accounts import PAGE_SIZE, CheckOwners, FileOwner, ListOwners, Owners
from tests.system.volumes.test_folders import node as node
from tests.system.volumes.test_folders_ids import BIN, DAEMON, MAIL
from tests.system.volumes.tools import run

pytestmark = pytest.mark.volumes
UNNAMED = 4711


def file_owners(name: str, phase: str, **resources) -> FileOwners:
    plan = GroupPlan(group="shop", node=name, boot="boot", resources=resources)
    return FileOwners(plan, lambda: phase, lambda: None)


def request(page: int = 0, **accounts: str) -> ListOwners:
    accounts = accounts or {"alpha": "one", "beta": "other"}
    return ListOwners(group="shop", boot="boot", page=page, accounts=accounts, disputed=False)


async def listed(owner: FileOwners) -> Owners:
    """Each request waits some seconds for the search."""
    for _ in range(40):
        if (found := await owner.list_owners(request(), 1)).pages:
            return found
    raise AssertionError("the search has not ended")


async def conflict(standby: FileOwners, *found: FileOwner, page: int = 0, pages: int = 1) -> str:
    sent = Owners(page=page, pages=pages, owners=list(found))
    await standby.check(
        CheckOwners(group="shop", boot="boot", source="alpha", found=sent, accounts="other")
    )
    return standby.conflict


async def test_the_owner_lists_the_ids_of_files_and_acls_that_no_key_translates(node):
    script = f"""set -e; cd "$1"; touch listed acl "$(printf 'odd\\n\\377')"; chown {BIN} listed
    setfacl -m u:{DAEMON}:r,g:{MAIL}:r acl; chown {UNNAMED} odd*"""
    run("sh", "-c", script, "sh", node.data)
    node.move()
    owner = file_owners("alpha", "active", folders=replace(node.config, users={"bin": BIN}))
    same = await owner.list_owners(request(alpha="one", beta="one"), 1)
    assert (same.pages, same.owners) == (1, [])
    found = (await listed(owner)).owners
    named = [(one.kind, one.number, one.name) for one in found]
    assert named == [("user", DAEMON, "daemon"), ("user", UNNAMED, ""), ("group", MAIL, "mail")]
    assert found[0].example == f"{node.data}/acl"[:100]
    assert all(one.example.isprintable() for one in found)
    assert not await conflict(file_owners("beta", "stopped", folders=node.config), *found)


async def test_many_owners_of_a_plain_file_system_come_in_pages(node):
    for number in range(5000, 5001 + PAGE_SIZE):
        (node.data / str(number)).touch()
        os.chown(node.data / str(number), number, 0)
    files = FilesystemResource(mountpoint=str(node.disk), device="/dev/none")
    first = await listed(owner := file_owners("alpha", "active", files=files))
    second = await owner.list_owners(request(page=1), 1)
    assert (first.pages, len(first.owners), len(second.owners)) == (2, PAGE_SIZE, 1)

    standby = file_owners("beta", "stopped", files=files)
    assert await conflict(standby, replace(second.owners[0], name="ann"), page=1, pages=2)
    assert await conflict(standby, *first.owners, pages=2)
    assert not await conflict(standby, *first.owners), "the second page is gone"


def test_the_search_leaves_out_the_data_of_containers(node, monkeypatch):
    monkeypatch.setattr(os, "nice", lambda _: 0)
    os.chown(node.data, DAEMON, 0)
    os.chown(node.log, BIN, 0)
    task = owners.Search({"files": [str(node.disk), str(node.log)]}, [str(node.log)])
    assert owners.search(task)["files"].users.keys() == {0, DAEMON}


@pytest.mark.parametrize(
    ("number", "name", "remedy"),
    [
        (BIN, "daemon", f'add `"daemon" = {BIN}` to `users`'),
        (UNNAMED, "daemon", f'add `"daemon" = {UNNAMED}` to `users`'),
        (UNNAMED, "no-such-user", f"run `useradd -u {UNNAMED} no-such-user` on beta"),
        (BIN, "no-such-user", "no-such-user` on beta, then add"),
        (BIN, "", "`chown`"),
    ],
)
async def test_a_standby_names_the_remedy(node, number, name, remedy):
    standby = file_owners("beta", "stopped", folders=node.config)
    assert remedy in await conflict(standby, FileOwner("folders", "user", number, "/f", name))


async def test_an_id_that_a_translation_displaces_is_judged_as_it_would_show(node):
    folders = replace(node.config, users={"daemon": BIN})
    standby = file_owners("beta", "stopped", folders=folders)
    assert not await conflict(standby, FileOwner("folders", "user", DAEMON, "/f", "bin"))
    assert await conflict(standby, FileOwner("folders", "user", DAEMON, "/f", ""))


async def test_the_finding_outlives_a_failover_until_the_former_owner_is_compared(node):
    phase = "stopped"
    plan = GroupPlan(group="shop", node="beta", boot="boot", resources={"folders": node.config})
    beta = FileOwners(plan, lambda: phase, lambda: None)
    found = await conflict(beta, FileOwner("folders", "user", BIN, "/f", "daemon"))
    phase = "active"
    await beta.list_owners(request(beta="other"), 1)
    assert beta.conflict == found != ""
    await beta.list_owners(request(alpha="other", beta="other"), 1)
    assert not beta.conflict
