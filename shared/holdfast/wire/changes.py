"""Which requests on `ha.admin.*` change something, and how the record describes each. Pure.

A request counts as a change unless it is listed here as a question. So a new type needs a
signature (`holdfast.bus.requests`) without anybody thinking of it.
"""

from typing import assert_never

import msgspec

from holdfast.events.system import OperatorRequest
from holdfast.overrides import utc
from holdfast.wire.audit import CommandRequest, LossRequest
from holdfast.wire.configurations import PlaceRequest
from holdfast.wire.domains import DefineRequest
from holdfast.wire.images import CreateSnapshot, DeleteSnapshot
from holdfast.wire.notifier import ChannelTestRequest
from holdfast.wire.rehearsals import FollowRequest, RehearseRequest
from holdfast.wire.requests import (
    ClearRequest,
    GroupRequest,
    LeadRequest,
    MaintenanceRequest,
    ScheduleRequest,
)
from holdfast.wire.restores import RestoreVolumes
from holdfast.wire.views import CloseViews, OpenViews
from holdfast.wire.volumes import (
    ChangeMember,
    RepairVolume,
    ResolveSplit,
    VerifyVolume,
    VolumeRequest,
)

ADMIN = "ha.admin."
ACKNOWLEDGE_LOSS = "audit acknowledge"
QUESTIONS = frozenset(
    {
        "clock",
        "configuration",
        "excerpt",
        "facts",
        "heads",
        "offer_domain",
        "page",
        "restore_state",
        "snapshot",
        "snapshots",
        "status",
        "survey_request",
        "sync_fetch",
        "sync_piece",
        "troubles",
        "try",
        "views",
    }
)
"""The tags of the requests that change nothing."""

Described = (
    LeadRequest
    | GroupRequest
    | ScheduleRequest
    | MaintenanceRequest
    | ClearRequest
    | PlaceRequest
    | ChannelTestRequest
    | LossRequest
    | CommandRequest
    | RehearseRequest
    | FollowRequest
    | VolumeRequest
    | RestoreVolumes
    | OpenViews
    | CloseViews
    | CreateSnapshot
    | DeleteSnapshot
    | DefineRequest
)
"""The changes whose event `request_event` makes."""


def may_change(subject: str, kind: type[msgspec.Struct]) -> bool:
    """Whether some requests of this type need a signature on this subject."""
    return subject.startswith(ADMIN) and kind.__struct_config__.tag not in QUESTIONS


def changes(subject: str, request: msgspec.Struct) -> bool:
    """Whether this request needs a signature."""
    if isinstance(request, PlaceRequest):
        question = PlaceRequest(place=request.place, check=request.check, bundle=request.bundle)
        return request != question
    return may_change(subject, type(request))


def request_event(request: Described) -> OperatorRequest:
    """The event that records a request. `audit verify` compares old events with this, too."""
    name, arguments = _described(request)
    return OperatorRequest(
        operator=request.operator, request=name, arguments=arguments, proof=request.proof
    )


def _described(request: Described) -> tuple[str, dict[str, str]]:
    match request:
        case LeadRequest():
            return "lead", {"place": request.place}
        case GroupRequest():
            return request.action, _of_a_move(request)
        case ScheduleRequest():
            at = None if request.at is None else utc(request.at)
            name = "switchover" if at else "switchover cancel"
            return name, _given(at=at) | _of_a_move(request)
        case MaintenanceRequest():
            return f"maintenance {request.action}", _maintenance(request)
        case ClearRequest():
            return "clear", {"scope": request.scope, "name": request.name}
        case PlaceRequest() if request.install:
            return "install bundle", {"place": request.place, "digest": request.install}
        case PlaceRequest():
            return "restart", {"place": request.place, "services": ",".join(request.restart)}
        case ChannelTestRequest():
            return "notify test", {"channel": request.channel}
        case LossRequest():
            about = {"places": ",".join(request.places), "findings": str(len(request.losses))}
            return ACKNOWLEDGE_LOSS, about | {"reason": request.reason}
        case CommandRequest():
            return request.command, _given(**request.arguments)
        case FollowRequest():  # recorded only if it cancels
            return f"rehearse {'cancel' if request.cancel else 'follow'}", {"id": request.rehearsal}
        case RehearseRequest():
            return "rehearse", _given(group=request.group, run=request.run)
        case RestoreVolumes():
            return "check_restore" if request.check else "restore_volumes", _image(request)
        case CreateSnapshot() | DeleteSnapshot():
            tag = str(request.__struct_config__.tag)
            return tag, {"group": request.group, "snapshot": request.name}
        case DefineRequest():
            return "define domain", {"domain": request.domain, "digest": request.digest}
        case OpenViews():
            return "open_views", {"id": request.id, "volumes": ",".join(request.volumes)}
        case CloseViews():
            return "close_views", {"id": request.id}
        case _ if isinstance(request, VolumeRequest):
            return _volume(request)
        case _:
            assert_never(request)


def _given(**arguments: str | None) -> dict[str, str]:
    return {name: value for name, value in arguments.items() if value}


def _of_a_move(request: GroupRequest | ScheduleRequest) -> dict[str, str]:
    offline = "yes" if request.offline else ""
    return _given(target=request.target, reason=request.reason, offline=offline)


def _maintenance(request: MaintenanceRequest) -> dict[str, str]:
    given = {"scope": str(request.scope), "name": request.name}
    if request.action == "on":
        given |= {"for": f"{request.seconds:.0f} s"} if request.seconds else {}
        given |= {"network": "yes"} if request.network else {}
        given |= {"main_site": "yes"} if request.main_site else {}
        given |= {"reason": request.reason}
        given |= {"drain": "yes"} if request.drain else {}
    return given


def _volume(request: VolumeRequest) -> tuple[str, dict[str, str]]:
    name, about = str(request.__struct_config__.tag), {"volume": request.volume}
    if isinstance(request, ChangeMember):
        name = f"{request.action}_member"
    if isinstance(request, ChangeMember | VerifyVolume):
        about["member"] = request.member
    elif isinstance(request, ResolveSplit):
        about["discard"] = request.discard
    elif isinstance(request, RepairVolume):
        about |= _given(source=request.source, undo="yes" if request.undo else "")
    return name, about


def _image(request: RestoreVolumes) -> dict[str, str]:
    volumes = ",".join(one.volume for one in request.volumes)
    about = {"group": request.group, "volumes": volumes, "cut_at": request.cut_at}
    return about | _given(snapshot=request.snapshot)
