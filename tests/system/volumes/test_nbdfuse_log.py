"""nbdfuse logs every request that fails, for as long as a volume is attached."""

import os
from pathlib import Path

import pytest

from holdfast.kinds.volume.attaching import file
from holdfast.kinds.volume.attaching.attachments import Attachment
from holdfast.local import child_log
from tests.system.volumes.nbdkit_device import nbdkit
from tests.system.volumes.tools import need, need_devices

pytestmark = pytest.mark.volumes
LIMIT = 4096


def test_the_log_is_bounded_and_nbdfuse_outlives_the_bound(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    need("nbdfuse", "fusermount3")
    need_devices("/dev/fuse")
    monkeypatch.setattr(child_log, "MAX_BYTES", LIMIT)
    path, failing = tmp_path / "volume", tmp_path / "failing"
    errors = ("error-pread-rate=100%", f"error-pread-file={failing}")
    with nbdkit(tmp_path, "--log=null", "--filter=error", "memory", "1M", *errors) as sock:
        uri = f"nbd+unix:///?socket={sock}"
        attached = file.attach(Attachment(volume="v", uri=uri, how="file", path=str(path)))
        try:
            with path.open("r+b", buffering=0) as disk:
                failing.touch()
                for _ in range(LIMIT // 10):
                    with pytest.raises(OSError, match="Input/output error"):
                        os.pread(disk.fileno(), 1, 0)
                failing.unlink()
                os.pwrite(disk.fileno(), b"beyond the limit", 10 * LIMIT)
                assert os.pread(disk.fileno(), 6, 10 * LIMIT) == b"beyond"
            assert (tmp_path / ".volume.log").stat().st_size == LIMIT
        finally:
            file.detach(attached)
