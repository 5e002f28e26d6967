"""Every action of the page on a real cluster, and what the page's key of the bus cannot do."""

import asyncio
from datetime import UTC, datetime
from pathlib import Path

import pytest

from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.client.groups import require_unmoved
from holdfast.client.notifier import open_troubles
from holdfast.client.sign_in import NOBODY
from holdfast.console.sandbox.demo.processes import run
from holdfast.errors import HoldfastError
from holdfast.keys import confirmation
from holdfast.wire import Begun, Refused, StatusRequest
from tests.support.cluster import eventually
from tests.support.cluster_fixture import running
from tests.support.config_author import Operator
from tests.support.waiting import until
from tests.support.web_service import request
from tests.system.web.browser import chromium, needs_chromium
from tests.system.web.test_failover import OPERATOR, act, cell, sign_in, with_page

pytestmark = [pytest.mark.chaos, needs_chromium]


async def test_switchover_drain_and_acknowledge(tmp_path: Path) -> None:
    async with (
        running(with_page(tmp_path / "cluster")) as cluster,
        chromium(tmp_path / "profile") as browser,
    ):
        await cluster.wait_active(on="alpha")
        await sign_in(cluster, browser)

        # A first user closes the page to others, without a restart.
        operator, url = Operator(cluster, tmp_path), cluster.local.web_urls["witness"]
        assert (await asyncio.to_thread(request, url, "/api/view")).status == 200
        assert (
            await operator.applies(f'{operator.own}[web.users.ann]\npassword = "{NOBODY}"\n') == 0
        )

        async def closed() -> bool:
            return (await asyncio.to_thread(request, url, "/api/view")).status == 401

        await eventually(closed, "looking needs a sign-in")

        await browser.click(f"{cell('beta', 'ready')} button")
        await browser.shows("#preview", "ledger moves")
        await browser.picture("switchover")
        command = "holdfast switchover ledger --to beta"
        await act(browser, "ledger moves from alpha to beta", command, "ledger runs on beta")
        await cluster.seen("operator_request", operator=f"{OPERATOR}alpha")

        await browser.shows(cell("alpha", "ready"))
        await browser.click('thead [data-place="beta"] button')
        await browser.type("dialog [name=lasts]", "30m")
        command = "holdfast node drain beta --for 30m"
        await act(browser, "ledger moves from beta to alpha", command, "beta is empty")
        await browser.shows(cell("beta", "unable"), "it is in maintenance")
        await browser.shows(cell("alpha", "active"))

        await browser.click(f"{cell('beta', 'unable')} button")
        await browser.shows("#preview", "refused")
        await browser.picture("refused-phone", width=375, scheme="dark")
        await browser.click("dialog .tools button")

        # With beta drained, the group has nowhere to go, and waits for a person.
        await cluster.kill_host("alpha")
        await browser.shows(".verdict.critical h1", "ledger is down since")
        await browser.shows("#verdict .command", "holdfast")
        await browser.shows(".trouble", "waits for a person")
        await browser.picture("down", height=1100)
        await browser.click(".trouble > button")
        await browser.type("dialog [name=reason]", "on it")
        await act(browser, "The reminders pause", "--for 2h --reason 'on it'", "paused")
        await browser.shows(".trouble", f"Acknowledged by {OPERATOR}")
        troubles = (await open_troubles(cluster.operator, 30)).troubles
        assert any(OPERATOR in one.acknowledged.operator for one in troubles if one.acknowledged)

        await browser.click('thead [data-place="beta"] button')
        command = "holdfast maintenance off --node beta"
        await act(browser, "ledger starts on beta", command, "is over")
        await browser.shows(cell("beta", "active"))

        bus = await cluster.local.connect("web@witness", timeout=60)
        try:
            status = await cluster.status_where(lambda _: True, "a leader")
            signed = confirmation.sign(
                cluster.local.secrets / "witness/web.nk",
                cluster=status.cluster,
                action="confirm",
                node="beta",
                boot=status.nodes[1].boot,
                operator="web",
                now=datetime.now(UTC),
            )
            reply = await bus.request(
                subjects.admin("decider"), signed, Begun | Refused, timeout=30
            )
            assert "only ask for what the page offers" in reply.reason
            with pytest.raises(BusError):
                await bus.request(
                    subjects.storage_admin("beta"), StatusRequest(), Refused, timeout=1
                )
            await until(lambda: "permissions violation" in str(bus.last_error))
        finally:
            await bus.close()


async def test_an_outdated_dialog_moves_nothing(tmp_path: Path) -> None:
    async with (
        running(with_page(tmp_path / "cluster")) as cluster,
        chromium(tmp_path / "profile") as browser,
    ):
        await cluster.wait_active(on="alpha")
        await sign_in(cluster, browser)
        for button, moves in (
            ('[data-group="ledger"] th button', ["beta"]),
            ('thead [data-place="beta"] button', ["alpha", "beta"]),
            (f"{cell('alpha', 'ready')} button", ["alpha", "beta"]),
        ):
            await browser.click(button)
            await browser.shows("#preview", "ledger moves from")
            shown = await cluster.status_where(lambda now: now.groups[0].runs, "ledger runs")
            await require_unmoved(cluster.operator, shown.groups)
            for node in moves:  # another operator
                code, said = await run(
                    cluster.holdfast("switchover", "ledger", "--to", node), timeout=90
                )
                assert code == 0, said
            before = await cluster.status_where(lambda now: now.groups[0].runs, "ledger runs")
            with pytest.raises(HoldfastError):  # as a command that has shown a plan
                await require_unmoved(cluster.operator, shown.groups)
            await browser.click("#run")
            await browser.shows("#result", "you saw ledger on")
            after = await cluster.status_where(lambda _: True, "a leader")
            assert (after.groups[0].epoch, after.marks) == (before.groups[0].epoch, [])
            await browser.click("dialog .tools button")
            await browser.shows(cell("beta", "active"))
