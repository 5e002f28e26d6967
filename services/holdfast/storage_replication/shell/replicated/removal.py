"""Ends the data path of a volume that left the configuration. The data and files stay.

The volume's group may still be stopping when this service starts without the volume. So the copy's
settings are saved in its folder, and the volume is served until it is released.
"""

import asyncio
import contextlib
import logging
from pathlib import Path

import msgspec

from holdfast.clock import monotonic
from holdfast.local.files import replace_atomically
from holdfast.storage_replication import control
from holdfast.storage_replication.control import Ask, DataPathEvent, State
from holdfast.storage_replication.shell.replicated.client import Client
from holdfast.storage_replication.shell.replicated.local_copy import REMOVED, LocalCopy
from holdfast.storage_replication.shell.replicated.supervisor import START_TIMEOUT, kill

COPY_FILE = "place.json"
CONNECT_AGAIN = 0.5
_log = logging.getLogger("holdfast.storage")


def save_copy(copy: LocalCopy) -> None:
    """Write down how the volume is served here."""
    try:
        copy.folder.mkdir(parents=True, exist_ok=True)
        text = msgspec.json.encode(copy, enc_hook=str)
        replace_atomically(copy.folder / COPY_FILE, text, mode=0o600)
    except OSError as error:
        _log.warning("%s cannot be written: %s", copy.folder / COPY_FILE, error)


def load_copy(folder: Path) -> LocalCopy | None:
    """What `keep` wrote; None: nothing that can be read."""
    try:
        text = (folder / COPY_FILE).read_bytes()
        return msgspec.json.decode(text, type=LocalCopy, dec_hook=lambda _, path: Path(path))
    except OSError, msgspec.DecodeError:
        return None


async def end_data_path(folder: Path, *, starting: bool = False) -> None:
    """End the data path of a released volume, once no primary sends writes to it any more.

    `starting`: one may have been started just now, as after a boot, and not listen yet.
    """
    with contextlib.suppress(OSError):
        (folder / REMOVED).touch()
    idle = asyncio.Event()

    def on_message(message: State | Ask | DataPathEvent) -> None:
        if isinstance(message, State) and message.role != "primary" and not message.connected:
            idle.set()
            client.close()

    deadline = monotonic() + (START_TIMEOUT if starting else 0.0)
    while True:
        with contextlib.suppress(OSError):
            client = await Client.connect(folder / control.SOCKET, on_message)
            break
        if monotonic() >= deadline:
            return
        await asyncio.sleep(CONNECT_AGAIN)
    await client.run()
    if idle.is_set():
        ended = "has ended" if await kill(client.pid) else "does not end"
        _log.info("volume %s is not in the configuration: its data path %s", folder.name, ended)
