"""What the sandbox's systemd is given. tests/system/stock boots it under netplan."""

import os
import resource

import pytest

from holdfast.recovery.rehearsal import units


@pytest.fixture
def prepared(tmp_path, monkeypatch):
    monkeypatch.setattr(units, "_FOLDERS", ())
    monkeypatch.setattr(units, "RUNTIME", tmp_path / "system")
    units.prepare()
    return tmp_path


def test_nothing_waits_for_a_network_manager(prepared):
    assert os.readlink(prepared / "system-generators/netplan") == os.devnull
    assert "/bin/true" in (prepared / "system/systemd-networkd-wait-online.service").read_text()


def test_units_get_recoverys_limit_on_open_files(prepared):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    (file,) = prepared.glob("system.conf.d/*.conf")
    assert f"DefaultLimitNOFILE={soft}:{hard}\n" in file.read_text()
