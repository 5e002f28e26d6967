"""The command line's own logic: errors, exit codes, what counts as degraded, times."""

import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from io import StringIO
from pathlib import Path

import msgspec
import pytest
from rich.console import Console

from holdfast.client.findings import degradations, findings
from holdfast.client.volume_view import degraded, volumes
from holdfast.console import cli
from holdfast.console.provision.files import write
from holdfast.console.sandbox.preflight import find_nats_server
from holdfast.events.fields import Health, Layer
from holdfast.events.policies import Scope
from holdfast.structs import replace
from holdfast.wire import GroupStatus, MarkStatus, NodeStatus, SignalSummary, StatusReply
from holdfast.wire.volumes import Comparing, MemberPulse, VolumePulse, VolumeStatus

NODE = NodeStatus(
    node="alpha", state="alive", boot="b", silent_for=0.1, lease_valid=True, term=1, signals=[]
)
GROUP = GroupStatus(group="g", owner="alpha", epoch=1, phase="active", reported="active", reason="")
REPLY = StatusReply(cluster="demo", leader="alpha", leader_term=1, nodes=[NODE], groups=[GROUP])


def run(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> int:
    monkeypatch.setattr(sys, "argv", ["holdfast", *arguments])
    with pytest.raises(SystemExit) as ended:
        cli.main()
    assert isinstance(ended.value.code, int)
    return ended.value.code


def test_an_error_is_told_with_its_cure_and_without_a_traceback(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(monkeypatch, "status", "--state", str(tmp_path)) == 2
    told = capsys.readouterr().err
    assert "no cluster was started from this folder" in told
    assert "cure: give --state" in told
    assert "Traceback" not in told


def test_wrong_usage_is_exit_code_2(monkeypatch: pytest.MonkeyPatch) -> None:
    assert run(monkeypatch, "status", "--nonsense") == 2
    assert run(monkeypatch, "nonsense") == 2


def test_config_check_lists_every_problem(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "c.toml"
    path.write_text('[cluster]\nname = "x"\nvoters = 3\nprofil = "fast"\n')
    assert run(monkeypatch, "config", "check", str(path), "--json") == 2
    told = msgspec.json.decode(capsys.readouterr().out)
    assert {one["key"] for one in told["problems"]} == {"cluster.voters", "cluster.profil", "nodes"}
    assert all(one["cure"] for one in told["problems"])
    assert run(monkeypatch, "config", "check", str(path)) == 2


def test_init_is_a_command(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "c.toml"
    path.write_text(
        '[cluster]\nname = "x"\nvoters = ["a", "b", "w"]\nfencing = "lease-only"\n'
        '[nodes.a]\naddress = "10.0.0.1"\n[nodes.b]\naddress = "10.0.0.2"\n'
        '[witnesses.w]\naddress = "10.0.0.3"\n'
    )
    out = str(tmp_path / "out")
    given = ["-c", str(path), "--out", out, "--tls", "--san", "a=a.example.org"]
    assert run(monkeypatch, "init", *given) == 0
    assert "a/monitor.nk" in capsys.readouterr().out
    assert run(monkeypatch, "init", "-c", str(path), "--out", out, "--san", "a") == 2
    place = ["--place", "a", "--secrets", f"{out}/a", "--store", "/js", "--out", f"{tmp_path}/n"]
    assert run(monkeypatch, "bus-config", "-c", str(path), *place) == 0
    assert f'ca_file: "{out}/a/ca.pem"' in (tmp_path / "n" / "nats.conf").read_text()
    assert (tmp_path / "n" / "routes.conf").stat().st_mode & 0o777 == 0o600


@pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files to others")
def test_nats_server_reads_its_configuration_as_another_user_and_nobody_else_does(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    nats = pwd.getpwnam("nobody")
    with tempfile.TemporaryDirectory() as made:
        folder = Path(made)
        folder.chmod(0o755)
        path = folder / "c.toml"
        path.write_text(
            '[cluster]\nname = "x"\nvoters = ["a", "b", "w"]\nfencing = "lease-only"\n'
            '[nodes.a]\naddress = "127.0.0.1"\n[nodes.b]\naddress = "127.0.0.2"\n'
            '[witnesses.w]\naddress = "127.0.0.3"\n'
        )
        assert run(monkeypatch, "init", "-c", str(path), "--out", f"{folder}/s", "--tls") == 0
        (folder / "s").chmod(0o755)
        bus = folder / "bus"
        given = ["bus-config", "-c", str(path), "--place", "a", "--secrets", f"{folder}/s/a"]
        given += ["--store", f"{folder}/js", "--out", str(bus)]
        assert run(monkeypatch, *given, "--user", "nobody") == 0
        assert "cannot enter" not in capsys.readouterr().out
        server = shutil.copy(find_nats_server(), folder)  # the checkout may be closed to others

        def tried() -> subprocess.CompletedProcess[str]:
            return subprocess.run(
                [server, "-t", "-c", bus / "nats.conf"],
                user=nats.pw_uid,
                group=nats.pw_gid,
                extra_groups=[],
                capture_output=True,
                text=True,
                check=False,
            )

        assert tried().returncode == 0, tried().stderr
        assert run(monkeypatch, *given) == 0  # written anew, it stays readable
        assert tried().returncode == 0, tried().stderr
        assert all(one.stat().st_mode & 0o007 == 0 for one in (bus, *bus.iterdir()))
        place = folder / "s/a"
        assert (place / "server.key").stat().st_mode & 0o777 == 0o640
        for secret in (*place.glob("*.nk"), place / "client.key", place / "route.token"):
            assert secret.stat().st_mode & 0o777 == 0o600
        write(place / "server.key", (place / "server.key").read_bytes())  # as one that is renewed
        assert tried().returncode == 0, tried().stderr
        assert run(monkeypatch, *given, "--user", "nobody-knows-him") == 2
        (folder / "s").chmod(0o700)
        assert run(monkeypatch, *given, "--user", "nobody") == 0
        assert f"nobody cannot enter {folder}/s" in capsys.readouterr().out


def test_every_command_can_be_loaded(monkeypatch: pytest.MonkeyPatch) -> None:
    for command in cli._COMMANDS:
        assert run(monkeypatch, command, "--help") == 0
    for group, (_, commands) in cli._GROUPS.items():
        for command in commands:
            assert run(monkeypatch, group, command, "--help") == 0


def test_what_counts_as_degraded() -> None:
    def found(**changes: object) -> list[str]:
        return list(degradations(msgspec.structs.replace(REPLY, **changes)))

    def replaced(one: msgspec.Struct, **changes: object) -> list[msgspec.Struct]:
        return [msgspec.structs.replace(one, **changes)]

    assert found() == []
    assert "suspected" in found(nodes=replaced(NODE, state="suspected"))[0]
    assert "no lease" in found(nodes=replaced(NODE, lease_valid=False))[0]
    assert "held" in found(groups=replaced(GROUP, phase="held", reason="moved too often"))[0]
    assert "reports it failed" in found(groups=replaced(GROUP, reported="failed"))[0]
    assert found(groups=replaced(GROUP, phase="held", reported="", reason="no node may run it"))[
        0
    ].endswith("g is held: no node may run it")


def test_what_was_ordered_or_is_busy_is_told_and_wakes_nobody() -> None:
    def signal(probe: str, node: str = "alpha") -> SignalSummary:
        return SignalSummary(
            entity=f"node/{node}",
            node=node,
            layer=Layer.HOST_OS,
            probe=probe,
            state=Health.DEGRADED,
            reason="much",
            event="e",
            incident="i",
            since=1.0,
        )

    busy = replace(NODE, signals=[signal("pressure-cpu"), signal("load"), signal("disk")])
    stopped = replace(GROUP, owner=None, phase="held", reported="", stopped_by_operator=True)
    said = list(findings(replace(REPLY, nodes=[busy], groups=[stopped])))
    assert [one.wrong for one in said] == [False, False, True, False]
    unproven = replace(stopped, owner="alpha")
    assert [one.wrong for one in findings(replace(REPLY, groups=[unproven]))] == [True]
    # A node in maintenance, and what follows from its being away, is announced.
    work = MarkStatus(
        kind="maintenance",
        scope=Scope.NODE,
        name="alpha",
        reason="new disk",
        operator="ann",
        incident="i",
        left=60.0,
    )
    away = replace(NODE, state="dead", lease_valid=False, silent_for=61.0)
    gone = replace(REPLY, nodes=[away], silent_voters=["alpha"])
    assert [one.wrong for one in findings(gone)] == [True, True]
    assert [one.wrong for one in findings(replace(gone, marks=[work]))] == [False] * 3


def test_the_silence_told_is_that_of_who_is_silent() -> None:
    frozen = replace(NODE, state="suspected", silent_for=0.2, recovery_silent_for=61.2)
    (said,) = degradations(replace(REPLY, nodes=[frozen]))
    assert said == ("node alpha is suspected: its recovery is silent for 61 s, its monitor is not")


def test_a_copy_that_nobody_hears_is_not_in_sync() -> None:
    replica = VolumePulse(volume="v", standing="in_sync", role="replica", epoch=1, size=4096)
    others = [MemberPulse(node="beta", connected=True, phase="streaming")]
    primary = msgspec.structs.replace(replica, role="primary", members=others)
    serves = VolumeStatus(node="alpha", heard=True, pulse=primary)
    copy = VolumeStatus(node="beta", heard=True, pulse=replica)
    silent = msgspec.structs.replace(copy, heard=False)
    assert list(degraded([serves, copy])) == []
    assert "beta is not heard" in next(degraded([serves, silent]))
    assert "beta is not heard" in next(degraded([serves])), "it never said anything"
    resynced = replace(others[0], resync=Comparing(done=0, total=4096))
    serves = replace(serves, pulse=replace(primary, members=[resynced]))
    assert "being resynced" in next(degraded([serves, copy])), "the table says so, too"


def test_a_shared_disk_is_shown_with_who_may_write() -> None:
    pulse = VolumePulse(
        volume="v", driver="san", standing="in_sync", role="off", epoch=3, size=1 << 30
    )
    owner = VolumeStatus(
        node="alpha", heard=True, pulse=msgspec.structs.replace(pulse, role="primary")
    )
    lost = msgspec.structs.replace(pulse, standing="none", problem="no path works")
    seen = [owner, VolumeStatus(node="beta", heard=True, pulse=pulse)]
    console = Console(width=120, record=True, file=StringIO())
    console.print(volumes([*seen, VolumeStatus(node="gamma", heard=True, pulse=lost)]))
    alpha, beta, gamma = [line for line in console.export_text().splitlines() if "v " in line]
    assert "primary" in alpha
    assert "1.0 GiB, only this node may write" in alpha
    assert "standby" in beta
    assert "in sync" in beta
    assert "no path works" in gamma
    assert not list(degraded(seen))
