"""Long texts are shortened where a struct is made, so that no reader refuses it."""

import importlib
import pathlib
import re

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from holdfast.codes import Code, Coded
from holdfast.prose import MAX_REASON, Bounded, limits, shortened
from holdfast.structs import replace
from holdfast.wire import GroupReport, PreflightReply, Refused

ROOT = pathlib.Path(__file__).parents[3]
SOURCES = [path for top in ("services", "shared") for path in (ROOT / top).rglob("*.py")]
LONG = "it failed: " + "x" * 5000 + "; run `holdfast start ledger`"


def descendants(kind):
    for child in kind.__subclasses__():
        yield child
        yield from descendants(child)


@given(st.text(max_size=400), st.integers(50, 300))
def test_a_text_fits_and_keeps_both_ends(text, limit):
    short = shortened(text, limit)
    assert len(short) == min(len(text), limit)
    assert (short[:20], short[-20:]) == (text[:20], text[-20:])
    assert shortened(short, limit) == short


def test_a_long_text_reaches_its_reader_with_its_cure():
    refused = replace(Refused(reason=""), reason=LONG)
    reply = PreflightReply(obstacles=["short", LONG], versions={"web": LONG})
    for message in (refused, reply):
        assert msgspec.json.decode(msgspec.json.encode(message), type=type(message)) == message
    assert reply.obstacles == ["short", refused.reason]
    assert reply.versions == {"web": refused.reason}
    assert refused.reason.startswith("it failed")
    assert refused.reason.endswith("; run `holdfast start ledger`")


def test_a_coded_reason_can_be_sent_in_a_list_or_a_dictionary():
    reason = Coded("the node is busy", Code.UNCHECKED)
    reply = PreflightReply(unable=reason, obstacles=[reason], versions={"web": reason})
    assert msgspec.json.decode(msgspec.json.encode(reply), type=PreflightReply) == reply


def test_every_struct_with_prose_shortens_it():
    for path in SOURCES:
        if path.name != "__main__.py" and re.search(r"\b(Reason|Text|prose)\b", path.read_text()):
            parts = path.relative_to(ROOT).with_suffix("").parts[1:]
            importlib.import_module(".".join(parts).removesuffix(".__init__"))
    ours = {kind for kind in descendants(msgspec.Struct) if kind.__module__.startswith("holdfast.")}
    with_prose = {kind for kind in ours if limits(kind)}
    assert GroupReport in with_prose
    assert {kind for kind in with_prose if not issubclass(kind, Bounded)} == set()


def test_no_writer_cuts_a_reason_itself():
    assert [path for path in SOURCES if f"[:{MAX_REASON}]" in path.read_text()] == []
