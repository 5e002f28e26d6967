"""The demonstration's removal where the engine refuses to remove a network."""

import pytest

from tests.support.containers import LABEL, PROJECT, compose, docker, existing, remove

pytestmark = [
    pytest.mark.compose,
    pytest.mark.timeout(600),
    pytest.mark.xdist_group("project"),  # there is one of that name
]


def listed(kind):
    return docker(kind, "ls", "--format", "{{.Name}}", "--filter", LABEL).split()


def test_a_network_in_use_stays_and_serves_the_next_start(image):
    """A container outside the project causes the same refusal as a miscounted endpoint."""
    network = f"{PROJECT}_default"
    remove()
    compose("up", "--no-start", "--no-deps", "nats-alpha")
    assert listed("volume")
    options = ["--detach", "--network", network, "--entrypoint", "sleep"]
    outsider = docker("run", *options, image, "600").split()[-1]
    try:
        remove()
        assert (existing(), listed("volume")) == (set(), [])
        assert network in listed("network")
        compose("up", "--detach", "nats-alpha")
        assert docker("inspect", "--format", "{{.State.Running}}", outsider).strip() == "true"
    finally:
        docker("rm", "--force", outsider)
        remove()
