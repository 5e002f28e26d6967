"""What goes into the core and comes out of it, as bytes: generic over its structs.

A snapshot or an input that this version does not understand in full is refused: a replay that
silently left something out would prove nothing.
"""

import zlib
from typing import Any

import msgspec
from msgspec import UNSET

from holdfast.config.agent_table import deciding_options
from holdfast.config.model import ClusterFile, FenceDevice
from holdfast.errors import HoldfastError
from holdfast.events import event_name
from holdfast.failover_decider.core import messages
from holdfast.failover_decider.core.messages import Effect, Emit, Input
from holdfast.failover_decider.core.state import State
from holdfast.lease import VoterState
from holdfast.structs import replace
from holdfast.wire import MAX_SNAPSHOT_BYTES, Refused, SnapshotReply

MAX_UNPACKED = 64 * 1024 * 1024


class UnknownShape(HoldfastError):
    """Bytes that are no state or input of this version."""


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """One decider and its place's voter at one moment of that place's monotonic seconds."""

    state: State
    voter: VoterState
    now: float


# Journals store these names. A class may be renamed; its key here may not.
INPUTS: dict[str, type[Any]] = {
    "Tick": messages.Tick,
    "FenceAsked": messages.FenceAsked,
    "GroupAsked": messages.GroupAsked,
    "StandingAsked": messages.OverrideAsked,
    "StandingSeen": messages.OverridesSeen,
    "StandingWritten": messages.OverridesWritten,
    "Windows": messages.Windows,
    "ScheduleAsked": messages.ScheduleAsked,
    "WallTime": messages.WallTime,
    "Configured": messages.Configured,
    "Recording": messages.Recording,
    "PulseHeard": messages.PulseHeard,
    "LeaderSeen": messages.LeaderSeen,
    "VoteReceived": messages.VoteReceived,
    "RecordSeen": messages.RecordSeen,
    "RecordSpoiled": messages.RecordSpoiled,
    "RecordsLoaded": messages.RecordsLoaded,
    "BucketsChecked": messages.BucketsChecked,
    "WriteDone": messages.WriteDone,
    "FenceDone": messages.FenceDone,
    "DevicesChecked": messages.DevicesChecked,
    "DevicesDistrusted": messages.DevicesDistrusted,
    "DevicesTimed": messages.DevicesTimed,
    "RescuesChecked": messages.RescuesChecked,
    "OrderAnswered": messages.OrderAnswered,
    "LeadAsked": messages.LeadAsked,
    "HandsLooked": messages.PreflightDone,
}
EFFECTS: dict[str, type[Any]] = {
    "Answer": messages.Answer,
    "Emit": messages.Emit,
    "AskVoters": messages.AskVoters,
    "Write": messages.Write,
    "WriteStanding": messages.WriteOverrides,
    "TellHands": messages.SuspendRecovery,
    "RunFence": messages.RunFence,
    "CheckDevices": messages.CheckDevices,
    "StoreDistrust": messages.StoreDistrust,
    "SendOrder": messages.SendOrder,
    "AskHands": messages.RunPreflight,
    "PrepareStreams": messages.PrepareStreams,
    "MoveStreamLeaders": messages.MoveStreamLeaders,
    "Reject": messages.Reject,
}
_STORED_NAMES = {kind: name for name, kind in (INPUTS | EFFECTS).items()}
_decoders = {name: msgspec.msgpack.Decoder(kind) for name, kind in INPUTS.items()}
_state_decoder = msgspec.msgpack.Decoder(State)
_snapshot_decoder = msgspec.msgpack.Decoder(Snapshot)
_encoder = msgspec.msgpack.Encoder()
# Sets have no order of their own: without this, equal effects could be different bytes.
_canonical = msgspec.msgpack.Encoder(order="deterministic")


def without_secrets(state: State) -> State:
    """The state without the options of fence devices and the secrets of channels."""
    return replace(state, cluster=without_options(state.cluster))


def without_options(cluster: ClusterFile) -> ClusterFile:
    """Return the cluster file without the options of fence devices and other possible secrets.

    The rules only ask whether an option is present that ends an agent's proof, so its name stays.
    """

    def stripped(device: FenceDevice) -> FenceDevice:
        kept = dict.fromkeys(deciding_options(device.agent, device.options), "")
        return replace(device, options=kept)

    nodes = {
        name: replace(node, fence=[stripped(device) for device in node.fence])
        for name, node in cluster.nodes.items()
    }
    notifications = cluster.notifications.without_secrets()
    web = UNSET  # with the hashes of passwords
    return replace(cluster, nodes=nodes, notifications=notifications, web=web)


