"""The image of `make image-arm64`, under qemu-user."""

from importlib.metadata import version

import pytest

from tests.support.cache import run
from tests.support.compose_site import PLACES
from tests.support.containers import docker

pytestmark = [
    pytest.mark.apps,
    pytest.mark.timeout(3000),
    pytest.mark.usefixtures("emulator"),
    pytest.mark.part(3),
]


def test_the_image_is_built_and_its_programs_run():
    release = version("holdfast")
    run("make", "image-arm64")

    def inside(*arguments):
        where = ("--rm", "--network=none", "--platform=linux/arm64", "--entrypoint=env")
        return docker("run", *where, f"holdfast:{release}-arm64", *arguments, timeout=300)

    assert inside("python", "-c", "import platform; print(platform.machine())").strip() == "aarch64"
    assert release in inside("holdfast", "--version")
    assert "nats-server: v2" in inside("nats-server", "--version")
    assert "<resource-agent" in inside("fence_ipmilan", "--action=metadata")
    inside("holdfast", "init", "--out=/tmp/shop", *PLACES.split())
