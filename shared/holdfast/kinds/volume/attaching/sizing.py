"""The size of a served volume, and of the device that is attached to it.

NBD cannot tell a connected client of a new size. So the device is told directly: the kernel's nbd
driver by an ioctl; a loop device by its size limit, over a FUSE file that has no real end.
"""

import ctypes
import errno
import fcntl
import os
import socket
import struct
from pathlib import Path

from holdfast import nbd_protocol as nbd
from holdfast.local import unix_path

ANSWER = 5.0
"""Seconds that a data path may take to reply."""
_NBD_SET_SIZE = 0xAB02
_LOOP_SET_STATUS64, _LOOP_GET_STATUS64 = 0x4C04, 0x4C05
_LOOP_INFO_BYTES, _LOOP_SIZE_LIMIT_AT = 232, 32
_EXPORT_INFO = struct.Struct(">HQH")


def served_size(path: str, export: str) -> int | None:
    """Bytes of an export at a data path's socket; None: it has no such export. Raises OSError."""
    name = export.encode()
    asked = struct.pack(">I", len(name)) + name + struct.pack(">H", 0)
    with socket.socket(socket.AF_UNIX) as client, unix_path.address(Path(path)) as short:
        client.settimeout(ANSWER)
        client.connect(short)
        _receive(client, nbd.GREETING.size)
        client.sendall(
            nbd.CLIENT_FLAGS.pack(nbd.Handshake.FIXED_NEWSTYLE)
            + nbd.OPTION.pack(nbd.OPTION_MAGIC, nbd.Option.INFO, len(asked))
            + asked
        )
        size = None
        while True:
            _, _, kind, length = nbd.OPTION_REPLY.unpack(_receive(client, nbd.OPTION_REPLY.size))
            reply = _receive(client, length)
            if kind != nbd.OptionReply.INFO:
                break
            if int.from_bytes(reply[:2], "big") == nbd.Info.EXPORT:
                size = _EXPORT_INFO.unpack(reply)[1]
        client.sendall(nbd.OPTION.pack(nbd.OPTION_MAGIC, nbd.Option.ABORT, 0))
    return size


def device_size(device: str) -> int:
    """Bytes. Raises OSError."""
    with open(device, "rb", buffering=0) as opened:
        return opened.seek(0, os.SEEK_END)


def enlarge_nbd(device: str, size: int) -> None:
    """Of a device that was connected without netlink. Raises OSError."""
    with open(device, "rb", buffering=0) as opened:
        # Not fcntl.ioctl, whose argument has 32 bits.
        ioctl = ctypes.CDLL(None, use_errno=True).ioctl
        if ioctl(opened.fileno(), ctypes.c_ulong(_NBD_SET_SIZE), ctypes.c_ulong(size)):
            code = ctypes.get_errno()
            raise OSError(code, os.strerror(code), device)


def enlarge_loop(device: str, size: int) -> None:
    """Raise the size limit of a loop device. Raises OSError."""
    with open(device, "rb", buffering=0) as opened:
        info = bytearray(_LOOP_INFO_BYTES)
        fcntl.ioctl(opened, _LOOP_GET_STATUS64, info)
        struct.pack_into("=Q", info, _LOOP_SIZE_LIMIT_AT, size)
        fcntl.ioctl(opened, _LOOP_SET_STATUS64, info)


def _receive(client: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        if not (more := client.recv(count - len(data))):
            raise OSError(errno.ECONNRESET, "its data path closed the connection")
        data += more
    return data
