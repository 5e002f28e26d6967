"""`holdfast doctor` and `holdfast report` on a real cluster whose configuration has secrets."""

import asyncio
import json
import shutil
import stat
import sys
import tarfile
import tomllib
import zlib
from pathlib import Path

import pytest

from holdfast.console.sandbox.demo.processes import ask
from holdfast.failover_decider.inputs.journal import MAGIC, Segment
from tests.support.cluster import RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.nats import free_ports
from tests.support.waiting import until

pytestmark = pytest.mark.chaos

SECRET = "S3cr3t"
"""Every planted secret contains it."""
MORE = """
[notifications.channels.hook]   # the old password was S3cr3t-in-a-comment
kind = "webhook"
url = "http://user:S3cr3t-of-hook@127.0.0.1:{port}/S3cr3t-path?token=S3cr3t-query"
signing_secret_file = "{folder}/signing"

[groups.later]
nodes = ["alpha", "beta"]
enabled = false

[groups.later.resources.app]
kind = "command"
environment = {{ DSN = "S3cr3t-of-environment" }}
start = ["true", "--login", "S3cr3t-of-argument"]
stop = ["true"]
probe = ["/bin/sh", "-c", 'echo "cannot use $DSN"; exit 127']
checks = [{{ kind = "http", url = "http://127.0.0.1:{port}/up?key=S3cr3t-of-check" }}]
"""


class Cluster(RunningCluster):
    """Beside the ledger there is a group that cannot run."""

    async def healthy(self) -> None:
        def well(status) -> bool:
            leases = all(node.lease_valid for node in status.nodes)
            return leases and any(one.runs for one in status.groups)

        await self.status_where(well, "the ledger runs")
        await eventually(self._everything_runs, "every service runs")

    async def json(self, *arguments: str) -> tuple[int, dict]:
        done = await ask(self.holdfast(*arguments, "--json"), timeout=240)
        assert done.output.startswith("{"), done
        return done.code, json.loads(done.output)

    async def apply(self, text: str, reason: str) -> None:
        (file := self.local.state.parent / "new.toml").write_text(text)
        command = self.holdfast("config", "apply", str(file), "--yes", "--reason", reason)
        done = await ask(command, timeout=240)
        assert done.code == 0, done

    async def change_secrets(self) -> None:
        """Those of the earlier configuration stay in the record and the inputs."""
        first = self.local.config.read_text()
        await self.apply(first + "\n", "was S3cr3t-of-environment")
        await self.apply(first.replace(SECRET, f"New{SECRET}2"), "new secrets")
        await self.recorded(await self.seen("configuration_applied"))
        await ask(self.holdfast("try", "later"), timeout=240)

        def journalled() -> bool:
            files = self.local.run_dir.glob("*/failover_decider/inputs/*.inputs")
            logs = self.local.run_dir.glob("*/recovery/output/later.app.log")
            named = any(b"holdfast logs later app" in plain(one.read_bytes()) for one in files)
            return named and any(b"cannot use NewS3cr3t" in one.read_bytes() for one in logs)

        await until(journalled, what="the inputs name the log that holds what the probe printed")

    def as_place(self, place: str, *arguments: str) -> list[str]:
        """The command as on a place, which has its own keys and no others."""
        variables = {
            "CONFIG": self.local.config,
            "PLACE": place,
            "STATE": self.local.place(place).state,
            "SECRETS": self.local.secrets / place,
        }
        named = [f"HOLDFAST_{name}={value}" for name, value in variables.items()]
        return ["env", *named, sys.executable, "-m", "holdfast.console", *arguments]


@pytest.fixture
async def cluster(tmp_path):
    (folder := tmp_path / "cluster").mkdir()
    (folder / "signing").write_text("S3cr3t-of-a-channel-file\n")
    more = MORE.format(port=free_ports(1)[0], folder=folder)
    async with running(Cluster(folder, extra=more)) as started:
        yield started


def results(said: dict, check: str) -> dict[str, str]:
    """By place; the cluster's under the empty name."""
    lines = [one for one in said["lines"] if one["check"] == check]
    return {place: one["result"] for one in lines for place in one["places"] or [""]}


async def doctor_where(command: list[str], wanted, what: str) -> tuple[int, dict]:
    """A stall of this machine can spoil a run, so the doctor is asked until it says so."""
    for _ in range(6):
        done = await ask([*command, "--json"], timeout=240)
        assert done.output.startswith("{"), done
        if wanted(said := json.loads(done.output)):
            return done.code, said
    raise AssertionError(f"never: {what}\n{json.dumps(said, indent=1)}")


def sound(said: dict) -> bool:
    """The planted webhook has no receiver, and this machine's disk and load are what they are."""
    own = ("notify", "fsync", "health")
    failed = [one for one in said["lines"] if one["result"] == "fail" and one["check"] not in own]
    return not failed and results(said, "try") == {"": "pass"} and results(said, "moved")


