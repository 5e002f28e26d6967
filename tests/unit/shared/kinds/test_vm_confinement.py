"""What a guest needs under AppArmor and SELinux, as far as that shows without them."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from holdfast.kinds.base import ActionFailed, Trial, Unable
from holdfast.kinds.vm import (
    apparmor,
    clone,
    clone_files,
    definition,
    kind,
    rehearsal,
    selinux,
    tunnel,
)
from holdfast.kinds.vm.section import VmResource
from tests.system.volumes.tools import need, run
from tests.unit.shared.kinds.test_vm_requirements import XML, answering

__all__ = ["answering"]
NBD = '<disk><source protocol="nbd"><host socket="{}"/></source></disk>'


@pytest.fixture
def rules(tmp_path, monkeypatch, answering):
    """The common profile of guests, on a node whose kernel checks sockets."""
    answering("*capabilities) echo '<model>apparmor</model>'; exit")
    monkeypatch.setattr(apparmor, "PROFILES", tmp_path)
    monkeypatch.setattr(apparmor, "FEATURES", tmp_path)
    for name in "network/af_unix", "abstractions/libvirt-qemu":
        (file := tmp_path / name).parent.mkdir()
        file.touch()
    return file


@pytest.mark.parametrize(
    ("rule", "blocked"),
    [
        ("/run/holdfast-other.sock rw,", True),
        ("/run/holdfast-*.sock r,", True),
        ("deny /run/holdfast-*.sock rw,", True),
        ('"/{var/,}run/holdfast-*" rwk,', False),
        ("@{run}/** rw,", False),
    ],
)
async def test_only_a_rule_for_all_sockets_counts(rules, rule, blocked):
    rules.write_text(f"  {rule}\n")
    assert bool(await apparmor.blocked("1")) == blocked


async def test_a_standby_without_the_rule_is_not_ready(rules, answering):
    domain = XML.format(NBD.format("/run/holdfast-erp.sock"))
    answering(
        f"*capabilities) echo '<model>apparmor</model>'; exit;; *dumpxml*) echo '{domain}'; exit"
    )
    guest, trial = VmResource(domain="erp"), Trial("beta", False, False, ("/",))
    assert "AppArmor keeps QEMU" in await kind.obstacle(guest, trial)
    rules.write_text("/run/holdfast-*.sock rw,\n")
    assert "AppArmor" not in await kind.obstacle(guest, trial)


async def test_debians_kernel_needs_no_rule(rules, tmp_path):
    (tmp_path / "network/af_unix").unlink()
    assert not await apparmor.blocked("1")


@pytest.mark.parametrize(("rule", "error"), [("", ActionFailed), ("/srv/erp.sock rw,", Unable)])
async def test_a_rehearsal_fails_only_if_the_real_socket_is_denied_too(rules, rule, error):
    rules.write_text(rule)
    sockets = "/srv/erp.sock", "/srv/erp.view-0a1b2c3d.sock"
    domains = [definition.parse(XML.format(NBD.format(one))) for one in sockets]
    with pytest.raises(error, match=r"'/srv/erp\*\.sock rw,'") as raised:
        await rehearsal._require_rules(*domains)
    assert raised.type is error


async def test_a_clones_definition_names_each_layer(tmp_path):
    need("qemu-img")
    run("qemu-img", "create", "-f", "qcow2", base := tmp_path / "base", "1M")
    run("qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", "base", top := tmp_path / "top")
    disk = f'<disk type="file"><driver type="qcow2"/><source file="{top}"/></disk>'
    made = clone.make(original := definition.parse(XML.format(disk)), "run", tmp_path, {})
    stage = SimpleNamespace(outside=Path, on_volume=lambda _: True)
    await clone_files.provide(made, original, stage, VmResource(domain="erp"))
    assert definition.values(made.definition, "disk/backingStore/source", "file") == [str(base)]
    assert definition.values(made.definition, "disk/backingStore/format", "type") == ["qcow2"]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may set a label")
def test_the_folder_of_a_migration_has_the_label_of_qemus_own(tmp_path, monkeypatch):
    label = b"system_u:object_r:qemu_var_run_t:s0\0"
    os.setxattr(tmp_path, "security.selinux", label)
    monkeypatch.setattr(selinux, "QEMU_FOLDER", tmp_path)
    monkeypatch.setattr(tunnel, "SOCKETS", tmp_path / "holdfast")
    tunnel.empty_folder(folder := tunnel.SOCKETS / "erp")
    assert os.getxattr(folder, "security.selinux") == label
