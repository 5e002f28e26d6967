"""What docs/scripts.md promises of the commands that need installed hosts."""

import pytest

from tests.support import commands
from tests.system.apps.site import OBSERVER, opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(2400), pytest.mark.part(3)]


def changes(site, line):
    machine = site.alpha if "protect " in line else site.desk
    said = machine.run(f"holdfast {line} --json 2>progress || {{ cat progress; false; }}")
    return commands.changed(said)


def shows_its_plan_only(site, line):
    def keys():
        return {path: path.read_bytes() for path in site.desk.home.rglob("*") if path.is_file()}

    site.holdfast("config show")  # any reader notes the configuration that it has seen
    before = keys()
    assert changes(site, f"{line} --dry-run") is False, line
    assert {path for path, _ in keys().items() ^ before.items()} == set(), line


def test_a_repeated_command_succeeds_and_changes_nothing(tmp_path):
    with opened(tmp_path, "gamma") as site:
        site.on_each(lambda one: one.install("redis-server"), [site.alpha, site.beta])
        site.beta.run("systemctl stop redis-server")
        site.deploy()
        values = {name: site[name].address() for name in ("gamma", "witness")}
        values["fence"] = f"fence_year,ip={OBSERVER}"
        for template in commands.ALREADY_SO_OVER_SSH:
            shows_its_plan_only(site, line := template.format(**values))
            assert changes(site, line) is False, line
        for number, template in enumerate(commands.OVER_SSH):
            line = f"{template.format(**values)} --reason ticket-{number}."
            if line.startswith("node add"):  # a machine that was a witness is no new machine
                site["gamma"].run("rm -r /var/lib/holdfast /var/lib/holdfast-bus")
            if "--dry-run" in commands.flags(commands.command_of(line)[1]):
                shows_its_plan_only(site, line)
            assert [changes(site, line) for _ in range(2)] == [True, False], line
            assert f"ticket-{number}." in site.holdfast("events --json | grep ticket-"), line
