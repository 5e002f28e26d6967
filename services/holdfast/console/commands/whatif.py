"""`holdfast whatif`: the live state, the deciders' own cores, and one change."""

from typing import Any

import msgspec
from rich.text import Text

from holdfast.client import decider_programs
from holdfast.client.arguments import Timeout
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.decider_programs import read_snapshots
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json


async def whatif(
    *question: str,
    json: bool = False,
    timeout: Timeout = 120.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Predict what the cluster would decide after a failure or a request, and when and why.

    The command simulates the deciders from their current state, and changes nothing.

    The command exits with 0 if every group would end up running, 1 if one would not, and 2 if it
    cannot make a prediction.

    Parameters
    ----------
    question
        What to predict, such as "node alpha lost", "node alpha silent", "network partition alpha",
        "witness W lost", "machine M fails", "group G fails", "switchover G to beta", "stop G",
        "start G on alpha", "drain alpha", "maintenance on group G", "maintenance off".
    json
        Print the answer as one line of JSON.
    timeout
        How long the prediction may take, such as 90s or 2m.
    """
    console = Console()
    where = which.find()
    async with connected(where) as bus:
        await decider_programs.run_preflights(bus, " ".join(question).split())
        snapshots = await read_snapshots(bus, where.cluster, Console(stderr=json))
    _, answer = await decider_programs.run(
        "whatif", *question, given=msgspec.json.encode(snapshots), timeout=timeout
    )
    if json:
        print_json(answer)
    else:
        show(answer, console)
    return 1 if answer["unserved"] else 0


def show(answer: dict[str, Any], console: Console) -> None:
    """Print what would happen, in order, and how it would end."""
    console.print(Text.assemble(("what if: ", "dim"), (answer["question"], "bold")))
    if answer["missing"]:
        missing = ", ".join(answer["missing"])
        console.print(Text(f"no answer, so assumed lost: {missing}", "yellow"))
    if answer["answer"]:
        console.print(f"the operator is told: {answer['answer']}")
    lines = [(one["at"], _decision(one)) for one in answer["decisions"]]
    lines += [(one["at"], _refusal(one)) for one in answer["refusals"]]
    lines += [(one["at"], _move(one)) for one in answer["moves"]]
    for at, text in sorted(lines, key=lambda one: one[0]):
        console.print(Text(f"{at:7.1f} s  ", "dim") + text)
    if not lines:
        console.print("no decision would be made")
    if answer["leader_after"] != answer["leader"]:
        console.print(f"led by {answer['leader']} now, by {answer['leader_after']} then")
    console.print(_groups(answer["groups"]))
    if answer["at_rest_after"] is None:
        console.print(Text("the cluster does not settle", "yellow"))
    console.print(Text("Taken for granted:", "dim"))
    for assumption in answer["assumptions"]:
        console.print(Text(f"- {assumption}", "dim"))


def _decision(made: dict[str, Any]) -> Text:
    way = f"from {made['source'] or 'nowhere'} to {made['target'] or 'nowhere'}"
    way += " by live migration" if made["live"] else ""
    text = Text.assemble(
        (f"{made['group']}: {made['kind']} {way}", "bold"), f", by rule {made['rule']}"
    )
    for other in made["alternatives"]:
        text.append(f"\n           not {other['choice']}: {other['rejected_because']}", "dim")
    return text


def _refusal(refused: dict[str, Any]) -> Text:
    return Text.assemble(
        (f"{refused['group']}: nothing is done", "yellow"),
        f", by rule {refused['rule']}: {refused['reason']}",
    )


def _move(moved: dict[str, Any]) -> Text:
    phases = ", ".join(f"{name} {seconds:.1f} s" for name, seconds in moved["phases"].items())
    return Text.assemble((f"{moved['group']} runs on {moved['node']}", "green"), f" ({phases})")


def _groups(groups: list[dict[str, Any]]) -> Table:
    table = Table("group", "now", "then", "phase", "reason", box=None, padding=(0, 2, 0, 0))
    for group in groups:
        table.add_row(
            group["group"],
            group["before"] or "none",
            group["owner"] or "none",
            Text(group["phase"], "green" if group["served"] else "bold red"),
            Text(group["reason"]),
        )
    return table
