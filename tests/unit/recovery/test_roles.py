"""Load balancers are told where a group is active, and the operator's command of each change."""

import asyncio
import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.recovery.shell.role_endpoint import Standing, answer
from holdfast.recovery.shell.roles import RoleCommands
from tests.support.waiting import until

STATES = {"web": "active", "db": "recovering"}


@pytest.mark.parametrize(
    ("asked", "status"),
    [
        ("GET /groups/web HTTP/1.1", 200),
        ("GET /groups/web?x=1 HTTP/1.0", 200),
        ("OPTIONS /groups/web/ HTTP/1.0", 200),
        ("GET /groups/db HTTP/1.1", 503),
        ("GET /groups/none HTTP/1.1", 404),
        ("POST /groups/web HTTP/1.1", 404),
        ("GET / HTTP/1.1", 404),
        ("nonsense", 400),
    ],
)
def test_the_status_says_whether_it_is_active_here(asked: str, status: int) -> None:
    head, _, body = answer(f"{asked}\r\n\r\n".encode(), STATES, "one").partition(b"\r\n\r\n")
    assert head.startswith(f"HTTP/1.1 {status} ".encode())
    assert isinstance(json.loads(body), dict)
    assert f"Content-Length: {len(body)}".encode() in head


def test_head_has_no_body() -> None:
    assert answer(b"HEAD /groups/web HTTP/1.1\r\n\r\n", STATES, "one").endswith(b"\r\n\r\n")


@given(st.binary(max_size=300))
def test_only_a_request_for_an_active_group_is_answered_with_200(request: bytes) -> None:
    said = answer(request, STATES, "one")
    assert said.startswith(b"HTTP/1.1 ")
    assert b" 200 " not in said.split(b"\r\n")[0] or b"/groups/web" in request


@pytest.mark.parametrize(
    ("now", "lives", "state"),
    [
        (10.1, False, "active"),
        (15.9, True, "active"),
        (11.0, False, "failed"),
        (16.0, True, "stopping"),
    ],
)
def test_without_recovery_active_needs_the_lease_and_the_processes(now, lives, state) -> None:
    standing = Standing(
        node="one", addresses=[], port=1, at=10, until=16, phases=STATES, instances={"web": ["7:1"]}
    )
    assert standing.states(now, lambda _: lives) == {"web": state, "db": "recovering"}


async def test_a_command_hears_each_change_once_and_may_fail(tmp_path: Path) -> None:
    heard, failed, roles = tmp_path / "heard", [], {"web": False}
    words = ["/bin/sh", "-c", f'echo "$@ $HOLDFAST_ROLE" >> {heard}; [ "$2" = active ]', "sh"]

    async def lines(count: int) -> list[str]:
        await until(lambda: heard.exists() and len(heard.read_text().splitlines()) >= count)
        return heard.read_text().splitlines()

    def made() -> RoleCommands:
        return RoleCommands({"web": words}, "one", tmp_path, lambda: roles, failed.append)

    async def play(commands: RoleCommands, *changes: bool) -> None:
        running = asyncio.create_task(commands.run())
        for count, active in enumerate(
            changes, start=len(await lines(0) if heard.exists() else [])
        ):
            roles["web"] = active
            commands.changed()
            commands.changed()
            await lines(count + 1)
        await until(
            lambda: (
                not running.done() and json.loads((tmp_path / "roles.json").read_text()) == roles
            )
        )
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    await play(made(), True, False, True)
    assert await lines(3) == [
        "web active one active",
        "web inactive one inactive",
        "web active one active",
    ]
    assert [one.role for one in failed] == ["inactive"]
    roles["web"] = False  # while nobody looked
    again = made()
    again.changed()
    await play(again)
    assert (await lines(4))[3] == "web inactive one inactive"
