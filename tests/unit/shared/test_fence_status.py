"""What an agent's answer to `status` is worth, whichever family it is of."""

import pytest

from holdfast.fence_agents import program

USAGE = "usage: fence_x [--action {on,off,status}] fence_x: error: the following are required"


@pytest.mark.parametrize(
    ("code", "said", "alone", "after_off"),
    [
        (0, "Status: ON", "on", "on"),
        (0, "", "on", "on"),
        (0, "Status: OFF", "failed", "failed"),
        (2, "Status: OFF", "off", "off"),
        (2, "InsecureRequestWarning: unverified\nStatus: OFF", "off", "off"),
        (2, "Chassis Power is off", "off", "off"),
        (2, "", "failed", "off"),
        (2, "shut off", "failed", "off"),
        (2, USAGE, "failed", "failed"),
        (2, "sh: 3: Syntax error: word unexpected", "failed", "failed"),
        (2, "python3: can't open file 'fence_x': No such file or directory", "failed", "failed"),
        (2, "ERROR: Failed: status of the plug is off-limits", "failed", "failed"),
        (1, "Status: OFF", "failed", "failed"),
        (137, "", "failed", "failed"),
    ],
)
def test_an_exit_code_needs_words_or_an_off_before_it(
    code: int, said: str, alone: str, after_off: str
) -> None:
    assert program.power_status(code, said, after_off=False) == alone
    assert program.power_status(code, said, after_off=True) == after_off
