"""A configuration whose write got no answer: whether it is stored is looked up, not guessed."""

import asyncio
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from holdfast.applied.cluster_file import in_use
from holdfast.applied.follower import ConfigFollower
from holdfast.applied.signed import digest, sign
from holdfast.applied.stored import Home, Kept
from holdfast.bus.bus import BusTimeout
from holdfast.events.system import ConfigurationApplied, ConfigurationRefused
from holdfast.failover_decider.shell import configurations
from holdfast.keys.confirmation import REGISTER
from holdfast.wire import Refused
from holdfast.wire.configurations import (
    AppliedReply,
    ApplyRequest,
    Configuration,
    ConfigurationReply,
    ConfigurationRequest,
)
from tests.support.cluster_file import write_cluster_file, write_seed
from tests.support.decider_world import World, cluster


@pytest.mark.parametrize("arrived", [True, False])
async def test_a_write_without_an_answer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arrived: bool
) -> None:
    monkeypatch.setattr(configurations, "SHOWN_WITHIN", 0.2)
    key, home = write_seed(tmp_path / "ann", "operator"), Home(state=tmp_path, secrets=tmp_path)
    (tmp_path / REGISTER).write_text(f'{{"operator": "{key}"}}')
    used, said = in_use(write_cluster_file(tmp_path, []), "alpha", tmp_path), []

    class Store:
        """One that elects a leader just now."""

        async def set_configuration(
            self, wanted: Configuration, revision: int, *, timeout: float, owes: object
        ) -> int:
            if arrived:
                asyncio.get_running_loop().call_soon(deciders.seen, 1, wanted, revision + 1)
            raise BusTimeout("no answer", place="the store", cure="")

    runtime: Any = SimpleNamespace(
        home=home,
        following=ConfigFollower(home, tmp_path, used, "alpha"),
        cluster=used.cluster,
        config_text=used.text,
        config_file=tmp_path / "cluster.toml",
        emit=lambda data, **_: said.append(type(data)) or "0190",
        outbox=SimpleNamespace(emit=lambda draft: said.append(type(draft.data))),
    )
    world = World(cluster(groups=1))
    state = world.deciders["alpha"]
    assert state is not None
    store: Any = Store()
    deciders = configurations.Configurations(runtime, store, lambda: state)
    wanted = sign(
        tmp_path / "ann" / "operator.nk",
        used.text + b"# more\n",
        cluster="test",
        number=1,
        replaces=digest(used.text),
        operator="ann",
        reason="",
        now=datetime.now(UTC),
    )
    reply = await deciders.apply(ApplyRequest(configuration=wanted))
    assert isinstance(reply, AppliedReply if arrived else Refused)
    assert ConfigurationRefused not in said, "nobody knows that"
    assert said.count(ConfigurationApplied) == int(arrived)
    deciders.seen(1, wanted, 9)
    assert said.count(ConfigurationApplied) == 1, "once it shows, and only once"


async def test_after_a_lost_bucket_no_number_is_given_that_a_node_uses(tmp_path: Path) -> None:
    used = in_use(write_cluster_file(tmp_path, []), "alpha", tmp_path)
    home, world = Home(state=tmp_path, secrets=tmp_path), World(cluster(groups=1))
    world.hosts["beta"].configuration = 7
    world.run(2.0)
    runtime: Any = SimpleNamespace(
        home=home,
        following=ConfigFollower(home, tmp_path, used, "alpha"),
        config_text=used.text,
        config_file=tmp_path / "cluster.toml",
        configuration=0,
    )
    store: Any = None
    state = world.deciders["alpha"]
    assert state is not None
    deciders = configurations.Configurations(runtime, store, lambda: state)
    reply = await deciders.get(ConfigurationRequest())
    assert isinstance(reply, ConfigurationReply)
    assert (reply.number, reply.latest) == (0, 7)


@pytest.mark.parametrize("retired", ["before", "after"])
def test_a_retired_key_counts_only_on_a_place_that_is_new_since(tmp_path, retired):
    key, home = write_seed(tmp_path / "ann", "operator"), Home(state=tmp_path, secrets=tmp_path)
    register, retirement = tmp_path / REGISTER, f'{{"operator-2025": "{key}"}}'
    register.write_text(retirement if retired == "before" else f'{{"operator": "{key}"}}')
    runtime = SimpleNamespace(
        home=home, config_file=tmp_path / "none", rejects=SimpleNamespace(reject=lambda *_: None)
    )
    deciders = configurations.Configurations(runtime, None, None)
    fields = {"cluster": "test", "replaces": "0" * 64, "operator": "ann", "reason": ""}
    first, second = (
        sign(tmp_path / "ann/operator.nk", b"#", number=number, now=datetime.now(UTC), **fields)
        for number in (1, 2)
    )
    deciders.seen(1, first, 1)
    home.store(Kept(configuration=first))
    if retired == "after":
        register.write_text(retirement)
    deciders.seen(2, second, 2)
    assert bool(deciders.rejected) == (retired == "after")
