"""Rehearsals of Debian's own units, on a machine with systemd."""

import asyncio
import pwd
from pathlib import Path

import pytest

from holdfast.kinds.folders.moving import RECORD
from holdfast.kinds.folders.task import FILES
from holdfast.kinds.volume.attaching import device
from holdfast.local import cgroup
from holdfast.local.rehearsing import FOLDER
from holdfast.local.stopping import end
from holdfast.recovery.rehearsal import needs
from holdfast.recovery.rehearsal.slice import Slice
from tests.support.debian import POSTGRESQL
from tests.support.standby import Standby, on_volume, sh
from tests.support.waiting import until

DATA = f"/var/lib/postgresql/{POSTGRESQL}/drill"
SETTINGS = Path(f"/etc/postgresql/{POSTGRESQL}/drill/conf.d/more.conf")
INITDB = f"/usr/lib/postgresql/{POSTGRESQL}/bin/initdb --no-sync /srv/other/main"
QUERY = "cd /; runuser -u postgres -- psql -p 5444 -Atc 'select 6 * 7'"


def unit(name, checks=""):
    return f'resources.service = {{ kind = "systemd", unit = "{name}", checks = [{checks}] }}\n'


def write(path, text):
    Path(path).write_text(text)


@pytest.fixture
def standby(tmp_path):
    return Standby(tmp_path)


async def test_postgresql_on_folders_with_other_ids(standby, tmp_path):
    content, user = tmp_path / "content", pwd.getpwnam("postgres")
    sh(f"""pg_createcluster -p 5444 {POSTGRESQL} drill -- --no-sync; systemctl daemon-reload
        mkdir -p {content}/{FILES}{Path(DATA).parent}; mv {DATA} {content}/{FILES}{DATA}
        chown -R 4242:{user.pw_gid} {content}/{FILES}{DATA}; echo moved >{content}/{RECORD}""")
    standby.fill(content)
    group = on_volume("/srv/store") + (
        f'resources.folders = {{ kind = "folders", store = "/srv/store", paths = ["{DATA}"],'
        " users = { postgres = 4242 } }\n"
    )
    group += unit(
        f"postgresql@{POSTGRESQL}-drill", '{ kind = "postgresql", host = "localhost", port = 5444 }'
    )
    result = await standby.rehearse(group, QUERY)
    assert result.outcome == "passed", result
    assert result.ran.output == "42\n"
    sh(f"test ! -e {DATA}")
    sh(f"test ! -e /etc/systemd/system/postgresql@{POSTGRESQL}-drill.service.d")

    write(SETTINGS, "shared_preload_libraries = 'absent'\n")
    result = await standby.rehearse(group)
    assert (result.outcome, result.reason) == ("failed", "service does not start"), result
    assert 'could not access file "absent"' in "\n".join(result.log)
    assert "journalctl" not in result.detail

    sh("install -d -o postgres /srv/other; cd /; runuser -u postgres -- " + INITDB)
    write(SETTINGS, "data_directory = '/srv/other/main'\n")
    result = await standby.rehearse(group)
    assert result.outcome == "failed", result
    assert "it writes to /srv/other/main" in result.reason


async def test_nginx_passes_by_serving_a_page_although_its_log_is_huge(standby, tmp_path):
    (content := tmp_path / "content").mkdir()
    (content / "index.html").write_text("from the volume")
    standby.fill(content)
    sh("truncate -s 4G /var/log/nginx/access.log")
    page = '{ kind = "http", url = "http://127.0.0.1/", contains = "from the volume" }'
    result = await standby.rehearse(on_volume("/var/www/html") + unit("nginx", page))
    assert result.outcome == "passed", result


async def test_a_unit_that_systemd_keeps_restarting_fails(standby):
    write(
        "/run/systemd/system/flaky.service",
        "[Service]\nExecStart=/bin/sh -c 'echo out of luck; sleep 1; exit 1'\nRestart=always\n",
    )
    result = await standby.rehearse(unit("flaky"))
    assert (result.outcome, result.reason) == ("failed", "service ends soon after its start")
    assert "out of luck" in result.log


async def test_a_unit_has_the_runs_limits_and_is_not_the_hosts(standby):
    write(
        "/etc/systemd/system/idle.service",
        "[Service]\nExecStart=/bin/sleep 4321\nOOMScoreAdjust=-900\nLimitNOFILE=8192\n"
        "DynamicUser=yes\nPrivateDevices=yes\nStateDirectory=idle\n",
    )
    async with standby.prepared(unit("idle"), "sleep 100") as (run, perform):
        performing = asyncio.create_task(perform)
        await until(lambda: "run the command" in standby.steps or performing.done(), within=200)
        assert not performing.done(), performing.result()
        pid, whole = int(sh("pgrep -xf '/bin/sleep 4321'")), Slice(standby.id).whole
        assert pid in whole.pids()
        assert sh(f"cat /proc/{pid}/oom_score_adj") == "1000\n"
        assert sh("systemctl show --value -p ActiveState idle") == "inactive\n"
        sh("test ! -e /run/holdfast/units/idle.service")
        if "memory" in sh(f"cat {cgroup.top()}/cgroup.controllers"):
            assert int(sh(f"systemctl daemon-reload; cat {whole.path}/memory.max")) > 0
        run.kill()
        await end(performing)
        assert await run.ended(10)
    assert "holdfast_rehearsal" not in sh("systemctl list-units --all")


async def test_too_little_memory_says_nothing_about_the_standby(standby, monkeypatch):
    if "memory" not in sh(f"cat {cgroup.top()}/cgroup.controllers"):
        pytest.skip("no memory controller")
    monkeypatch.setattr(needs, "spare_memory", lambda: needs.LEAST_MEMORY)
    write(
        "/run/systemd/system/greedy.service", "[Service]\nType=notify\nExecStart=tail /dev/zero\n"
    )
    result = await standby.rehearse(unit("greedy"))
    assert (result.outcome, result.reason) == ("cannot", "it needs more than 256 MiB of memory")


async def test_a_real_start_does_not_get_the_device_of_a_dead_view(standby, tmp_path):
    if not device.possible():
        pytest.skip("no nbd devices")
    (content := tmp_path / "content").mkdir()
    standby.fill(content)
    async with standby.prepared(on_volume("/srv/store")) as (_, perform):
        assert (await perform).outcome == "passed"
        taken = Path(sh(f"findmnt -no SOURCE {FOLDER}/{standby.id}/root/srv/store").strip())
        standby.server.kill()
        await until(lambda: not Slice(standby.id).devices.populated(), within=30)
        assert device.free() != taken
