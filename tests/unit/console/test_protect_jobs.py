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
KEYWORDS = [f"{word} " for word in ("cd", "rsync", "sh", "then", "else", "fi", "for A in", "exit")]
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
    "etc/folders": "/etc\n/var/lib\n",
    "etc/excluded": "# data\n- /lib/shop/\npostgresql\n",
    "opt/jobs/of": '#!/bin/sh\nsqlite3 "/var/lib/$1/db" .dump',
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
    f"{ACTIVE} || {MIRROR}",
    "test -x /opt/jobs/mirror && /opt/jobs/mirror /var/lib",
    "/opt/jobs/of wiki; /opt/jobs/of shop",
    "cp -a /var/lib /b",
    "tar czf /b/x.tgz /var/lib/{wiki,shop}",
    "tar czf /b/x.tgz $(cat /etc/folders)",
    "rsync -a --delete --exclude={/tmp/*,/shop/*,/main/*} /var /b",
    "docker exec shop-db-1 mongodump --archive >/b/all",
    "docker run --rm --volumes-from shop saver",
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
    "rsync -a /etc /b/$(date +\\%F)/ >/dev/null 2>&1",
    "rsync -a /etc ${UNKNOWN}/ /b",
    "rsync -a /etc/x /var/lib/ --delete >/b/log 2>&1",
    "rsync -a --exclude-from=/etc/excluded /var/ /b",
    "rsync -a --exclude={/var/lib/shop/*,/var/lib/postgresql/*,/data/*} / /b",
    "tar -c /etc/folders",
    "docker exec wiki-db-1 mongodump --archive >/b/all",
    "docker restart shop",
]
HARMFUL_SCRIPTS = [
    f"if {ACTIVE}; then\n systemctl stop shop || exit 1\nfi\n{MIRROR}",
    f"if ! {ACTIVE}; then\n systemctl start shop || exit 1\nfi\n{MIRROR}",
    f"if {ACTIVE}\nthen echo hot\nelse {MIRROR}\nfi",
    f"{ACTIVE} || {{ echo down | mail root; }}\n{MIRROR}",
    f"{ACTIVE} || (echo down; exit 1)\n{MIRROR}",
    f"{ACTIVE} && {{\n echo up\n}}\n{MIRROR}",
    f"is_up() {{\n {ACTIVE} || return 1\n}}\n{MIRROR}",
    f"set -e\nif {ACTIVE}\nthen\n awk '\n{{ print\n}}'\nfi\n{MIRROR}",
    f"export SOURCE={DATA}\n/opt/compiled",
    'cd "$(dirname "$0")" && ./inner.sh',
    "`dirname $0`/inner.sh",
    "${0%/*}/inner.sh",
    'OUTPUT="$(/opt/jobs/inner.sh 2>&1)"',
    'HERE="$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" &>/dev/null && pwd)"\n"$HERE"/inner.sh',
    'HERE=$(dirname "$(readlink -f "$0")")\n. /etc/default/shop\nsh "${HERE}/inner.sh"',
    'for app in wiki shop; do\n sqlite3 /var/lib/"$app"/db .dump\ndone',
    'for app in $(ls /var/lib); do rsync -a --delete "/var/lib/$app/" /b/$app; done',
    "while read app; do tar czf /b/$app.tgz /var/lib/$app; done </etc/apps",
    'declare -a ALL=(\n "/etc" # settings\n "/var/lib"\n)\nborg create ::x "${ALL[@]}"',
    'ALL=(/var/lib)\nALL+=(/etc)\nrestic backup "${ALL[@]}"',
    'RSYNC=$(which rsync)\nTOP=/var/lib/\n$RSYNC -a --delete "${TOP%/}" /b',
    "pushd /var/lib\ntar czf /b/x.tgz shop",
]
HARMLESS_SCRIPTS = [
    f'DATA={DATA}\nmountpoint -q "$DATA" || exit 0\n{MIRROR}',
    f"UNIT=shop\nif systemctl is-active $UNIT; then\n if true; then :; fi\n {MIRROR}\nfi",
    f'if [ "$(systemctl is-active shop)" != active ]; then\n echo no\n exit\nfi\n{MIRROR}',
    f"if {ACTIVE}; then echo up; else exit 0; fi\n{MIRROR}",
    f"{ACTIVE}\nif [ $? -ne 0 ]; then exit 0; fi\n{MIRROR}",
    f"{ACTIVE} || {{\n logger standby\n exit 0\n}}\n{MIRROR}",
    f"{ACTIVE} && {{\n true\n {MIRROR}\n}}",
    f"{ACTIVE} &&\n {MIRROR}",
    f"{ACTIVE} || die standby\n{MIRROR}",
    f"systemctl is-active shop | grep -qx active || exit\n{MIRROR}",
    f"main() {{\n {ACTIVE} || return\n {MIRROR}\n}}\nmain",
    f"set -o errexit\n{ACTIVE}\n{MIRROR}",
    'for app in wiki blog; do rsync -a /var/lib/"$app"/ /b/$app/; done',
    "for name in $(ls /var/lib); do du -s /var/lib/$name; done",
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


def test_scripts_are_followed_through_their_conditions_and_variables(host):
    texts = enumerate([*HARMFUL_SCRIPTS, *HARMLESS_SCRIPTS])
    scripts = {f"/opt/jobs/{number}": text for number, text in texts}
    files = {path[1:]: f"#!/bin/bash\n{text}\n" for path, text in scripts.items()}
    table = "".join(f"@daily root {path}\n" for path in scripts)
    found = host({**FILES, **files, "etc/cron.d/all": table})
    assert [scripts[one.job.script] for one in found] == HARMFUL_SCRIPTS


def test_a_containers_volume_is_known_by_its_name():
    service = Service(units=[], folders=["/var/lib/docker/volumes/shop_db/_data"])
    shell = Shell(service=service, avoided=[], directory="/root", variables={})
    assert not list(shell.uses("docker run -v wiki_db:/in saver", ""))
    assert list(shell.uses("docker run -v shop_db:/in:ro saver", ""))


@pytest.mark.parametrize("may_fail", [False, True])
def test_a_timers_first_command_guards_it_unless_it_may_fail(may_fail):
    service = {
        "Id": "b.service",
        "FragmentPath": "/b.service",
        "ExecStartPre": [("", ACTIVE.split(), may_fail)],
        "ExecStart": [("", MIRROR.split(), False)],
    }
    job = schedules.timer_job({"Id": "b.timer", "FragmentPath": "/b.timer"}, service)
    shell = Shell(service=SHOP, avoided=[], directory="/", variables={})
    assert any(shell.uses(job.script, job.source)) == may_fail


@pytest.mark.parametrize(("plugin", "joining"), [("nginx", ["certbot.timer"]), ("webroot", [])])
def test_certbots_timer_follows_the_server_that_it_would_start(host, monkeypatch, plugin, joining):
    async def timers(besides):
        renews = [("", ["/usr/bin/certbot", "-q", "renew"], False)]
        service = {"Id": "certbot.service", "FragmentPath": "/c.service", "ExecStart": renews}
        return [schedules.timer_job({"Id": "certbot.timer", "FragmentPath": "/c.timer"}, service)]

    monkeypatch.setattr(schedules, "timers", timers)
    host({"etc/letsencrypt/renewal/shop.conf": f"[renewalparams]\nauthenticator = {plugin}\n"})
    nginx = Service(units=["nginx.service"], folders=[])
    assert asyncio.run(jobs.timers_of(nginx, [], [])) == joining
    assert not asyncio.run(jobs.timers_of(SHOP, [], []))


def test_only_debian_ignores_a_renamed_job(host):
    assert host({"etc/cron.d/shop.disabled": f"@daily root {MIRROR}"})
    assert not host({"etc/debian_version": "12"})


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
@given(st.lists(st.sampled_from([*"$/.;|&'\"({},=*[~`>\n\0 ", *KEYWORDS]) | TEXT))
def test_any_text_can_be_read(pieces):
    shell = Shell(service=SHOP, avoided=[], directory="/nowhere", variables={})
    assert all(use.folder in SHOP.folders for use in shell.uses("".join(pieces), ""))
