"""The kind `vm`, as far as it needs no libvirt."""

import random
import subprocess
from pathlib import Path

import pytest

from holdfast.config.load import understood
from holdfast.config.problem import ConfigError
from holdfast.events.fields import Health
from holdfast.kinds.base import Unable
from holdfast.kinds.vm import guard
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.states import State, health, towards_shutdown


@pytest.mark.parametrize("name", ["erp", "Windows 11", "db-1.example.org", "101-web"])
def test_usual_names_are_taken(name):
    assert not list(VmResource(domain=name).faults())


@pytest.mark.parametrize(
    "name", ["7", "5d1c7a52-90b3-4e0f-8c47-2f6a1be3d904", "../a", "--all", "a,b", "a\n", "a "]
)
def test_ambiguous_names_are_refused(name):
    assert [fault.key for fault in VmResource(domain=name).faults()] == ["domain"]


@pytest.mark.parametrize(
    ("said", "seen", "if_ours", "otherwise"),
    [
        ("running (unpaused)\n\n", Health.OK, "shutdown", "shutdown"),
        ("in shutdown (unknown)", Health.DEGRADED, "shutdown", "shutdown"),
        ("paused (user)", Health.DEGRADED, "resume", None),
        ("paused (saving)", Health.DEGRADED, "domjobabort", None),
        ("paused (I/O error)", Health.FAILED, None, None),
        ("paused (watchdog)", Health.FAILED, None, None),
        ("crashed (panicked)", Health.FAILED, None, None),
        ("shut off (crashed)", Health.FAILED, None, None),
    ],
)
def test_what_a_state_means(said, seen, if_ours, otherwise):
    state = State.parse(said)
    assert health(state)[0] is seen
    assert towards_shutdown(state, ours=True) == if_ours
    assert towards_shutdown(state, ours=False) == otherwise


def test_an_unknown_state_is_neither_stopped_nor_failed():
    chance = random.Random(1)
    for _ in range(500):
        words = chance.choices(
            ["shut", "paused", " (", ")", "\n", "\0", "é"], k=chance.randrange(6)
        )
        assert health(State.parse("".join(words)))[0] is Health.DEGRADED


async def test_the_hook_refuses_only_starts_of_its_domain(tmp_path, monkeypatch):
    monkeypatch.setattr(guard, "HOOKS", tmp_path / "hooks")
    monkeypatch.setattr(guard, "MARKS", tmp_path / "marks")
    monkeypatch.setenv("PATH", str(tmp_path))
    made = guard.Guard("my erp")
    with pytest.raises(Unable, match="virsh is not installed"):
        await made.install()

    def refused(domain):
        hook = [tmp_path / "hooks/holdfast-my erp", domain]
        steps = ("prepare", "started", "restore", "migrate", "reconnect", "stopped", "release")
        return [step for step in steps if subprocess.call([*hook, step], timeout=60)]

    made.allow()
    assert refused("my erp") == []
    made.forbid()
    assert refused("my erp") == ["prepare", "started", "restore", "migrate"]
    assert refused("my") == []


@pytest.mark.parametrize(
    ("more", "mode", "problem"),
    [
        ('domain = "erp"', "sync", "also the domain of `groups.erp.resources.guest`"),
        ('domain = "crm", memory_dir = "srv"', "sync", "not an absolute path"),
        ('domain = "crm", memory_dir = "/srv"', "async", "volume `erp` is asynchronous"),
    ],
)
def test_an_unsafe_cluster_file_is_refused(more, mode, problem):
    text = (Path(__file__).parents[4] / "docs/examples/vm.toml").read_text()
    text = text.replace("size =", f'mode = "{mode}"\nsize =')
    with pytest.raises(ConfigError, match=problem):
        understood(f'{text}second = {{ kind = "vm", {more} }}'.encode(), "vm.toml")
