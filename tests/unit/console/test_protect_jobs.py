"""Which jobs would run against the empty folder of a service."""

import asyncio
import hashlib
import shutil

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from holdfast.kinds.systemd import crontabs, jobs, schedules
from holdfast.kinds.systemd.scripts import Service, Shell
from holdfast.local import image, mounts

BLANKS = st.text(" \t", min_size=1, max_size=3)
FIELD = st.sampled_from(["*", "*/5", "1-5", "0,30", "7"])
SCHEDULE = st.sampled_from([["@daily"], ["@reboot"]]) | st.tuples(
    FIELD, FIELD, FIELD, FIELD | st.just("jan"), FIELD | st.just("mon-fri")
)
TEXT = st.text(st.characters(exclude_characters="\n"))
JOB = st.tuples(SCHEDULE, BLANKS, st.sampled_from(["root", "www-data"]), TEXT.map("x{}".format))
NO_JOB = st.just("") | TEXT.map("# {}".format) | TEXT.map("MAILTO = {}".format)


@seed(1)
@given(st.lists(JOB | NO_JOB), st.sampled_from([None, "anna"]))
def test_every_entry_is_found_and_nothing_else(lines, owner):
    written, expected = [], []
    for number, line in enumerate(lines, 1):
        if isinstance(line, str):
            written.append(line)
        else:
            schedule, blank, user, command = line
            written.append(blank.join([*schedule, *([] if owner else [user]), command]))
            expected.append((number, owner or user, command))
    assert list(crontabs.entries("\n".join(written), owner)) == expected


@seed(1)
@given(st.text("*@-1a \t\n#=\r") | st.text(), st.sampled_from([None, "anna"]))
def test_any_text_gives_only_commands_that_end_their_line(text, owner):
    for entry in crontabs.entries(text, owner):
        assert text.split("\n")[entry.line - 1].endswith(entry.command)


DATA = "/var/lib/shop"
SHOP = Service(units=["shop.service"], folders=[DATA, "/var/lib/postgresql/15/main", "/data/a b"])
MIRROR = f"rsync -a --delete {DATA}/ /mnt/backup/"
ACTIVE = "systemctl -q is-active shop"
FILES = {
    "usr/local/bin/nightly": "#!/bin/sh\nnice /opt/jobs/inner.sh",
    "opt/jobs/inner.sh": '#!/bin/sh\n. /etc/default/shop\ntar czf /b/x.tgz "$BASE"/shop',
    "opt/jobs/mirror": '#!/bin/sh\nrsync -a --delete "$1" /mnt/backup',
    "opt/jobs/ping": "#!/bin/sh\n# not /var/lib/shop\n. /etc/default/shop\ncurl localhost:$PORT",
    "opt/jobs/guarded": f"#!/bin/sh\nif ! {ACTIVE}; then exit 0; fi\n{MIRROR}",
    "opt/jobs/strict": f"#!/bin/sh -e\n{ACTIVE}\n{MIRROR}",
    "opt/jobs/late": f"#!/bin/sh\n{MIRROR}\n{ACTIVE} || exit",
    "opt/jobs/loop": "#!/bin/sh\nfor d in /etc /var; do\n  rsync -a --delete \\\n $d /b\ndone",
    "opt/parts/one": f"#!/bin/sh\n{MIRROR}",
    "opt/export.py": f"shutil.copytree('{DATA}', '/b')",
    "etc/default/shop": f"BASE=/var/lib\nDATA={DATA}\nPORT=80",
    "etc/rsnapshot.conf": "# backup /etc/\nbackup\t/var/lib/\tlocalhost/",
}
HARMFUL = [
    MIRROR,
    "nightly --password=hunter2",
    "/opt/jobs/mirror /var/lib",
    "/opt/jobs/late",
    "/opt/jobs/loop",
    "run-parts /opt/parts",
    "python3 /opt/export.py",
    "rsnapshot daily",
    "rsync -a --delete $SOURCE /b",
    "rsync -a --delete /opt/link/ /b",
    "rsync -a --delete /var/lib/sho* /b",
    "rsync -a --delete '/data/a b' /b",
    "restic backup / --exclude /proc",
    "cd /var/lib && zip -r /b/x shop",
    "tar -C/var/lib/shop -cf /b/x .",
    f"docker run -v {DATA}:/in saver",
    "su postgres -c 'pg_dumpall' >/b/all.sql",
    f"{ACTIVE}; {MIRROR}",
    f"{ACTIVE} && true; {MIRROR}",
    f"systemctl is-active other && {MIRROR}",
]
HARMLESS = [
    "true",
    "systemctl reload shop",
    "/opt/jobs/ping",
    "/opt/jobs/guarded",
    "/opt/jobs/strict",
    "du /var/lib/shop2 /srv/var/lib/shop /var/lib/shop.old; df / /var/lib",
    "cd / && rsync -a /etc /var",
    "tar -C / -czf /b/etc.tgz etc",
    "cp /etc/default/shop /b",
    f"rsync -a /etc/x other:{DATA}",
    f"rsync -a --delete --exclude={DATA} --exclude postgresql /var/lib /b",
    "pg_dump -h 10.0.0.10 shop >/b/shop.sql",
    f"{ACTIVE} && {MIRROR}",
    f"{ACTIVE}.service || exit 0; true; {MIRROR}",
    f"mountpoint -q {DATA} && (true; {MIRROR})",
]