def encode_state(state: State) -> bytes:
    """A state without its secrets."""
    return _encoder.encode(without_secrets(state))


def decode_state(raw: bytes) -> State:
    """The state that `encode_state` wrote. Raises UnknownShape."""
    state = _decode(raw, _state_decoder, "state")
    assert isinstance(state, State)
    return state


def encode_snapshot(snapshot: Snapshot) -> bytes:
    """Return a snapshot as bytes, without its secrets."""
    # For 1.1.0: its `whatif` refuses fields that it does not know. No prediction reads this one.
    nodes = {
        name: replace(node, recovery=node.recovery and replace(node.recovery, accounts=UNSET))
        for name, node in snapshot.state.nodes.items()
    }
    state = replace(without_secrets(snapshot.state), nodes=nodes)
    return _encoder.encode(replace(snapshot, state=state))


def decode_snapshot(raw: bytes) -> Snapshot:
    """What `encode_snapshot` wrote. Raises UnknownShape."""
    snapshot = _decode(raw, _snapshot_decoder, "snapshot")
    assert isinstance(snapshot, Snapshot)
    return snapshot


def pack(snapshot: Snapshot) -> SnapshotReply | Refused:
    """A snapshot for the bus, if it is small enough."""
    packed = zlib.compress(encode_snapshot(snapshot))
    if len(packed) > MAX_SNAPSHOT_BYTES:
        return Refused(reason=f"the state is {len(packed)} bytes, {MAX_SNAPSHOT_BYTES} may be sent")
    return SnapshotReply(place=snapshot.state.place, packed=packed)


def unpack(reply: SnapshotReply) -> Snapshot:
    """What `pack` made. Raises UnknownShape."""
    unpacker = zlib.decompressobj()
    try:
        raw = unpacker.decompress(reply.packed, MAX_UNPACKED)
    except zlib.error as error:
        raise _unknown(f"the state of {reply.place}", str(error)) from error
    return decode_snapshot(raw)


def encode_input(happened: Input) -> tuple[str, bytes]:
    """The stored name of an input's type, and the input as bytes."""
    return _STORED_NAMES[type(happened)], _encoder.encode(happened)


def decode_input(kind: str, raw: bytes) -> Input:
    """The input that `encode_input` wrote. Raises UnknownShape."""
    if kind not in _decoders:
        raise _unknown(f"input {kind}", "this version has no such input")
    happened: Input = _decode(raw, _decoders[kind], f"input {kind}")
    return happened


def encode_effects(effects: list[Effect]) -> bytes:
    """The canonical bytes of a step's effects; none: no bytes."""
    return _canonical.encode([_named(effect) for effect in effects]) if effects else b""


def decode_effects(raw: bytes) -> list[list[Any]]:
    """Effects as plain values, for showing: each begins with its name, an event's with two."""
    return msgspec.msgpack.decode(raw, type=list[list[Any]]) if raw else []


def _named(effect: Effect) -> list[Any]:
    if isinstance(effect, Emit):
        return ["Emit", event_name(effect.draft.data), effect.draft]
    return [_STORED_NAMES[type(effect)], effect]


def _decode(raw: bytes, decoder: msgspec.msgpack.Decoder[Any], what: str) -> Any:
    try:
        decoded = decoder.decode(raw)
        if _encoder.encode(decoded) == raw:
            return decoded
        lost = _lost(msgspec.msgpack.decode(raw), decoded, what)
    except (msgspec.DecodeError, RecursionError) as error:
        raise _unknown(what, str(error)) from error
    if lost:
        raise _unknown(what, f"this version has no {lost}")
    return decoded


def _lost(written: Any, understood: Any, where: str) -> str:
    """Return the first part of what was written that the decoded value has no field for."""
    if isinstance(understood, msgspec.Struct) and isinstance(written, dict):
        values = msgspec.structs.astuple(understood)
        tag = understood.__struct_config__.tag_field
        understood = dict(zip(understood.__struct_encode_fields__, values, strict=True))
        understood |= {tag: None} if tag else {}
    if isinstance(written, dict) and isinstance(understood, dict):
        for key, value in written.items():
            if key not in understood:
                return f"{where}.{key}"
            if lost := _lost(value, understood[key], f"{where}.{key}"):
                return lost
    elif isinstance(written, list) and isinstance(understood, list | tuple):
        if len(written) != len(understood):
            return where
        for one, other in zip(written, understood, strict=True):
            if lost := _lost(one, other, where):
                return lost
    return ""


def _unknown(what: str, problem: str) -> UnknownShape:
    return UnknownShape(
        problem,
        place=what,
        cure="read it with the version that wrote it, which a journal's head names",
    )
