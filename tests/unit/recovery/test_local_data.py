"""Which data of containers counts as staying on the node."""

import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.kinds.container import clients, engine
from holdfast.kinds.container.data import mounts_in
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.systemd import family
from holdfast.kinds.systemd.manager import Unit
from holdfast.local import mounts
from holdfast.recovery.shell.readiness.local_data import left_behind

# The form of what Quadlet generates.
QUADLET = (
    "/usr/bin/podman run --name=systemd-db --cidfile=/run/db.cid --replace --rm --cgroups=split "
    "--sdnotify=conmon -d -v systemd-db:/var/lib/db:Z,U -v /etc/db.conf:/etc/db.conf:ro,z "
    "--mount type=bind,source=/srv/uploads,destination=/uploads --mount type=tmpfs,target=/scratch "
    "--volume=/run/db:/run/db db:16 serve -v"
)


@pytest.fixture(autouse=True)
def no_engine_answers(monkeypatch, tmp_path):
    monkeypatch.setattr(clients, "PODMAN", str(tmp_path / "podman.sock"))
    monkeypatch.setattr(engine, "SOCKETS", (str(tmp_path / "docker.sock"),))


def stopped_unit(*argv):
    return Unit(
        "loaded", "inactive", "dead", "generated", "", "", "success", False, commands=(argv,)
    )


async def test_a_quadlet_names_its_data_where_it_has_never_run():
    found = await family.data([stopped_unit(*shlex.split(QUADLET))])
    assert [(one.name, one.path) for one in found] == [
        ("the volume systemd-db", "/var/lib/containers/storage/volumes/systemd-db/_data"),
        ("/srv/uploads", "/srv/uploads"),
    ]


async def test_a_shell_hides_no_mount_and_other_programs_have_none():
    line = "docker pull db; exec docker run --rm -v /srv/db:/db db"
    assert [one.path for one in await family.data([stopped_unit("/bin/sh", "-c", line)])] == [
        "/srv/db"
    ]
    assert await family.data([stopped_unit("/usr/bin/app", "run", "-v", "/srv/db:/db")]) == []


@given(st.lists(st.sampled_from(["-v", "--mount", "--volume="]) | st.text("/:=,aro -v")))
def test_any_command_line_gives_only_sources_that_it_names(words):
    for found in mounts_in(words):
        assert any(found.source in word for word in words)


async def test_data_stays_unless_the_group_mounts_it_or_it_is_shared(tmp_path, monkeypatch):
    table = tmp_path / "mountinfo"
    table.write_text(
        "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:50 / /mnt/nas rw - nfs4 filer:/export rw\n"
    )
    monkeypatch.setattr(mounts, "HOST", table)
    socket = tmp_path / "engine.sock"
    socket.touch()
    volumes = ["/srv/shop/db:/a", "/mnt/nas/shop:/b", "/srv/shop/../other:/c", "/srv/shopping:/d"]
    shop = {"name": "shop", "image": "shop", "volumes": volumes, "engine": str(socket)}
    assert await left_behind({"db": ContainerResource(**shop)}, ["/srv/shop"]) == {
        "db": "/srv/shop/../other, /srv/shopping"
    }
    assert await left_behind({"db": ContainerResource(**shop, local_data=True)}, []) == {}
