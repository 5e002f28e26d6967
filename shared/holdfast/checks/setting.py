"""As whom and with which environment the checks of a resource run, whichever service runs them."""

from collections.abc import Sequence
from dataclasses import dataclass

from holdfast.config.model import ProcessResource, Resource
from holdfast.kinds.process.section import filled
from holdfast.kinds.program import ProgramSection
from holdfast.local.environment import of_resource
from holdfast.structs import replace


@dataclass(frozen=True, slots=True)
class Setting:
    """`wrapper`: the words before a command that make it run as the resource's user."""

    environment: dict[str, str]
    wrapper: Sequence[str] = ()

    @classmethod
    def of(cls, config: Resource, group: str, resource: str, epoch: int, node: str) -> "Setting":
        """For one start of a resource. Its `limits` are sized for the service, and do not apply."""
        environment = of_resource(group, resource, epoch, node)
        if not isinstance(config, ProgramSection):
            return cls(environment)
        own = config.environment
        if isinstance(config, ProcessResource):
            own = {name: filled(value, group, epoch, node) for name, value in own.items()}
        return cls(environment | own, replace(config, limits={}, environment=own).wrapped([]))
