"""Has the nodes carry out the steps of `holdfast group sync`, and passes the files between them.

The files are encrypted from node to node, so neither the bus nor this command sees a key.
"""

import hashlib
from secrets import token_hex
from typing import Any

import msgspec

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.connection import Target, Unreachable
from holdfast.client.recording import login
from holdfast.errors import HoldfastError
from holdfast.keys import operators, sealing
from holdfast.wire import Acknowledged, Refused
from holdfast.wire.audit import CommandRequest
from holdfast.wire.file_sync import (
    COMMAND,
    MOST_BYTES,
    PIECE_BYTES,
    STEP_WITHIN,
    Failed,
    Fetch,
    GiveKey,
    Outcome,
    Pack,
    Piece,
    Plan,
    Replace,
    Step,
)

PIECE_WITHIN = 10.0


class Courier:
    """Serves one command. Every method raises HoldfastError."""

    def __init__(self, bus: Bus, where: Target, group: str, source: str) -> None:
        self._bus, self._where, self._source = bus, where, source
        self._secret = sealing.new_secret()
        self._common: dict[str, Any] = {"group": group, "nonce": token_hex(16)}
        self._plans: dict[str, Plan] = {}

    async def plan(
        self, node: str, files: list[str], *, named: list[str], spared: list[str], content: bool
    ) -> Outcome:
        """Return what a node would do with these files of the source."""
        parcel = b""
        if files:
            key = await self._call(node, GiveKey(**self._common))
            pack = Pack(
                **self._common, target=node, key=key, files=files, named=named, spared=spared
            )
            parcel = await self._call(self._source, pack)
        reader = sealing.public_key(self._secret)
        self._plans[node] = Plan(
            **self._common, source=self._source, parcel=parcel, reader=reader, content=content
        )
        return await self._outcome(node, self._plans[node])

    async def replace(self, node: str, planned: Outcome) -> Outcome:
        """Have a node carry out its plan, and return how that has ended."""
        fields = msgspec.structs.asdict(self._plans[node])
        return await self._outcome(node, Replace(**fields, digest=planned.digest))

    async def _outcome(self, node: str, step: Plan) -> Outcome:
        result, secrets = await self._call(node, step), self._where.secrets
        try:
            signed = msgspec.msgpack.decode(result, type=sealing.Signed)
            if operators.read_register(secrets, optional=True):  # a person's folder has none
                purpose = step.purpose(self._where.cluster.cluster.name, step.name, node)
                sealing.verify(signed, purpose, f"recovery@{node}", secrets)
            return msgspec.msgpack.decode(
                sealing.unseal(signed.content, self._secret), type=Outcome
            )
        except msgspec.DecodeError as error:
            cure = "run one version on every machine"
            raise HoldfastError(f"its answer is damaged: {error}", place=node, cure=cure) from error

    async def _call(self, node: str, step: Step) -> bytes:
        body = msgspec.msgpack.encode(step)
        digest = hashlib.sha256(body).hexdigest()
        for offset in range(0, len(body), PIECE_BYTES):
            piece = Piece(digest=digest, offset=offset, content=body[offset : offset + PIECE_BYTES])
            await self._ask(node, piece, Acknowledged, PIECE_WITHIN)
        arguments = {"group": step.group, "step": step.name, "digest": digest}
        request = CommandRequest(operator=login(), command=COMMAND, arguments=arguments)
        await self._ask(node, request, Acknowledged, 2 * STEP_WITHIN + PIECE_WITHIN)
        result = bytearray()
        for offset in range(0, MOST_BYTES, PIECE_BYTES):
            piece = await self._ask(node, Fetch(digest=digest, offset=offset), Piece, PIECE_WITHIN)
            result += piece.content
            if len(piece.content) < PIECE_BYTES:
                break
        return bytes(result)

    async def _ask(self, node: str, request: msgspec.Struct, answer: Any, within: float) -> Any:
        subject = subjects.recovery_admin(node)
        try:
            reply = await self._bus.request(
                subject, request, answer | Failed | Refused, timeout=within
            )
        except BusError as error:
            cure = (
                f"see `holdfast status` for whether {node} is up and has 2.0.0 or later, and run "
                "the command again; a node has either all the old files or all the new ones"
            )
            raise Unreachable(error.problem, place=node, cure=cure) from error
        if isinstance(reply, Failed):
            raise HoldfastError(reply.problem, place=node, cure=reply.cure)
        if isinstance(reply, Refused):
            cure = "see `holdfast status`, and run the command again"
            raise HoldfastError(reply.reason, place=node, cure=cure)
        return reply
