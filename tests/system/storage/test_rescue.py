"""With each foreign driver, a standby rescues the group when the owner and the witness are lost."""

import pytest

from tests.system.storage.cluster import KEPT
from tests.system.storage.shop import MOVED_WITHIN, opened
from tests.system.storage.test_takeover import DRIVERS

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.draw(1), pytest.mark.part(2)]


@pytest.mark.parametrize("driver", ["drbd", "iscsi", "nfs4"])
def test_the_standby_rescues_the_group(tmp_path, driver):
    with opened(tmp_path, DRIVERS[driver]) as shop:
        with shop.moving() as (old, new):
            shop.cluster.lose_witness()
            old.cut_power()
            shop.cluster.holdfast_on(new, "rescue shop --yes --timeout 100")
        new.run("pkill -KILL -f 'writer[.]py'")
        shop.writes(new)

        new.cut_power()
        last, told = shop.ear.last(new.name), len(shop.ear.told)
        shop.reboot(new)
        assert shop.ear.first(new.name, "began", after=told, within=MOVED_WITHIN).number >= last

        last = shop.ear.last(old.name)
        shop.reboot(old)
        learnt = f"{KEPT}/state/failover_decider/superseded.json"
        old.run(f"until [ -e {learnt} ]; do sleep 1; done", within=MOVED_WITHIN)
        shop.writes(new)
        assert shop.ear.last(old.name) == last
