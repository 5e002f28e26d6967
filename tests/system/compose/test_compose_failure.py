"""What the demonstration in containers does when a promise is not kept."""

import json
import signal
import subprocess

import pytest

from tests.support.containers import DEMO, ENVIRONMENT, LABEL, ROOT, docker, existing, remove

pytestmark = [
    pytest.mark.compose,
    pytest.mark.timeout(1200),
    pytest.mark.xdist_group("project"),  # there is one of that name
]


@pytest.mark.usefixtures("image")
def test_a_promise_not_kept_is_a_failure() -> None:
    """beta dies before alpha does: nobody is left who may take over."""
    remove()
    with subprocess.Popen(
        [*DEMO, "--json"],
        cwd=ROOT,
        env=ENVIRONMENT,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as demo:
        assert demo.stderr is not None
        assert any("killing the ledger" in line for line in demo.stderr), "it never came so far"
        demo.send_signal(signal.SIGSTOP)  # so that beta dies in this step, however slow Docker is
        try:
            docker("kill", *docker("ps", "-q", "--filter", LABEL, "--filter", "name=beta").split())
        finally:
            demo.send_signal(signal.SIGCONT)
        output, _ = demo.communicate(timeout=180)
    report = json.loads(output)
    assert demo.returncode == 1
    assert report["kept"] is False
    assert report["failure"] == "the volume's two copies are not in sync after 60 s"
    assert report["findings"], "it tells what `status` said before the cluster was removed"
    assert existing() == set(), "it cleans up after a failure, too"
