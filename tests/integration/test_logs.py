"""`holdfast logs` on a whole cluster, whose check, role command and fence agent print a secret."""

import json
import re
import sys

import pytest
import pytest_asyncio

from holdfast.bus import subjects
from holdfast.console.provision import credentials
from holdfast.console.sandbox.demo.processes import ask
from holdfast.wire import Refused
from holdfast.wire.logs import LogsReply, LogsRequest
from tests.support.cluster import GROUP, RunningCluster, eventually
from tests.support.cluster_fixture import running

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]

PROGRAM = (sys.executable, "-m", "holdfast.console")
SECRET = "Xk29-fq7"
LEAKS = f"printf '[red]{SECRET}\\033[2J\\n'; exit 1\n"
AGENT = f"""#!/bin/sh
grep -q action=metadata || {{ {LEAKS} }}
echo '<resource-agent name="fence_loud"><parameters><parameter name="action"/>
<parameter name="plug"/></parameters><actions><action name="off"/><action name="status"/>
</actions></resource-agent>'
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("logs")
    (folder / "hook").write_text(LEAKS)
    (folder / "check").write_text("")
    (folder / "fence_loud").write_text(AGENT)
    (folder / "fence_loud").chmod(0o755)
    hook = f'on_role_change = ["sh", "{folder}/hook"]'
    check = f'{{ kind = "command", command = ["sh", "{folder}/check"], interval = 0.5 }}'

    def edit(text: str) -> str:
        text = text.replace("[groups.ledger]\n", f"[groups.ledger]\n{hook}\n")
        text = text.replace("checks = [", f"checks = [{check}, ", 1)
        return f'{text}\n[[nodes.alpha.fence]]\nagent = "{folder}/fence_loud"\n'

    made = RunningCluster(folder / "cluster", edit=edit)
    made.check = folder / "check"
    credentials.initialise(made.local.cluster, made.local.secrets, tls=True)
    async with running(made) as started:
        yield started


async def run_logs(cluster, *arguments):
    """Run the command as on a workstation, which has the key and none of the machines' disks."""
    keys = ["--config", str(cluster.local.config), "--secrets", str(cluster.local.secrets)]
    return await ask([*PROGRAM, "logs", *arguments, *keys], timeout=60)


async def wait_for_secret(cluster, *arguments, folder: str) -> None:
    async def shown() -> bool:
        logs = (await run_logs(cluster, *arguments, "--json")).json()["logs"]
        return any(SECRET in str(log["lines"]) for log in logs if log["file"].startswith(folder))

    await eventually(shown, f"the output in {folder}", timeout=120)


async def test_events_name_the_log_and_an_operator_reads_it(cluster):
    failed = await cluster.seen("role_command_failed")
    (named,) = re.findall("`holdfast logs (.+)`", failed.data["reason"])
    done = await run_logs(cluster, *named.split())
    assert done.code == 0, done
    assert f"  | [red]{SECRET}\\u001b[2J\n" in done.output

    await wait_for_secret(cluster, "alpha", "fence", folder="failover_decider")
    cluster.check.write_text(LEAKS)
    await cluster.seen("health_signal", probe="command-1", state="failed")
    cluster.check.write_text("")
    await wait_for_secret(cluster, GROUP, "web", folder="monitor")

    for view in (["events", "--since", "all"], ["status"], ["health"], ["incidents"]):
        shown = await ask(cluster.holdfast(*view, "--json"), timeout=60)
        assert shown.output
        assert SECRET not in shown.output, view
    for log in cluster.local.run_dir.glob("*/log/*.log"):  # which a report takes
        assert SECRET not in log.read_text(errors="replace"), log


async def test_only_an_operators_signature_opens_a_log(cluster):
    signers = [None]
    for user in ("failover_decider@witness", "web@witness", "reader"):
        bus = await cluster.local.connect(user)
        signers.append(bus.signer)
        await bus.close()
    request = LogsRequest(operator="ann", name=GROUP)
    for subject in (subjects.recovery_admin("alpha"), subjects.decider_admin("alpha")):
        for signer in signers:
            asking = cluster.operator.signing_with(signer)
            reply = await asking.request(subject, request, LogsReply | Refused, timeout=30)
            assert isinstance(reply, Refused), (subject, signer)


@pytest.mark.parametrize(
    "arguments", [["leger"], [GROUP, "../x"], [GROUP, "--on", "witness"], [GROUP, "--lines", "0"]]
)
async def test_a_wrong_argument_is_an_error(cluster, arguments):
    done = await run_logs(cluster, *arguments, "--json")
    assert (done.code, json.loads(done.output)["done"]) == (2, False)


async def test_root_on_a_host_reads_its_logs_without_an_operators_key(cluster, tmp_path):
    owner = (await cluster.seen("role_command_failed")).data["node"]
    variables = {
        "CONFIG": cluster.local.config,
        "PLACE": owner,
        "STATE": cluster.local.place(owner).state,
        "SECRETS": tmp_path,
    }
    key = "failover_decider.nk"
    (tmp_path / key).write_bytes((cluster.local.secrets / owner / key).read_bytes())
    environment = [f"HOLDFAST_{name}={value}" for name, value in variables.items()]
    done = await ask(
        ["env", "-u", "HOLDFAST_HOME", *environment, *PROGRAM, "logs", GROUP], timeout=60
    )
    assert (done.code, SECRET in done.output) == (0, True), done


async def test_the_logs_of_a_node_that_is_off_are_read_only_from_its_disk(cluster):
    owner = (await cluster.seen("role_command_failed")).data["node"]
    await cluster.local.place(owner).kill()
    assert SECRET in (await ask(cluster.holdfast("logs", GROUP, "--on", owner), timeout=60)).output

    done = await run_logs(cluster, GROUP, "--json")
    assert done.code == 1
    assert [one.partition(":")[0] for one in done.json()["problems"]] == [owner]
