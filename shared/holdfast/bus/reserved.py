"""Keeps nats-server's own replies away from the records, and from the calls that destroy them.

JetStream sends acknowledgements and replies with its own rights to any reply subject that a client
names. Permissions cannot prevent that, so the harmful subjects are put out of reach instead:

- nats-server refuses a reply subject that begins with `_R_.`. A stream of records listens only
  there, and stores each message under its plain subject. Permissions decide who may write.
- Every call of JetStream's API passes the system account, whoever made it. Mappings of that account
  send the destructive calls to a subject on which nobody listens.
"""

from typing import Any

PREFIX = "_R_.ha."
DISABLED_CALLS = (
    "ACCOUNT.PURGE.*",
    "CONSUMER.DELETE.*.*",
    "CONSUMER.LEADER.STEPDOWN.*.*",
    "CONSUMER.PAUSE.*.*",
    "STREAM.CANCEL_MOVE.*",
    "STREAM.DELETE.*",
    "STREAM.MSG.DELETE.*",
    "STREAM.PEER.*.*",
    "STREAM.PURGE.*",
    "STREAM.RESTORE.*",
    "STREAM.SNAPSHOT.*",
)
"""Holdfast makes none of these calls."""


def subject(plain: str) -> str:
    """Where a reserved stream takes the messages of a plain subject."""
    return PREFIX + plain


def settings(stream: dict[str, Any]) -> dict[str, Any]:
    """A stream's settings, changed so that no reply can be stored in the stream."""
    return {
        **stream,
        "subjects": [subject(one) for one in stream["subjects"]],
        "subject_transform": {"src": subject(">"), "dest": ">"},
    }


def system_mappings() -> dict[str, str]:
    """The subject mappings of each nats-server's system account."""
    return {f"$JS.API.{call}": "ha.disabled" for call in DISABLED_CALLS}
