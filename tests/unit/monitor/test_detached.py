"""What the kernel logs about the device of a volume counts only while that is attached."""

import os

import pytest

from holdfast.events import Health
from holdfast.kinds.volume.attaching import attachments
from holdfast.kinds.volume.attaching.attachments import Attachment, AttachmentStore
from holdfast.local import machine
from holdfast.monitor.shell.probes.base import host_subject
from holdfast.monitor.shell.probes.kernel import KernelLogProbe
from tests.support.waiting import until
from tests.unit.monitor.test_host_probes import running, states


@pytest.mark.parametrize("attached_again", [False, True])
async def test_a_finding_ends_with_its_attachment(tmp_path, monkeypatch, attached_again):
    monkeypatch.setattr(machine, "in_container", lambda: False)
    monkeypatch.setattr(attachments, "HOST_WIDE", tmp_path)
    store = AttachmentStore(tmp_path)
    attachment = Attachment(volume="data", uri="", how="device", path="/dev/nbd3")
    store.keep(attachment)
    os.mkfifo(log := tmp_path / "kmsg")
    with os.fdopen(os.open(log, os.O_RDWR), "wb", buffering=0) as writer:
        async with running(KernelLogProbe(host_subject("a", "kernel"), 1, path=log)) as seen:
            for name in ("nbd3", "nbd4"):
                writer.write(
                    f"3,1,1,-;EXT4-fs ({name}): Remounting filesystem read-only\n".encode()
                )
            await until(lambda: Health.DEGRADED in states(seen, "kernel-nbd3"))
            store.forget("data")
            if attached_again:
                store.keep(attachment)
            await until(lambda: Health.OK in states(seen, "kernel-nbd3"), within=20)
            assert set(states(seen, "kernel-nbd4")) == {Health.DEGRADED}
