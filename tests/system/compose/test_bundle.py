"""One host's bundle on a machine of its own, and the fence agents of the image."""

import asyncio
import sys
from pathlib import Path

import pytest

from tests.support.boards import PASSWORD, USER, ipmi_board
from tests.support.compose_site import PLACES, compose_site
from tests.support.containers import docker

pytestmark = [pytest.mark.compose, pytest.mark.timeout(900)]
# A stand-in for a service, since those of a lone host have no majority that would give them work.
PARENT = """
from os import getuid
from subprocess import DEVNULL, Popen
print(getuid(), Popen(["sleep", "900"], process_group=0, stdout=DEVNULL, stderr=DEVNULL).pid)
"""
ON_HOST = """
import subprocess, xml
from holdfast.kinds.filesystem import namespace
namespace.enter()
import wave, xml.dom, holdfast.kinds.filesystem.freezing, holdfast.healthcheck
subprocess.run("mount -t tmpfs seen /srv && nbdfuse --version && rsync --version", shell=True)
"""


def test_children_outlive_their_container_and_the_console_acts_on_the_host(
    image: str, tmp_path: Path
) -> None:
    with compose_site(tmp_path, [image], ["alpha"]) as site:
        alpha = site.machines["alpha"]
        join = f"{sys.executable} -m holdfast.console join alpha.tar.gz"
        fence = "--fence beta=fence_aws,ip=127.0.0.1,secret_file=/etc/holdfast/secrets/board"
        site.desk.run(f"holdfast init {PLACES} {fence} --compose {image}")
        site.desk.run("printf 'username=a\\npassword=b\\n' >web/alpha/board; holdfast init")
        alpha.put(site.desk.home / "alpha.tar.gz", "alpha.tar.gz")
        assert "fence_aws is missing" in alpha.run(f"! {join}")
        site.desk.run("sed -i s/fence_aws/fence_ipmilan/ web/cluster.toml; holdfast init")
        alpha.put(site.desk.home / "alpha.tar.gz", "alpha.tar.gz")
        alpha.run(join)
        alpha.run("cd /etc/holdfast; /usr/local/bin/holdfast config check cluster.toml")

        storage = alpha.compose("ps", "--quiet", "storage").strip()
        script = 'echo "$0" >/tmp/parent.py; PYTHONPATH=/tmp python -m holdfast.pod outlive parent'
        user, child = alpha.docker("exec", storage, "sh", "-ec", script, PARENT).split()
        alpha.docker("rm", "--force", storage)
        assert user == "10001"
        assert "CapEff:\t0000000000000000" in alpha.run(f"cat /proc/{child}/status")

        said = alpha.compose(
            "run", "--rm", "-T", "--entrypoint", "python", "console", "-c", ON_HOST
        )
        assert "nbdfuse" in said
        assert "protocol version" in said
        assert "seen" in alpha.run("findmnt /srv")


async def test_the_image_asks_a_board_and_starts_each_of_its_agents(
    image: str, tmp_path: Path
) -> None:
    async with ipmi_board(tmp_path) as board:
        port = board.device.options["ipport"]
        script = f"""
        for agent in /usr/sbin/fence_*; do $agent -o metadata >/dev/null; done
        for _ in $(seq 30); do
            fence_ipmilan -a 127.0.0.1 -u {port} -P -C 3 -l {USER} -p {PASSWORD} -o status && break
        done
        """
        confined = ("--rm", "--network=host", "--read-only", "--cap-drop=ALL", "--entrypoint=sh")
        said = await asyncio.to_thread(docker, "run", *confined, image, "-ec", script, timeout=600)
    assert "Status: ON" in said
