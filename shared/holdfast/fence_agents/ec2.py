"""Ask EC2 whether an instance has stopped, with the region and the keys of its fence device.

After version 4.17, `fence_aws` also says "off" of an instance that is still stopping, and of one
that it cannot find.
"""

import os

from holdfast.fence_agents.login import Login
from holdfast.fence_agents.metadata import Agent, FenceError
from holdfast.local import programs

ENDED = ("stopped", "terminated")
ENDING = ("stopping", "shutting-down")
_REMEDY = (
    "install the program `aws` on every voter, and give the device the instance's id as its plug"
)


def says_off_early(agent: Agent) -> bool:
    """Recognise that version by a parameter which came with the same change."""
    return agent.name == "fence_aws" and "identity_method" in agent.parameters


async def read_state(login: Login, instance: str) -> str:
    """Return EC2's name for the instance's state. Raises FenceError."""
    environment = {**os.environ, "AWS_PAGER": "", "AWS_MAX_ATTEMPTS": "2"}
    if key := login.get("access_key"):
        environment.pop("AWS_SESSION_TOKEN", None)
        environment |= {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": login.get("secret_key")}
    command = ["aws", "ec2", "describe-instances", f"--instance-ids={instance}"]
    command += [f"--region={login.get('region')}", "--output=text"]
    command += ["--query=Reservations[].Instances[].State.Name"]
    ended = await programs.run(command, login.timeout, environment, merged=False)
    if ended.ok and len(states := ended.text.split()) == 1:
        return states[0]
    reason = "EC2 does not know it" if ended.ok else ended.how
    problem = f"this fence_aws needs EC2's word that {instance} has stopped ({reason})"
    place, output = login.get("region"), ended.errors.decode(errors="replace")
    raise FenceError(f"{problem}: {_REMEDY}", place=place, cure=_REMEDY, output=output)
