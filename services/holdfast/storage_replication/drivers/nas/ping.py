"""Whether an NFS server answers, without mounting anything: its procedure NULL (RFC 5531)."""

import socket
import struct

from holdfast.storage_replication.drivers.base import VolumeProblem

_NFS = 100003
_ID = 0x486F6C64
_LAST_FRAGMENT = 1 << 31
_CALL = struct.Struct(">6I16x")
"""Id, call, version of RPC, program, its version, procedure; no credentials."""
_REPLY = struct.Struct(">4x3I8xI")
"""Id, reply, accepted; no verifier; success."""


def ping(host: str, port: int, version: int, within: float) -> None:
    """Raises VolumeProblem."""
    call = _CALL.pack(_ID, 0, 2, _NFS, version, 0)
    try:
        with socket.create_connection((host, port), within) as server:
            server.sendall((_LAST_FRAGMENT | len(call)).to_bytes(4) + call)
            with server.makefile("rb") as answers:
                reply = answers.read(_REPLY.size)
    except OSError as error:
        reason = error.strerror or error
        raise VolumeProblem(f"the NFS server {host} does not answer: {reason}") from error
    if len(reply) < _REPLY.size or _REPLY.unpack(reply) != (_ID, 1, 0, 0):
        raise VolumeProblem(f"{host} does not offer NFS {version} at port {port}: set `version`")
