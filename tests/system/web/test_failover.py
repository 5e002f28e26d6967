"""The page in Chromium on a real cluster, through the loss of the host that serves it."""

import getpass
import json
from pathlib import Path

import pytest

from holdfast.console.sandbox.demo.processes import run
from holdfast.console.sandbox.local_cluster import LocalCluster
from tests.support.cluster import RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.system.web.browser import Browser, chromium, needs_chromium

pytestmark = [pytest.mark.chaos, needs_chromium]
WEB = """
[web]
places = ["alpha", "witness"]

[telemetry]
trace_url = "http://127.0.0.1:16686/trace/{trace_id}"
"""
OPERATOR = f"{getpass.getuser()} (shared key) via web@"


def with_page(folder: Path) -> RunningCluster:
    made = RunningCluster(folder, extra=WEB)
    made.local = LocalCluster(
        made.local.config, made.local.state, on_report=made.reports.append, web=True
    )
    return made


def cell(place: str, state: str) -> str:
    return f'[data-group="ledger"] [data-place="{place}"][data-state="{state}"]'


async def sign_in(cluster: RunningCluster, browser: Browser) -> None:
    """On alpha, by the link of the command."""
    links: dict[str, str] = {}

    async def both_serve() -> bool:
        _, said = await run(cluster.holdfast("web", "--sign-in", "--json"), timeout=60)
        links.update({one["place"]: one["url"] for one in json.loads(said) if one["url"]})
        return len(links) == 2

    await eventually(both_serve, "both places serve the page")
    assert {name: url.partition("/#")[0] for name, url in links.items()} == cluster.local.web_urls
    await browser.open(links["alpha"])
    await browser.shows("#person", getpass.getuser())
    assert "sign-in" not in await browser.run("return location.href")


async def act(browser: Browser, predicted: str, command: str, outcome: str) -> None:
    await browser.shows("#preview", predicted)
    await browser.shows("dialog .command code", command)
    await browser.click("#run")
    await browser.shows("#result", outcome)
    assert await browser.texts("#result h3") == ["Done"]
    await browser.click("dialog .tools button")


async def test_the_page_goes_on_from_another_place_and_explains_the_failover(
    tmp_path: Path,
) -> None:
    async with (
        running(with_page(tmp_path / "cluster")) as cluster,
        chromium(tmp_path / "profile") as browser,
    ):
        await cluster.wait_active(on="alpha")
        await sign_in(cluster, browser)
        await browser.shows(".verdict.ok h1", "All served. Any one host may be lost.")
        await browser.shows(cell("alpha", "active"))
        await browser.shows(cell("beta", "ready"))
        await browser.shows('[data-host="beta"] [data-state="ok"]')
        await browser.picture("healthy")

        await cluster.kill_host("alpha")
        await cluster.wait_active(on="beta")
        await browser.shows("#source", "served by witness")
        await browser.shows(cell("beta", "active"))
        await browser.shows(cell("alpha", "unable"), "no longer heard")
        await browser.shows(
            "#verdict h1", "All served. The loss of beta or witness would not be survived."
        )

        async def agrees() -> bool:
            """But for the seconds that pass between the two."""
            code, said = await run(cluster.holdfast("status", "--json"), timeout=60)
            told = json.loads(said) if code == 1 else {"wrong": [], "notes": []}
            await browser.run("document.querySelector('#attention [aria-expanded=false]')?.click()")
            shown = await browser.texts("#attention .finding")
            return code == 1 and sorted(map(letters, shown)) == sorted(
                map(letters, told["wrong"] + told["notes"])
            )

        await eventually(agrees, "the page has the findings of `holdfast status`")
        await browser.shows(".incident", "cured after")
        await browser.picture("failover", height=980)
        await browser.picture("failover-phone", width=375, height=1300, scheme="dark")
        await browser.click(".incident:has(.state.ok)")
        await browser.shows(".timeline", "fence")
        await browser.shows(".tree", "rule")
        await browser.shows('.trace a[href^="http://127.0.0.1:16686/trace/"]')
        await browser.picture("incident", height=2000, scheme="dark")
        await browser.picture("incident-phone", width=375, height=2600)

        # The sign-in of alpha holds on the witness, and the record has the person.
        await browser.click('[data-group="ledger"] th button')
        await browser.click("dialog .choices button:last-child")
        await browser.type("dialog [name=reason]", "Ann's <b>check</b>")
        command = (
            """holdfast maintenance on --group ledger --for 2h --reason 'Ann'"'"'s <b>check</b>'"""
        )
        await act(browser, "No group starts or moves", command, "in force")
        status = await cluster.status_where(lambda one: bool(one.marks), "the maintenance")
        assert [(one.operator, one.reason) for one in status.marks] == [
            (f"{OPERATOR}witness", "Ann's <b>check</b>")
        ]
        await browser.shows("#attention", "Ann's <b>check</b>")

        await cluster.kill_host("witness")
        await browser.shows(".verdict.unknown", "No place has answered this browser")
        assert await browser.texts("#groups td[data-state]") == ["unknown", "unknown"]
        assert await browser.texts('#layers td[data-state]:not([data-state="unknown"])') == []
        await browser.picture("lost")


def letters(text: str) -> str:
    return "".join(filter(str.isalpha, text))