@pytest.fixture
def host(tmp_path, monkeypatch):
    """Return a function that writes files of a host, and finds its stranded jobs."""
    monkeypatch.setattr(image, "host_root", lambda: str(tmp_path))
    monkeypatch.setattr(mounts, "host_table", lambda: mounts.OWN)
    monkeypatch.setattr(jobs, "booted", lambda: False)

    def stranded(files, leave=()):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
            (tmp_path / name).chmod(0o755 if text.startswith("#!") else 0o644)
        return asyncio.run(jobs.stranded(SHOP, leave))

    return stranded


def test_only_jobs_that_would_use_the_data_on_a_standby_are_found(host, tmp_path):
    (tmp_path / "opt").mkdir()
    (tmp_path / "opt/link").symlink_to(DATA)
    table = "".join(f"@daily root {command}\n" for command in [*HARMFUL, *HARMLESS])
    found = host({**FILES, "etc/cron.d/all": f"{table}SOURCE={DATA}"})
    assert [one.job.script for one in found] == HARMFUL
    assert not any("hunter2" in one.advice("shop.service") for one in found)


def test_every_place_of_a_job_is_read(host, monkeypatch):
    monkeypatch.setattr(schedules, "home_of", lambda user: DATA if user == "shop" else "/home/a")
    places = {
        "etc/crontab": f"17 * * * * root cd / && run-parts /etc/cron.hourly\n@daily root {MIRROR}",
        "etc/anacrontab": f"1 5 backup {MIRROR}",
        "var/spool/cron/crontabs/shop": "@daily curl example.org/ping\n@daily rsync -a . /b",
        "etc/cron.hourly/backup": f"#!/bin/sh\n{MIRROR}",
        "home/a/.config/systemd/user/b.service": f"[Service]\nExecStart={MIRROR}",
    }
    others = {
        "etc/cron.d/backup.dpkg-old": f"@daily root {MIRROR}",
        "etc/cron.daily/switched-off": MIRROR,
        "var/lib/systemd/linger/a": "",
        "home/a/.config/systemd/user/timers.target.wants/b.timer": "",
    }
    assert [one.job.file for one in host(places | others)] == [f"/{name}" for name in places]
    assert not host({}, leave=["/etc", "/home", "/var/spool/cron/crontabs/shop"])


@pytest.mark.parametrize("unit", ["shop.service", ""])
def test_the_remedy_ends_the_finding(host, unit):
    (found,) = host({"etc/cron.d/shop": f"@daily root true; {MIRROR}"})
    guard = found.advice(unit).split("`")[1]
    assert not host({"etc/cron.d/shop": f"@daily root {guard} true; {MIRROR}"})


@pytest.mark.skipif(not shutil.which("dpkg"), reason="needs dpkg")
def test_a_packages_housekeeping_counts_only_once_it_is_edited(host):
    tidy = f"@daily root find {DATA} -name '*.tmp' -delete\n"
    package = "Package: shop\nStatus: install ok installed\nArchitecture: all\nVersion: 1\n"
    digest = hashlib.md5(tidy.encode(), usedforsecurity=False).hexdigest()
    files = {
        "var/lib/dpkg/status": f"{package}Conffiles:\n /etc/cron.d/shop {digest}\n",
        "var/lib/dpkg/info/shop.list": "/etc/cron.d/shop\n",
    }
    assert not host(files | {"etc/cron.d/shop": tidy})
    assert host({"etc/cron.d/shop": tidy.replace(".tmp", "")})


@seed(1)
@settings(deadline=None)
@given(st.lists(st.sampled_from([*"$/.;|&'\"({}=*[~\n\0 ", "cd ", "rsync ", "A", "sh "]) | TEXT))
def test_any_text_can_be_read(pieces):
    shell = Shell(service=SHOP, avoided=[], directory="/nowhere", variables={})
    assert all(use.folder in SHOP.folders for use in shell.uses("".join(pieces), ""))
