"""The part of the example story in which an operator applies a new cluster file."""

from docs.generate.example.recorder import Recorder
from holdfast.events.system import ConfigurationApplied, ConfigurationRefused, OperatorRequest

KEY = "UBXTB2XRK6DLKQLEA3RUA4ENLZT2NDZFMNCUTGSI2KVV6Y56TI35JN5L"
SIGNATURE = (
    "QJ0BR/wCFQPjHgz8eyyrHEcK6XVHoGnHdZeHcK1VQXa7UBfeqyignEnlNnAx/aJWBCmtjrX0pm8GOUMjeegSDg=="
)
"""By that key, of what follows: the example verifies like any record."""
AT = "2026-01-15T10:32:00+00:00"
NEW, OLD = "6b" * 32, "a4" * 32
WHY = "the new shop"


def a_group_is_added(record: Recorder) -> None:
    """The group `shop`, with the operator's signature."""
    words = f'"demo",1,"{NEW}","{OLD}","ana","{WHY}","{KEY}","{AT}"'
    request = record(
        "witness",
        "failover_decider",
        OperatorRequest(
            operator="ana",
            request="config apply",
            arguments={
                "number": "1",
                "digest": NEW,
                "replaces": OLD,
                "reason": WHY,
                "key": KEY,
            },
            signed=f'["holdfast config 1",{words}]',
            signature=SIGNATURE,
        ),
    )
    record(
        "witness",
        "failover_decider",
        ConfigurationApplied(number=1, digest=NEW, operator="ana", reason=WHY, added=["shop"]),
        request,
    )
    late = "ana applied configuration 1 meanwhile: the new shop"
    record(
        "witness",
        "failover_decider",
        ConfigurationRefused(operator="ben", digest="c0" * 32, reason=late),
    )
