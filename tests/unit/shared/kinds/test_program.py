"""Programs of a resource run as the user, and within the limits, that the cluster file names."""

import os
import subprocess

import pytest

from holdfast.kinds import registry
from holdfast.kinds.command.section import CommandResource
from holdfast.kinds.process.section import ProcessResource

SHOW = ["/bin/sh", "-c", 'id -un; id -Gn; umask; ulimit -n; echo "$HOME $USER $TOKEN"; echo "$@"']


def run(
    resource: ProcessResource | CommandResource, *more: str
) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": os.defpath, "HOME": "/root", "TOKEN": "t", **resource.environment}
    command = resource.wrapped([*SHOW, "sh", *more])
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root becomes another user")
def test_a_program_runs_as_its_user_with_mask_and_limits() -> None:
    section = ProcessResource(command=["x"], user="daemon", umask="027", limits={"nofile": 99})
    said = run(section, "two words", "$HOME").stdout.splitlines()
    assert said == ["daemon", "daemon", "0027", "99", "/usr/sbin daemon t", "two words $HOME"]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root becomes another user")
def test_a_home_of_its_own_stays() -> None:
    section = ProcessResource(command=["x"], user="1", environment={"HOME": "/srv"})
    assert run(section).stdout.splitlines()[4] == "/srv daemon t"


def test_a_user_that_is_not_here_is_named() -> None:
    done = run(ProcessResource(command=["x"], user="nobody-has-this"))
    assert (done.returncode, done.stdout) == (
        126,
        "there is no user nobody-has-this on this node\n",
    )


def test_commands_get_it_all_and_others_stay_as_they_are() -> None:
    plain = CommandResource(start=["a"], stop=["b"], probe=["c"])
    assert plain.commands() == plain
    ours = CommandResource(start=["a"], stop=["b"], probe=["c"], limits={"core": "unlimited"})
    assert ours.commands().probe == ["prlimit", "--core=unlimited", "c"]
    assert [f.key for f in ProcessResource(command=["x"], limits={"files": 1}).faults()] == [
        "limits.files"
    ]


async def test_a_node_without_the_user_says_so_before_any_start() -> None:
    commands = CommandResource(start=["true"], stop=["true"], probe=["true"], user="no-such")
    for config in (commands, ProcessResource(command=["true"], user="no-such")):
        assert "there is no user no-such" in await registry.missing(config)
    assert await registry.missing(ProcessResource(command=["true"], user="root")) == ""
