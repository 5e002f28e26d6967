"""The cluster file as people type and save it: read as meant, or refused in words that help."""

import codecs
from pathlib import Path

import pytest

from holdfast.config import window
from holdfast.config.load import load, read
from holdfast.config.problem import ConfigError, Problem

SHOP = """# Zwei Rechner für die Buchhaltung
[cluster]
name = "shop"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"

[nodes.alpha]
address = "10.0.0.1"
[nodes.beta]
address = "10.0.0.2"
[witnesses.witness]
address = "10.0.0.3"

[groups.orders]
nodes = ["alpha", "beta"]
[groups.orders.resources.web]
kind = "process"
command = ["/opt/orders/serve", "--title", "Bestellungen"]
start_timeout = 30
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "cluster.toml"


def refused(file: Path, text: str | bytes) -> list[Problem]:
    file.write_bytes(text.encode() if isinstance(text, str) else text)
    with pytest.raises(ConfigError) as caught:
        load(file)
    return caught.value.problems


SAVED = {
    "with a byte-order mark": codecs.BOM_UTF8 + SHOP.encode(),
    "as UTF-16": SHOP.encode("utf-16"),
    "on Windows": SHOP.replace("\n", "\r\n").encode(),
    "on Windows, then on Linux": SHOP.replace("\n", "\r\n", 5).encode(),
    "without a line end": SHOP.rstrip().encode(),
    "in a code page, but for a comment": SHOP.encode("cp1252"),
    "with a blank that is none": SHOP.replace("timeout =", "timeout =\u00a0").encode(),
    "with a blank that has no width": SHOP.replace("[nodes.beta]", "\u200b[nodes.beta]").encode(),
}


@pytest.mark.parametrize("how", SAVED)
def test_it_means_the_same_however_it_is_saved(file: Path, how: str) -> None:
    file.write_text(SHOP)
    plain = load(file)
    file.write_bytes(SAVED[how])
    assert load(file) == plain


def test_what_was_read_as_it_is_meant_is_told(file: Path) -> None:
    file.write_bytes(SHOP.replace("timeout =", "timeout =\u00a0").encode("utf-16"))
    assert read(file).file.notes == [
        "the file is saved as UTF-16; most tools want UTF-8",
        "line 19: a no-break space (U+00A0) is read as an ordinary space, or ignored",
    ]
    file.write_text(SHOP.replace('"Bestellungen"', '"Bestell\u200bungen"'))
    (note,) = read(file).file.notes
    assert note == "line 18: its text holds a zero width space (U+200B), which cannot be seen"


COMMAND = '["/opt/orders/serve", "--title", "Bestellungen"]'
# (what to change, into what, the field, what it must be)
MEANT = [
    ("= 30", '= "30"', "start_timeout", 30.0),
    ("= 30", '= "30s"', "start_timeout", 30.0),
    ("= 30", '= "2 min"', "start_timeout", 120.0),
    (COMMAND, "'serve --title \"Ihre Post\"'", "command", ["serve", "--title", "Ihre Post"]),
    ("= 30", "= 3\nenvironment = {PORT = 8080}", "environment", {"PORT": "8080"}),
    ("= 30", "= 3\nenvironment = {VERSION = 1.10}", "environment", {"VERSION": "1.10"}),
    ("= 30", "= 3\nenvironment = {DEBUG = true}", "environment", {"DEBUG": "true"}),
    ('"process"', '"Process"', "start_timeout", 30.0),
    ('"process"', '"ｐｒｏｃｅｓｓ"', "start_timeout", 30.0),
]


@pytest.mark.parametrize(("old", "new", "field", "value"), MEANT)
def test_what_is_certain_is_read_as_meant(
    file: Path, old: str, new: str, field: str, value: object
) -> None:
    assert old in SHOP
    file.write_text(SHOP.replace(old, new))
    assert getattr(load(file).groups["orders"].resources["web"], field) == value


def test_names_and_choices_are_read_as_meant(file: Path) -> None:
    text = SHOP.replace('"lease-only"', '"Lease only"').replace(
        '["alpha", "beta"]', '"alpha, beta"'
    )
    file.write_text(text.replace('"10.0.0.1"', '" 10.0.0.1 "\nbus = {client_port = "4333"}'))
    cluster = load(file)
    assert cluster.cluster.fencing == "lease-only"
    assert cluster.groups["orders"].nodes == ["alpha", "beta"]
    assert cluster.nodes["alpha"].address == "10.0.0.1"
    assert cluster.nodes["alpha"].bus.client_port == 4333


WINDOWS = {
    "Mon-Fri 22:00-04:00": "Mon-Fri 22:00-04:00",
    "monday – friday 22:00 – 4:00": "Mon-Fri 22:00-04:00",
    "SAT, SUN 02:00-04:00": "Sat,Sun 02:00-04:00",
    "2:00-4:00": "02:00-04:00",
}


@pytest.mark.parametrize(("text", "same"), WINDOWS.items())
def test_a_window_as_people_write_it(text: str, same: str) -> None:
    assert window.parse(text) == window.parse(same) is not None


@pytest.mark.parametrize("text", ["", "night", "Mo-Fr 02:00-04:00", "2-4", "02:00", "25:00-26:00"])
def test_what_is_no_window(text: str) -> None:
    assert window.parse(text) is None


# (what to change, into what, line, words of the problem or of the cure)
NAMED = [
    ('"shop"', "“shop”", 3, "left double quotation mark"),
    ('"shop"', "shop", 3, 'name = "..."'),
    ('"shop"', '"shop', 3, "without a closing quote"),
    ('"shop"', '"shop"\nname = "shop"', 4, "also in line 3"),
    ('"shop"', '"C:\\shop"', 3, "single quotes"),
    ("Bestellungen", "C:\\exports", 18, "single quotes"),
    ("Bestellungen", "C:\\\\\\x64", 18, "single quotes"),
    ("[nodes.beta]", '[nodes."b\\x65ta"]', 9, "single quotes"),
    ("= 30", "= 22:00", 19, "between quotes"),
    ("= 30", "= 2027-01-07 22:00", 19, "between quotes"),
    ('"shop"', "", 3, "no value"),
    ("= 30", "= 30s", 19, 'start_timeout = "30s"'),
    ("= 30", "= 2,5", 19, "decimals with a dot"),
    ("= 30", "= 030", 19, "leading 0"),
    ("= 30", '= "soon"', 19, "2 min"),
    ("= 30", "= 100000", 19, "at most 1 d"),
    ("start_timeout", "sotp_timeout", 19, "`stop_timeout`"),
    ("= 30", "= 30\nprofile = 'fast'", 20, "`[cluster]`"),
    ("[groups.orders]\n", "[group.orders]\n", 14, "`groups`"),
    ("[nodes.alpha]", "[nodes.pve1.example.org]", 7, "no dots"),
    ("[nodes.beta]", "[nodes.alpha]", 9, "also in line 7"),
    ("Bestellungen", "Käse", 18, "Windows code page"),
    ("[nodes.beta]", "[nodes]\nbeta:", 10, "`key = value`"),
    ("[groups.orders]\n", "[groups]\n", 15, "`[groups.<name>]`"),
    ("[cluster]\n", "", 2, "belongs in `[cluster]`"),
    ("= 30", "= 30\nrecovery = { attempts = 1,\nwindow = 3 }", 20, "on one line"),
    ("= 30", "= 30\nrecovery = { attempts = 1, }", 20, "a comma before"),
    ("[nodes.beta]", '[nodes."alpha "]', 9, "keep one of the two"),
]


@pytest.mark.parametrize(("old", "new", "line", "words"), NAMED)
def test_the_message_names_line_and_cause(
    file: Path, old: str, new: str, line: int, words: str
) -> None:
    assert old in SHOP
    codec = "cp1252" if "code page" in words else "utf-8"
    found = refused(file, SHOP.replace(old, new).encode(codec))
    told = [f"{one.problem} {one.cure}" for one in found if one.line == line]
    assert any(words in one for one in told), found


def test_all_mistakes_of_one_sort_are_told_at_once(file: Path) -> None:
    text = (
        SHOP.replace('"shop"', "“shop”").replace('"10.0.0.2"', "10.0.0.2").replace("= 30", "= 3s")
    )
    assert [one.line for one in refused(file, text)] == [3, 10, 19]


def test_a_password_that_lacks_its_quotes_is_not_repeated(file: Path) -> None:
    text = SHOP.replace(
        '"10.0.0.1"', '"10.0.0.1"\nfence = {agent = "x", options = {password = geheim}}'
    )
    assert "geheim" not in str(refused(file, text))
