"""Kinds are found, and one that is not whole costs nobody else anything."""

import sys
from importlib.metadata import EntryPoint

import pytest

from holdfast.kinds import registry
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import ActionFailed, Host, ResourceState, RunAction, Unable
from holdfast.kinds.systemd.section import SystemdResource


def action(known: ResourceState) -> RunAction:
    return RunAction(1, "stop", "web", "it", 1, known, 5.0, "incident", "cause")


async def test_without_its_packages_a_kind_cannot_run_here_and_says_what_to_install(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in [name for name in sys.modules if name.startswith("holdfast.kinds.systemd.")]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, "dbus_fast", None)
    config = SystemdResource(unit="web.service")
    kind = registry.make(config, Host("alpha", "boot-1"))
    never = ResourceState(state="stopped")
    with pytest.raises(Unable, match=r"dbus_fast is not installed: pip install 'holdfast\[host\]'"):
        await kind.start(action(never))
    assert not (await kind.stop(action(never))).found
    with pytest.raises(ActionFailed, match="may still be running"):
        await kind.stop(action(ResourceState(state="running", instance="epoch:1.1", starts=1)))
    assert "holdfast[host]" in await registry.missing(config)


def test_somebody_elses_package_that_is_broken_is_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    broken = EntryPoint("teapot", "no_such_package", registry.GROUP)
    monkeypatch.setattr(registry, "entry_points", lambda group: [broken])
    assert "teapot" in registry.packages()
    assert AddressResource in registry.sections()


@pytest.mark.parametrize(
    ("address", "problem"),
    [
        ("10.0.0.10/24", ""),
        ("2001:db8::10/64", ""),
        ("10.0.0.300/24", "does not appear"),
        ("127.0.0.1", "cannot be reached from other hosts"),
        ("10.0.0.255/24", "not a host address"),
        ("10.0.0.0/24", "not a host address"),
    ],
)
def test_addresses_that_cannot_be_one_are_told(address: str, problem: str) -> None:
    faults = [fault.problem for fault in AddressResource(address=address).faults()]
    assert bool(faults) == bool(problem)
    assert all(problem in fault for fault in faults)


@pytest.mark.parametrize(
    ("unit", "name", "faulty"),
    [
        ("nginx", "nginx.service", False),
        ("nginx.service", "nginx.service", False),
        ("postgresql@15-main", "postgresql@15-main.service", False),
        ("php8.2-fpm", "php8.2-fpm.service", False),
        ("backup.timer", "backup.timer", False),
        ("postgresql@.service", "postgresql@.service", True),
        ("my unit", "my unit.service", True),
        ("holdfast@recovery", "holdfast@recovery.service", True),
    ],
)
def test_units_are_named_as_for_systemctl(unit: str, name: str, faulty: bool) -> None:
    config = SystemdResource(unit=unit)
    assert config.name == name
    assert bool(list(config.faults())) == faulty