async def test_a_place_examines_the_whole_cluster_with_its_own_key(cluster):
    command = cluster.as_place("witness", "doctor")
    _, said = await doctor_where(command, sound, "a sound cluster")
    everywhere = dict.fromkeys(("alpha", "beta", "witness"), "pass")
    for check in ("places", "ports", "mtu", "agents"):
        assert results(said, check) == everywhere, check
    assert results(said, "clocks") == results(said, "versions") == {"": "pass"}
    assert set(results(said, "boot").values()) == {"skip"}
    assert results(said, "moved") == {"": "warn"}

    done = await ask(cluster.holdfast("switchover", "ledger"), timeout=240)
    assert done.code == 0, done
    await doctor_where(command, lambda now: results(now, "moved") == {"": "pass"}, "it has moved")


async def test_status_notes_a_wrong_clock_of_its_own_machine(cluster):
    if not shutil.which("faketime"):
        pytest.skip("install faketime")

    async def notes(offset: str) -> list[str]:
        shifted = ["env", "FAKETIME_DONT_FAKE_MONOTONIC=1", "faketime", "-f", offset]
        done = await ask([*shifted, *cluster.holdfast("status", "--json")], timeout=240)
        return [note for note in json.loads(done.output)["notes"] if "clock" in note]

    assert await notes("+4m") == []
    (note,) = await notes("-15m")
    assert note.startswith("the clock of this machine is 15 min behind that of")


def unpacked(file: Path, into: Path) -> dict[str, bytes]:
    """Every file of a report; the frames of the inputs are decompressed."""
    found = {}
    with tarfile.open(file) as tar:
        for entry in tar:
            name, raw = entry.name.removeprefix("holdfast-report/"), tar.extractfile(entry).read()
            (into / name).parent.mkdir(parents=True, exist_ok=True)
            (into / name).write_bytes(raw)
            found[name] = plain(raw)
    return found


def plain(raw: bytes) -> bytes:
    if not raw.startswith(MAGIC):
        return raw
    at, packed = len(MAGIC), b""
    while at < len(raw):
        length = int.from_bytes(raw[at + 1 : at + 5])
        packed, at = packed + raw[at + 9 : at + 9 + length], at + 9 + length
    return zlib.decompressobj().decompress(packed)


async def test_a_report_has_no_secret_and_its_inputs_can_be_replayed(cluster, tmp_path):
    await cluster.change_secrets()
    state = cluster.local.place("alpha").state
    with (state / "log/monitor.log").open("a") as log:
        log.write("sent S3cr3t-of-a-channel-file and S3cr3t-of-argument, then password=S3cr3t!\n")

    async def complete() -> bool:
        (tmp_path / "r.tar.gz").unlink(missing_ok=True)
        return (await cluster.json("report", str(tmp_path / "r.tar.gz")))[0] == 0

    await eventually(complete, "a complete report", timeout=200)
    assert stat.S_IMODE((tmp_path / "r.tar.gz").stat().st_mode) == 0o600
    files = unpacked(tmp_path / "r.tar.gz", tmp_path / "out")
    assert [name for name, content in files.items() if SECRET.encode() in content] == []
    assert b"sent REMOVED and REMOVED, then" in files["places/alpha/logs/monitor.log"]
    assert b"was REMOVED" in files["events.jsonl"]
    assert json.loads(files["status.json"])["leader"]
    assert b"pass  places" in files["doctor.txt"]
    shown = tomllib.loads(files["cluster.toml"].decode())["groups"]["later"]["resources"]["app"]
    assert shown["environment"] == {"DSN": "REMOVED"}

    journal = tmp_path / "out/places"
    assert {Segment(one).head.place for one in journal.rglob("*.inputs")} == {*cluster.local.places}
    _, replayed = await cluster.json("audit", "replay", "--journal", str(journal))
    assert replayed["readable"], replayed
    assert replayed["same"], replayed


async def test_a_place_is_lost_and_then_the_whole_cluster(cluster, tmp_path):
    await cluster.change_secrets()
    await cluster.lead_from("alpha")
    await cluster.kill_host("witness")
    code, said = await doctor_where(
        cluster.holdfast("doctor"),
        lambda now: results(now, "places").get("alpha") == "pass",
        "alpha answers",
    )
    assert (code, results(said, "places")["witness"]) == (1, "fail")
    assert results(said, "ports")["alpha"] == "fail"

    done = await ask(
        cluster.as_place("alpha", "report", str(tmp_path / "1"), "--json"), timeout=240
    )
    assert done.code == 1, done
    assert any("logs and inputs of witness" in one for one in json.loads(done.output)["missing"])
    assert "places/alpha/logs/recovery.log" in unpacked(tmp_path / "1", tmp_path / "first")

    await asyncio.gather(*map(cluster.kill_host, ("alpha", "beta")))
    done = await ask(cluster.as_place("beta", "doctor", "--json"), timeout=240)
    said = json.loads(done.output)
    assert done.code == 1
    assert results(said, "places") == {"": "fail", "beta": "pass"}
    assert results(said, "ports") == {"beta": "fail"}
    assert results(said, "health") == {"": "skip"}

    code, contents = await cluster.json("report", str(tmp_path / "2"))
    assert code == 1
    assert any(one.startswith("the record") for one in contents["missing"])
    files = unpacked(tmp_path / "2", tmp_path / "second")
    assert "places/witness/logs/failover_decider.log" in files
    assert [name for name, content in files.items() if SECRET.encode() in content] == []
