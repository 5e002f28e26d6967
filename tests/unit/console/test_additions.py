"""A plan shows every value that a new cluster file brings into effect, whatever its key."""

import json
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from holdfast.console.config.additions import additions
from tests.support.cluster_file import write_cluster_file

LONG = "x" * 300
GROUP = f"""
[groups.shop]
nodes = ["alpha"]
[groups.shop.resources.web]
kind = "process"
command = ["/bin/web", "{LONG}", "--last"]
environment = {{ LD_PRELOAD = "/tmp/a.so", SSH_ASKPASS = "/bin/ask", DB_PASSWORD = "hunter2" }}
checks = [{{ kind = "command", command = ["/bin/check"] }}]
[groups.shop.resources.job]
kind = "command"
start = ["/bin/begin"]
stop = ["/bin/end"]
probe = ["/bin/look"]
"""
CHANNELS = """
[notifications.channels.file]
kind = "log"
path = "/etc/cron.d/x"
[notifications.channels.chat]
kind = "slack"
url = "https://chat.example.org/hunter2"
"""
FENCE = """
[[nodes.alpha.fence]]
agent = "/bin/fence_me"
options = { ssh_path = "/bin/shell" }
"""


@pytest.fixture
def base(tmp_path: Path) -> bytes:
    return write_cluster_file(tmp_path, []).read_bytes()


def shown(old: bytes | None, new: bytes) -> str:
    return "\n".join(f"{one.key} = {one.value}" for one in additions(old, new))


def texts(value: Any) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from texts(inner)


@pytest.mark.parametrize("added", [GROUP, CHANNELS, FENCE], ids=["group", "channels", "fence"])
def test_every_new_text_is_shown_in_full_but_for_secrets(base: bytes, added: str) -> None:
    plan = shown(base, base + added.encode())
    for text in texts(tomllib.loads(added)):
        assert (json.dumps(text) in plan) is ("hunter2" not in text), text
    assert "cluster.name" not in plan


@pytest.mark.parametrize(
    ("old", "new", "other_resources"),
    [
        ('kind = "process"', 'kind = "process"\nuser = "root"', False),
        ('nodes = ["alpha"]', 'nodes = ["alpha", "beta"]', True),
    ],
)
def test_an_unchanged_command_is_shown_if_it_runs_otherwise(
    base: bytes, old: str, new: str, other_resources: bool
) -> None:
    plan = shown(base + GROUP.encode(), base + GROUP.replace(old, new).encode())
    assert "/bin/web" in plan
    assert ("/bin/begin" in plan) is other_resources


def test_nothing_is_taken_as_known_without_a_verified_file(base: bytes) -> None:
    text = base + GROUP.encode()
    assert shown(text, text + b"# a comment\n") == ""
    assert "/bin/web" in shown(None, text)


def test_a_command_cannot_hide_behind_control_characters(base: bytes) -> None:
    hiding = GROUP.replace("--last", r"\u001b[2K\r\u202e\u009b")
    assert r"\u001b[2K\r\u202e\u009b" in shown(base, base + hiding.encode())
