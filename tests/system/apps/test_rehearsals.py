"""`holdfast rehearse` on untouched hosts, while clients write: `make apps ONLY=rehearsals`."""

import contextlib
import json
import os
import re
import shlex
import shutil

import pytest

from tests.system.apps import software
from tests.system.apps.applications import APPLICATIONS
from tests.system.apps.applications.base import ADDRESS
from tests.system.apps.mistakes import MISTAKES, OTHER_POSTGRESQL, SERVICES
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario, prepare
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(3600), pytest.mark.part(3)]
ROUNDS = int(os.environ.get("REHEARSALS", "2"))
# A rehearsal must leave these as they were.
TRACES = """
findmnt -rno TARGET | sort
cat /proc/net/fib_trie; ls /sys/class/net
cat /proc/[0-9]*/comm 2>/dev/null | grep -E 'postgres|maria|nginx|php|nbdfuse' | sort
find /etc /srv /var/www /var/lib/{postgresql,mysql} /var/log/{postgresql,mysql,nginx} \
    -printf '%p %s %T@\\n' 2>/dev/null | sort | sha256sum
"""


def protected(site, name):
    """The application runs on alpha, under Holdfast."""
    service, application = SERVICES[name], APPLICATIONS[name]()
    application.packages += service.packages
    application.configure += f"{service.configure}\nsystemctl restart {application.units[-1]}"
    scenario = Scenario(site, application, Result())
    scenario.install()
    command = application.command.replace(ADDRESS, f"{scenario.address}/24")
    said = site.alpha.run(f"{command} --group {service.group} --yes", within=900)
    assert service.after_protect in said, said
    scenario.client.address = scenario.address
    return scenario


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as made:
        prepare(made)
        yield made


@pytest.fixture(scope="module")
def scenarios(site):
    return {}


@pytest.fixture
def serving(site, scenarios):
    """Gives an application whose client writes, and checks that production was not disturbed."""

    @contextlib.contextmanager
    def serve(name):
        if name not in scenarios:
            scenarios[name] = protected(site, name)
        scenario = scenarios[name]
        began = f"systemctl show -P InvocationID {scenario.application.units[-1]}"
        running = site.alpha.run(began)
        with scenario.client.writing(), scenario.step("rehearse"):
            yield SERVICES[name]
        assert site.alpha.run(began) == running

    return serve


def rehearse(site, service, code):
    before = site.beta.run(TRACES)
    said = site.holdfast(f"rehearse {service.group} --run {shlex.quote(service.query)}", code=code)
    site.until("nothing of it is left", lambda: site.beta.run(TRACES) == before, within=30)
    return said


@pytest.mark.parametrize("name", SERVICES)
def test_a_sound_standby_passes_every_time(name, site, serving):
    with serving(name) as service:
        for _ in range(ROUNDS):
            assert service.reply in rehearse(site, service, code=0)


@pytest.mark.draw(4)
@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_that_try_misses_fails_with_its_cause(name, site, serving):
    mistake = MISTAKES[name]
    with serving(mistake.service) as service:
        if OTHER_POSTGRESQL in mistake.plant:
            built = software.other_postgresql()  # runs only at the path where it was made
            shutil.copytree(built, site.beta.files / built.relative_to("/"), symlinks=True)
            site.beta.run(f"ln -s {built} {OTHER_POSTGRESQL}")
        site.beta.run(mistake.plant)
        try:
            (tried,) = json.loads(site.holdfast(f"try {service.group} --on beta --json"))
            assert not tried["unable"]
            assert not [one for one in tried["obstacles"] if "rehears" not in one]
            said = rehearse(site, service, code=1)
        finally:
            site.beta.run(mistake.undo)
        assert re.search(mistake.cause, " ".join(said.split())), said
        rehearse(site, service, code=0)  # `status` fails until then
