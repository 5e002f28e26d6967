"""`holdfast config check --explain`: what was understood, and nothing that is secret."""

import json
from pathlib import Path

import pytest

from holdfast.config.load import load
from holdfast.console.commands.config_check import check
from holdfast.console.config.explain import facts, lines

FILE = """
[cluster]
name = "shop"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes.alpha]
address = "10.0.0.1"
fence = {agent = "/bin/fence_x", options = {password = "geheim"}}
[nodes.beta]
address = "10.0.0.2"
[witnesses.witness]
address = "10.0.0.3"

[groups.orders]
nodes = ["alpha", "beta"]
[groups.orders.resources.web]
kind = "process"
after = "disk"
command = "serve --title 'Ihre Post'"
environment = {PASSWORD = "geheim"}
stop_timeout = "2 min"
checks = {kind = "http", url = "http://mon:geheim@10.0.0.9/health?token=geheim"}
[groups.orders.resources.disk]
kind = "command"
start = "disk on"
stop = "disk off"
probe = "disk"
recovery = {attempts = 0}
[groups.local]
nodes = "alpha"
resources.x = {kind = "process", command = "x"}

[notifications.channels.team]
kind = "webhook"
url = "https://chat.example.org/geheim"
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "cluster.toml"
    path.write_text(FILE)
    return path


def test_it_says_what_was_understood(file: Path) -> None:
    text = "\n".join(lines(facts(load(file))))
    for said in (
        "2 of 3 votes decide, so it goes on without 1 of them",
        "alpha: host with a vote, at 10.0.0.1, ports 4222 and 6222",
        "proves that it is off: fence_x switches it off",
        "proves that it is off: nothing: 6.5 s of silence counts as off",
        "  runs on alpha, else on beta",
        "  1. disk (command)\n     start: disk on\n",
        "  2. web (process), after disk\n     command: serve --title 'Ihre Post'\n",
        "has 20 s to start and 2 min to stop",
        "check: GET http://10.0.0.9/health, every 1 s; 2 times",
        "     when it fails: the group moves\n",
        "  alpha: orders moves to beta; local has no failover target\n",
        "  witness: nothing moves",
        "team: to chat.example.org",
    ):
        assert said in text
    assert "geheim" not in text


def test_it_is_there_as_json_too(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert check(file, explain=True, json=True) == 0
    told = json.loads(capsys.readouterr().out)
    assert told["explained"]["losses"][0]["moves"] == {"orders": "beta", "local": None}
    assert "geheim" not in json.dumps(told)
