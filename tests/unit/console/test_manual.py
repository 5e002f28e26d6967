"""`holdfast manual` shows what messages and links name."""

import json

import pytest

from holdfast.console.commands.manual import manual
from holdfast.errors import HoldfastError


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("fencing", "## Without fence devices"),
        ("docs/fencing.md", "## Without fence devices"),
        ("../fencing.md#without-fence-devices", "## Without fence devices"),
        ("../shared/holdfast/kinds/systemd/README.md", "# `systemd`"),
        ("examples/cluster.toml", "[cluster]"),
        ("../CHANGELOG.md", "# Changelog"),
    ],
)
def test_a_page_opens_by_its_name_or_by_a_link(name, text, capsys):
    manual(name)
    assert text in capsys.readouterr().out


def test_the_list_has_the_title_of_each_page(capsys):
    manual(json=True)
    titles = json.loads(capsys.readouterr().out)["pages"]
    assert {"install", "design/invariants", "kinds/systemd"} <= set(titles)
    for name in ("README", "SECURITY", "kinds/vm"):
        manual(name, json=True)
        assert titles[name] in json.loads(capsys.readouterr().out)["text"]


def test_a_mistyped_name_gets_the_nearest_one():
    with pytest.raises(HoldfastError) as raised:
        manual("desaster")
    assert "try disaster" in raised.value.cure
