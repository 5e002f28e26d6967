"""What the leader tells beside its decisions: how everything stands, and the incident."""

from docs.generate.example.recorder import Recorder
from holdfast.events.envelope import Envelope
from holdfast.events.hands import MigrationStep, RoleCommandFailed
from holdfast.events.incidents import IncidentOpened, IncidentResolved, IncidentUpdated
from holdfast.events.standings import GroupFailed, GroupState, NodeState, VolumeState
from holdfast.events.system import OperatorRequest

DECIDER = "failover_decider"


def standings_told(record: Recorder, signal: Envelope, held: Envelope) -> None:
    """The group is down; an hour later an operator has replaced the disk and starts it."""
    key, since = signal.id, signal.time
    record(
        "witness",
        DECIDER,
        IncidentOpened(
            group="ledger",
            key=key,
            since=since,
            state="recovering",
            node="beta",
            severity="warning",
            reason="exit status 1: disk I/O error",
        ),
        signal,
    )
    record(
        "witness",
        DECIDER,
        IncidentUpdated(
            group="ledger",
            key=key,
            since=since,
            state="down",
            node=None,
            severity="critical",
            reason="no node is left that can run it",
        ),
        held,
    )
    failed = GroupFailed(
        group="ledger", node="beta", epoch=3, reason="attempts_used_up; no other node may run it"
    )
    record("witness", DECIDER, failed, signal)
    record("witness", DECIDER, NodeState(node="beta", state="alive", since=since), signal)
    record(
        "witness",
        DECIDER,
        VolumeState(
            volume="ledger-data",
            state="degraded",
            primary=None,
            epoch=3,
            in_sync=["alpha"],
            behind=["beta"],
            since=held.time,
        ),
        held,
    )
    record(
        "beta",
        "recovery",
        RoleCommandFailed(
            group="ledger",
            node="beta",
            role="inactive",
            reason="exit 1; see `holdfast logs ledger on_role_change`",
        ),
    )
    record.wait(3600)
    request = record(
        "witness",
        DECIDER,
        OperatorRequest(operator="ana", request="start", arguments={"group": "ledger"}),
    )
    record.wait(2)
    record(
        "witness",
        DECIDER,
        GroupState(
            group="ledger", state="active", node="beta", epoch=4, since=held.time, incident=None
        ),
        request,
    )
    record(
        "witness",
        DECIDER,
        IncidentResolved(
            group="ledger", key=key, since=since, state="active", node="beta", lasted=3602.4
        ),
        request,
    )
    sent = MigrationStep(group="mail", node="alpha", peer="beta", epoch=7, step="sent", took=6.2)
    move = OperatorRequest(operator="ana", request="switchover", arguments={"group": "mail"})
    record("alpha", "recovery", sent, record("witness", DECIDER, move))
