"""A real rehearsal that fails and one that passes, as people and programs learn of them."""

import asyncio
import contextlib
import json
import os
import tempfile
from pathlib import Path

import pytest

from holdfast.console.sandbox.local_cluster import LocalCluster
from tests.support.cluster_fixture import running
from tests.support.collector import Collector
from tests.support.volume_cluster import VolumeCluster
from tests.support.waiting import until
from tests.support.webhooks import receiver
from tests.system.web.browser import chromium, needs_chromium

pytestmark = [
    pytest.mark.chaos,
    needs_chromium,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
]
BETA = '[data-group="ledger"] [data-place="beta"]'


def watched(folder, programs, hook, traces):
    """The ledger first runs the file of its node in `programs`, if there is one."""
    made = VolumeCluster(folder)
    script = f'[ ! -e {programs}/{{node}} ] || . {programs}/{{node}}; exec "$0" "$@"'
    config = made.local.config
    text = config.read_text().replace("command = [", f"command = ['sh', '-c', '{script}', ")
    config.write_text(
        f'{text}\n[notifications.channels.chat]\nkind = "slack"\nurl = "{hook.url}"\n'
        f'[web]\nplaces = ["witness"]\n[telemetry]\nendpoint = "{traces.url}"\n'
    )
    made.local = LocalCluster(config, made.local.state, on_report=made.reports.append, web=True)
    return made


def told(hook, word):
    return [one.body for one in hook.requests if b"rehears" in one.body and word in one.body]


def gauge(traces, name):
    sent = [one for one in list(traces.metrics) if one.name == f"holdfast.rehearsal.{name}"]
    points = sent[-1].gauge.data_points if sent else []
    return [one.as_int or one.as_double for one in points]


@pytest.fixture
def programs():
    """Not in /tmp, of which a rehearsal has its own."""
    with tempfile.TemporaryDirectory(dir="/var/lib", prefix="holdfast-test-") as folder:
        yield Path(folder)


@pytest.fixture
def traces():
    with contextlib.closing(Collector()) as made:
        yield made


async def test_a_failure_is_shown_and_told_until_a_pass(tmp_path, programs, traces):
    async with (
        receiver() as hook,
        running(watched(tmp_path / "c", programs, hook, traces)) as cluster,
        chromium(tmp_path / "profile") as browser,
    ):

        async def says(*arguments, code=0):
            ended, said = await cluster.command(*arguments)
            assert ended == code, said
            return said

        await cluster.wait_active(on="alpha")
        await cluster.in_sync()
        assert "rehears" not in await says("status")
        await browser.open(cluster.local.web_urls["witness"])

        (programs / "beta").write_text("echo no such library; exit 1\n")
        await says("rehearse", "ledger", code=1)
        await browser.shows(f'{BETA}[data-state="doubtful"]', "rehearsal failed")
        await browser.shows(".verdict", "the rehearsal of ledger on beta failed")
        await browser.picture("rehearsal-failed")
        (failed,) = json.loads(await says("status", "--json", code=1))["rehearsals"]
        assert (failed["node"], failed["outcome"]) == ("beta", "failed")
        assert "the rehearsal of ledger on beta failed" in await says("status", code=1)
        why = await says("why", failed["incident"])
        root = (await asyncio.to_thread(traces.wait_for, "rehearse ledger"))["rehearse ledger"].span
        assert root.trace_id.hex() in why
        steps = [one.span for one in traces.spans if one.span.parent_span_id == root.span_id]
        assert [bool(one.status.message) for one in steps][-2:] == [False, True]
        await until(lambda: told(hook, b"warning") and gauge(traces, "passed") == [0], within=60)

        await browser.click(f"{BETA} button")
        await browser.shows("#preview", "refused: the last rehearsal of ledger on beta failed")
        await browser.click("dialog .tools button")
        assert "holdfast rehearse ledger --on beta" in await says("switchover", "ledger", code=1)
        assert "--force" in await says("node", "drain", "alpha", code=1)

        (programs / "beta").unlink()
        await says("rehearse", "ledger")
        await browser.shows(f'{BETA}[data-state="ready"]', "rehearsal passed")
        await browser.picture("rehearsal-passed")
        await browser.picture("rehearsal-phone", width=375)
        assert "answered after" in await says("status")
        doctor = json.loads((await cluster.command("doctor", "--json"))[1])["lines"]
        assert [one["result"] for one in doctor if one["check"] == "rehearse"] == ["pass"]
        await until(lambda: told(hook, b"resolved") and gauge(traces, "passed") == [1], within=90)
        assert gauge(traces, "answer")[0] < gauge(traces, "last_pass")[0]
        assert len(told(hook, b"")) == 2, hook.requests
        assert "rehears" not in await says("incidents")
        await cluster.audit()
        assert await browser.errors() == []
