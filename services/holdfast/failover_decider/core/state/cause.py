"""The link from a part of the state to the event that explains it."""

import msgspec


class Cause(msgspec.Struct, frozen=True):
    """Where an event stands in its chain: what the next event gives as incident and cause."""

    incident: str
    cause: str
