"""Which cron jobs belong to a service."""

from hypothesis import given, seed
from hypothesis import strategies as st

from holdfast.kinds.systemd import crontabs, jobs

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


HOST = {
    "etc/crontab": "17 * * * * root run-parts /etc/cron.hourly\n@daily root tar c /var/lib/data/x",
    "etc/cron.d/other": "@daily root du /var/lib/data2 /srv/var/lib/data; service db-proxy stop",
    "etc/cron.d/follows": "@daily dba systemctl -q is-active db && dump",
    "etc/cron.d/script": "0 3 * * * root nice /usr/local/bin/nightly --password=hunter2",
    "etc/cron.d/script.dpkg-old": "0 3 * * * dba dump",
    "usr/local/bin/nightly": "#!/bin/sh\nsystemctl reload db.service",
    "etc/cron.daily/comment": "#!/bin/sh\n# not for db\ntrue",
    "etc/cron.daily/packaged": "#!/bin/sh\nsystemctl reload db",
    "etc/cron.daily/switched-off": "systemctl reload db",
    "var/spool/cron/crontabs/dba": "MAILTO=dba\n*/5 * * * * vacuum",
    "var/spool/cron/crontabs/root": "*/5 * * * * true",
}


def test_jobs_are_named_with_their_reason_and_without_their_command(tmp_path):
    for name, text in HOST.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755 if text.startswith("#!") else 0o644)
    service = ["db.service"], ["dba", "root"], ["/var/lib/data"], ["/etc/cron.daily/packaged"]
    assert [found.phrase for found in jobs.belonging(jobs.cron_jobs(tmp_path), *service)] == [
        "the cron job in line 2 of /etc/crontab names /var/lib/data",
        "the cron job in line 1 of /etc/cron.d/script names db.service",
        "the cron job in line 2 of /var/spool/cron/crontabs/dba runs as dba",
    ]
