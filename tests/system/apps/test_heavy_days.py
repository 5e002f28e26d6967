"""Heavy, harmless days: `make apps ONLY=heavy_days`."""

import os

import pytest

from tests.system.apps.applications.redis import Redis
from tests.system.apps.heavy_days import Days, LargePostgreSQL
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario, prepare
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(7200), pytest.mark.part(4)]
SCALE = float(os.environ.get("HEAVY_SCALE", "1"))


class LargeRedis(Redis):
    """Its check waits for the disk, unlike that of PostgreSQL."""

    command = f"{Redis.command} --size 2GiB"


PLANS = {
    "postgresql": (
        LargePostgreSQL,
        "chores_at_once restore file_larger_than_memory small_files slow_standby slow_owner "
        "saturated_link busy_processors",
    ),
    "redis": (LargeRedis, "slow_standby slow_owner"),
}


@pytest.mark.parametrize("name", PLANS)
def test_nothing_is_restarted_and_a_power_cut_is_survived(name, tmp_path):
    application, plan = PLANS[name]
    with opened(tmp_path) as site:
        prepare(site)
        scenario = Scenario(site, application(), Result())
        scenario.install()
        with scenario.client.writing():
            scenario.protect()
            days = Days(scenario, SCALE)
            for day in plan.split():
                days.harmless(day)
            days.power_cut()
