"""`holdfast ack`, `notify list` and `notify test`: requests to the notifiers."""

import getpass
from typing import Annotated

from cyclopts import Parameter

from holdfast.client import notifier
from holdfast.client.arguments import Reason, duration, local_time
from holdfast.client.configurations import newest, wait_loaded
from holdfast.client.connection import DEFAULT_CLUSTER, Unreachable, Which, connected
from holdfast.client.leader import read_status
from holdfast.client.terminal import print_json, report, warn
from holdfast.errors import HoldfastError
from holdfast.history.channels import summary
from holdfast.wire.notifier import LONGEST_ACKNOWLEDGEMENT


async def ack(
    incident: str,
    /,
    *,
    lasts: Annotated[str, Parameter(name="--for")],
    reason: Reason,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Pause the reminders of an incident that needs a person. They resume automatically.

    The command exits with 0 if the acknowledgement is in the event log, 1 if no open incident
    matches, and 2 if no notifier answers.

    Parameters
    ----------
    incident
        The incident's id or its beginning, or the name of a group that is down.
    lasts
        The duration, such as 30m, 2h or 1d. The limit is 31 days.
    reason
        Why you do this. It is kept in the event log, and `holdfast status` shows it.
    json
        Print the outcome as JSON.
    """
    seconds = duration(lasts, "--for", LONGEST_ACKNOWLEDGEMENT)
    if not reason:
        raise HoldfastError("it is empty", place="--reason", cure="say what is being done")
    try:
        async with connected(which) as bus:
            trouble = await notifier.acknowledge(
                bus, incident, seconds=seconds, operator=getpass.getuser(), reason=reason
            )
    except notifier.NotAcknowledged as error:
        if json:
            print_json(done=False, changed=False, incident=None, reason=error.problem)
        else:
            warn(str(error))
        return 1
    if json:
        print_json(done=True, changed=True, incident=trouble.key, reason="", trouble=trouble)
    else:
        report(summary(trouble))
    return 0


async def list_(*, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """Show the open problems and their acknowledgements.

    The command exits with 0, or with 2 if no notifier answers.

    Parameters
    ----------
    json
        Print the result as JSON.
    """
    async with connected(which) as bus:
        troubles = (await notifier.open_troubles(bus, notifier.ANSWERED_WITHIN)).troubles
    if json:
        print_json(troubles)
        return 0
    for one in troubles:
        report(f"{one.key}  {one.severity} since {local_time(one.since)}")
        report(f"  {summary(one)}")
        if one.command:
            report(f"  {one.command}")
    if not troubles:
        report("nothing is open")
    return 0


async def try_channel(
    channel: str, /, *, json: bool = False, which: Which = DEFAULT_CLUSTER
) -> int:
    """Send a test message to a channel from each notifier, and show the receiver's answers.

    The command exits with 0 if the receiver accepts every message, 1 if it does not, and 2 if no
    notifier answers.

    Parameters
    ----------
    channel
        A name under [notifications.channels].
    json
        Print the answers as JSON.
    """
    where = which.find()
    async with connected(where) as bus:
        try:
            number = (await read_status(bus)).configuration
            cluster = await newest(bus, where.cluster, number)
            if number:  # `config apply` waits for the nodes' recovery, not for the notifiers
                await wait_loaded(bus, cluster.places(), "notifier", number)
        except Unreachable:  # a notifier needs no decider
            cluster = where.cluster
        if channel not in (names := cluster.notifications.channels):
            cure = f"name one of: {', '.join(names)}" if names else "add one under [notifications]"
            raise HoldfastError("there is no such channel", place=channel, cure=cure)
        replies = await notifier.try_channel(bus, cluster.places(), channel, getpass.getuser())
    if json:
        print_json(replies)
    for one in () if json else replies:
        outcome = "accepted the test" if one.accepted else "did not get the test"
        report(": ".join(filter(None, [f"{channel} {outcome} from {one.place}", one.answer])))
    return 0 if all(one.accepted for one in replies) else 1
