"""What is built on a disk, from files as in /sys. tests/system/stock has the real LVM."""

import pytest

from holdfast.local import block_device


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, None),
        ({"holders/md127/md/level": "raid1"}, ("md127", "mdadm --stop /dev/md127")),
        (
            {"sdb2/holders/dm-1/dm/name": "guest-root", "sdb2/holders/dm-1/dm/uuid": "LVM-x"},
            ("guest-root", "vgchange -an --devices /dev/sdb2"),
        ),
    ],
)
def test_a_holder_is_named_with_its_cure(tmp_path, monkeypatch, files, expected):
    for name, text in (files | {"sdb2/partition": "2"}).items():
        (file := tmp_path / "sdb" / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{text}\n")
    (tmp_path / "8:16").symlink_to("sdb")
    monkeypatch.setattr(block_device, "_BY_NUMBER", tmp_path)
    assert block_device.built_on("8:16") == expected
    assert block_device.built_on("") is None
