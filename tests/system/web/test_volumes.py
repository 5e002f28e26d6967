"""The page in Chromium while a real copy is lost, catches up, and is found to differ."""

import asyncio
import os
from pathlib import Path

import pytest

from holdfast.console.sandbox.local_cluster import LocalCluster
from tests.support.cluster import eventually
from tests.support.cluster_fixture import running
from tests.support.nbd_client import Client
from tests.support.volume_cluster import VOLUME, VolumeCluster
from tests.system.web.browser import chromium, needs_chromium

pytestmark = [pytest.mark.chaos, needs_chromium]
MIB = 1 << 20
UNUSED = 32 * MIB
"""The ledger does not write from here on."""
ALPHA, BETA = (f'[data-volume="{VOLUME}"][data-node="{node}"]' for node in ("alpha", "beta"))


def with_slow_resync(folder: Path) -> VolumeCluster:
    """32 MiB take 16 s."""
    made = VolumeCluster(folder)
    config, section = made.local.config, f"[volumes.{VOLUME}]\n"
    rates = 'resync_min_rate = "2MiB"\nresync_max_rate = "2MiB"\n'
    text = config.read_text().replace(section, section + rates)
    config.write_text(f'{text}\n[web]\nplaces = ["witness"]\n')
    made.local = LocalCluster(config, made.local.state, on_report=made.reports.append, web=True)
    return made


def write(socket: Path) -> None:
    with Client(socket, export=VOLUME.encode()) as client:
        for offset in range(UNUSED, client.size, MIB):
            assert client.write(offset, os.urandom(MIB)) == 0
        assert client.flush() == 0


def damage(copy: Path) -> None:
    with copy.open("r+b") as file:
        file.seek(UNUSED)
        file.write(b"bit rot")


async def test_the_page_follows_a_copy_through_a_resync_and_a_verify(tmp_path: Path) -> None:
    async with (
        running(with_slow_resync(tmp_path / "cluster")) as cluster,
        chromium(tmp_path / "profile") as browser,
    ):
        await cluster.wait_active(on="alpha")
        await browser.open(cluster.local.web_urls["witness"])
        await browser.shows(f"{ALPHA} .role", "primary")
        await browser.shows(f"{BETA} .word", "in sync")

        await cluster.kill_host("beta")
        await asyncio.to_thread(write, cluster.socket("alpha"))
        await browser.shows(f"{BETA} .word", "not heard")
        await browser.shows(f"{BETA} .behind", "MiB")
        await browser.picture("volume-lost")

        await cluster.local.place("beta").start()

        async def under_way() -> bool:
            script = "return document.querySelector(arguments[0])?.value ?? 0"
            return 0.1 < await browser.run(script, f"{BETA} progress") < 1

        await eventually(under_way, "the bar shows a part of the resync")
        await browser.shows(f"{BETA} .details", " left")
        assert await browser.texts(f"{BETA} .word") == ["resyncing"]
        await browser.shows(".verdict", "being resynced")
        await browser.picture("resync", height=980)
        await browser.picture("resync-phone", width=375, height=1100, scheme="dark")
        await browser.shows(f"{BETA} .word", "in sync")
        assert await browser.texts("#volumes progress") == []

        await asyncio.to_thread(damage, cluster.device("beta"))
        await cluster.command("volume", "verify", VOLUME, "beta")
        await browser.shows(f"{BETA} .word", "differs")
        await browser.shows(f"{BETA} code", f"holdfast volume repair {VOLUME}")
        await browser.picture("differs", height=980)
        await browser.picture("differs-phone", width=375, height=1100)
