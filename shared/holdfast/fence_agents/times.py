"""How long a fence agent may run: as long as it waits for its device by its own options. Pure."""

from collections.abc import Mapping

from holdfast.config.model import FenceDevice
from holdfast.fence_agents.metadata import Agent
from holdfast.sections import left_out

LONGEST = 900.0
"""The most seconds that an agent gets unless the file says so; a fence order must expire (I6)."""


def limit(agent: Agent, device: FenceDevice, order: Mapping[str, str], action: str) -> float:
    """Return the seconds for one run: the device's `timeout` if the file names it, else at least
    the sum of the agent's waits. `order` holds the options that the agent is sent.

    Only `off` is delayed and waits for the power, so a device that hangs on `status` does not keep
    the next level waiting for that long.
    """

    def number(name: str) -> int:
        parameter = agent.parameters.get(name)
        value = order.get(name, parameter.default if parameter else "")
        return int(value) if value.isdecimal() and len(value) < 10 else 0

    if not left_out(device, "timeout"):
        return device.timeout
    waits = number("login_timeout") + number("shell_timeout")
    if action == "off":
        plugs = order.get(agent.known_as("plug") or "", "")
        waits += number("delay")
        waits += number("power_wait") * len(plugs.split(order.get("plug_separator") or ","))
        # The agents' library counts `power_timeout` in looks, with a pause after each.
        waits += number("power_timeout") * max(1, number("stonith_status_sleep"))
    return max(device.timeout, min(float(waits), LONGEST))
