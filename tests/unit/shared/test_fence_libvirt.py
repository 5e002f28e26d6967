"""What libvirt's answers prove of a guest. tests/system/guests asks a real libvirtd."""

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.fence_agents.libvirt import Domain, judge, parse
from holdfast.local.machine import is_virtual

INFO = "Id:             -\nState:          {}\nManaged save:   {}\n"
ABSENT = (1, "error: failed to get domain 'alpha'\n")


@pytest.mark.parametrize(
    ("state", "info", "expected"),
    [
        ("shut off (saved)", INFO.format("shut off", "yes"), Domain("shut off", "saved", True)),
        ("shut off (shutdown)", INFO.format("running", "no"), Domain("running")),
        ("paused (user)", INFO.format("shut off", "no"), Domain("paused", "user")),
        ("shut off (shutdown)", INFO.format("shut off", "unknown"), None),
        ("no state (unknown)", INFO.format("no state", "no"), None),
        ("ausgeschaltet (unbekannt)", INFO.format("ausgeschaltet", "nein"), None),
        ("bash: virsh: command not found", "", None),
    ],
)
def test_only_known_answers_count(state: str, info: str, expected: Domain | None) -> None:
    assert parse((0, state), (0, info)) == expected


def test_a_lookup_that_fails_for_another_reason_is_no_absence() -> None:
    assert parse(ABSENT, ABSENT) == Domain("absent")
    broken = (1, f"{ABSENT[1]}error: End of file while reading data\n")
    assert parse(broken, broken) is None


@settings(max_examples=50, deadline=None, derandomize=True, database=None)
@given(code=st.integers(0, 2), state=st.text(max_size=60), saved=st.text(max_size=5))
def test_no_text_raises_or_passes_for_shut_off(code: int, state: str, saved: str) -> None:
    found = parse((code, state), (code, INFO.format(state, saved)))
    assert found is None or found.active or "shut off" in state


@pytest.mark.parametrize(
    ("reasons", "complete", "powered_off", "guest"),
    [
        (["destroyed"], False, False, "off"),
        (["migrated"], True, False, "elsewhere"),
        (["migrated", "crashed"], True, False, "off"),
        (["migrated", "migrated"], True, False, "elsewhere"),
        (["unknown"], False, False, "elsewhere"),
        (["unknown"], True, False, "off"),
        (["migrated"], True, True, "off"),
        (["saved", "destroyed"], True, True, "saved"),
        (["from snapshot"], True, False, "saved"),
    ],
)
def test_a_guest_is_off_if_it_ended_where_libvirt_is_asked(
    reasons: list[str], complete: bool, powered_off: bool, guest: str
) -> None:
    seen = [("kvm", Domain("shut off", reason)) for reason in reasons]
    assert judge(seen, complete=complete, powered_off=powered_off).guest == guest
    asleep = [*seen, ("other", Domain("pmsuspended"))]
    assert judge(asleep, complete=complete, powered_off=powered_off).guest == "on"


@pytest.mark.parametrize(
    ("cpuinfo", "vendor", "virtual"),
    [
        ("flags\t: fpu hypervisor lahf_lm\n", "", True),
        ("flags\t: fpu vmx\n", "Dell Inc.", False),
        ("Features\t: fp asimd\n", "QEMU", True),
        ("vendor_id\t: User Mode Linux\n", "", False),
    ],
)
def test_a_hypervisor_is_found(tmp_path: Path, cpuinfo: str, vendor: str, virtual: bool) -> None:
    for name, text in (("proc/cpuinfo", cpuinfo), ("sys/class/dmi/id/sys_vendor", vendor)):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    assert is_virtual(tmp_path) == virtual
