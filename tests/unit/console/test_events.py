"""What `holdfast events` shows."""

import msgspec
import pytest
from docs.generate.example.record import record

from holdfast.console.commands.events import _Printer
from holdfast.events import encode_envelope


def test_only_what_is_about_the_group(capsys: pytest.CaptureFixture[str]) -> None:
    printer, other = _Printer(json=True, group="ledger"), _Printer(json=True, group="wiki")
    for envelope in record():
        printer.show(encode_envelope(envelope))
        other.show(encode_envelope(envelope))
    shown = [msgspec.json.decode(line) for line in capsys.readouterr().out.splitlines()]
    assert {"group_started", "resource_failed"} <= {one["type"].split(".")[1] for one in shown}
    assert "lease_acquired" not in {one["type"].split(".")[1] for one in shown}
    assert (printer.found, other.found) == (True, False)
