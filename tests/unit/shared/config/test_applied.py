"""Configurations that operators applied: what counts, what a place keeps, what a service uses."""

import asyncio
import contextlib
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.applied import restarts
from holdfast.applied.cluster_file import InUse, Watched, in_use
from holdfast.applied.follower import ConfigFollower
from holdfast.applied.signed import NotApplicable, digest, pack, sign, unpack, verified
from holdfast.applied.stored import FILE, Home, Kept
from holdfast.config.load import understood
from holdfast.keys.confirmation import REGISTER
from holdfast.local.state_folder import ALIVE
from holdfast.wire.configurations import Configuration
from tests.support.cluster_file import write_cluster_file, write_seed
from tests.support.waiting import until

NOW = datetime(2026, 5, 1, 12, 0, tzinfo=UTC)
SHOP = """
# the shop
[groups.shop]
nodes = ["alpha", "beta"]
[groups.shop.resources.web]
kind = "process"
command = ["/bin/sleep", "{seconds}"]
"""
VOLUME = b"""
[volumes.data]
driver = "replicated"
size = "8MiB"
members.alpha = { path = "/srv/a.raw", port = 7801 }
members.beta = { path = "/srv/b.raw", port = 7802 }
[groups.shop.resources.store]
kind = "volume"
volume = "data"
"""
TELEMETRY = b'[telemetry]\nendpoint = "http://127.0.0.1:4318"\n'
GAMMA = b'[nodes.gamma]\naddress = "127.0.0.3"\n'


def fast(text: bytes) -> bytes:
    return text.replace(b'"lease-only"', b'"lease-only"\nprofile = "fast"')


class Place:
    """Alpha's folders, and an operator."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.file = folder, write_cluster_file(folder, [])
        self.home = Home(state=folder / "state", secrets=folder / "secrets")
        self.service = self.home.state / "recovery"
        self.service.mkdir(parents=True)
        self.key = write_seed(folder / "ann", "operator")
        self.home.secrets.mkdir()
        self.know({"operator": self.key})
        self.own = self.file.read_bytes()

    def know(self, keys: dict[str, str]) -> None:
        (self.home.secrets / REGISTER).write_bytes(msgspec.json.encode(keys))

    def signed(self, text: bytes, number: int = 1) -> Configuration:
        return sign(
            self.folder / "ann" / "operator.nk",
            text,
            cluster="test",
            number=number,
            replaces=digest(self.own),
            operator="ann",
            reason="the shop",
            now=NOW,
        )

    def keep(self, text: bytes, number: int = 1) -> None:
        signed, own = self.signed(text, number), self.own
        self.home.store(Kept(configuration=signed, own=digest(own), own_packed=pack(own, "")))

    def keep_as_released(self, text: bytes) -> None:
        self.home.store(Kept(configuration=self.signed(text), own=digest(self.own)))

    def with_shop(self, seconds: int = 1001) -> bytes:
        return self.own + SHOP.format(seconds=seconds).encode()

    def used(self) -> InUse:
        return in_use(self.file, "alpha", self.service, on_hosts=True, home=self.home)


@pytest.fixture
def place(tmp_path: Path) -> Place:
    return Place(tmp_path)


def test_an_applied_one_counts_and_the_file_does_not(place: Place) -> None:
    assert place.used().number == 0
    place.keep(place.with_shop())
    used = place.used()
    assert (used.number, used.text, used.problem) == (1, place.with_shop(), "")
    place.file.write_text("a typo")
    assert "shop" in place.used().cluster.groups
    assert place.used().problem, "and it is said"


@pytest.mark.parametrize("keep", [Place.keep, Place.keep_as_released])
def test_a_file_that_is_merely_old_overrides_nothing(place: Place, keep) -> None:
    text = fast(place.with_shop()) + VOLUME + TELEMETRY
    keep(place, text)
    used = place.used()
    assert (used.number, used.text, used.problem, used.overridden) == (1, text, "", ())


@pytest.mark.parametrize("keep", [Place.keep, Place.keep_as_released])
def test_an_edited_setting_has_no_effect_and_is_reported(place: Place, keep) -> None:
    applied = place.with_shop() + VOLUME
    keep(place, applied)
    place.file.write_bytes(fast(place.own))
    used = place.used()
    assert (used.number, used.text, used.overridden) == (1, applied, ())
    watched = Watched(place.file, "alpha", home=place.home)
    assert "cluster.profile" in watched.problem()
    place.keep(fast(place.own), number=2)
    assert watched.problem() == ""


def test_of_an_edited_file_only_the_layout_counts(place: Place) -> None:
    place.keep(place.with_shop() + TELEMETRY)
    watched = Watched(place.file, "alpha", home=place.home)
    place.file.write_bytes(place.own + GAMMA)
    assert watched.problem() == ""
    place.file.write_bytes(fast(place.own) + GAMMA)
    assert place.used().cluster == understood(place.with_shop() + TELEMETRY + GAMMA, "").cluster
    assert "cluster.profile" in watched.problem()
    assert "telemetry" not in watched.problem()


def test_the_places_are_those_of_the_file_and_the_groups_those_applied(place: Place) -> None:
    place.keep(place.with_shop().replace(b'["alpha", "beta"]', b'["alpha", "gamma"]') + GAMMA)
    used = place.used()
    assert (used.overridden, used.problem) == (("nodes.gamma",), "")
    assert used.cluster.groups["shop"].nodes == ["alpha"]


def test_a_host_that_is_new_in_the_file_follows_what_does_not_know_it_yet(place: Place) -> None:
    place.file.write_bytes(place.own + GAMMA)
    fresh = ConfigFollower(place.home, place.service, place.used(), "gamma")
    place.keep(place.with_shop())
    newer = fresh.poll()
    assert newer is not None
    assert (list(newer.cluster.groups), fresh.problem) == (["shop"], "")
    assert in_use(place.file, "gamma", place.service, home=place.home).cluster == newer.cluster


def test_what_cannot_be_read_leaves_the_last_one_in_use(place: Place) -> None:
    place.keep(place.with_shop())
    place.used()
    (place.home.state / FILE).write_text("{half")
    used = place.used()
    assert "shop" in used.cluster.groups
    assert "delete it" in used.problem


def test_a_former_operators_configuration_still_counts(place: Place) -> None:
    place.keep(place.with_shop())
    place.know({"operator": write_seed(place.folder / "bob", "operator"), "operator-1": place.key})
    assert place.used().number == 1


@pytest.mark.parametrize(
    "change",
    [
        {"number": 2},
        {"cluster": "other"},
        {"operator": "bob"},
        {"reason": "another"},
        {"replaces": "0" * 64},
        {"packed": pack(b"other", "")},
        {"packed": b"nonsense"},
        {"signature": ""},
        {"key": "UNKNOWN"},
    ],
    ids=lambda change: next(iter(change)),
)
def test_a_word_that_was_altered_makes_it_count_no_more(
    place: Place, change: dict[str, object]
) -> None:
    good = place.signed(place.with_shop())
    known = place.home.operators()
    assert verified(good, known).cluster.groups
    with pytest.raises(NotApplicable):
        verified(msgspec.structs.replace(good, **change), known)


@given(st.binary(max_size=2000))
def test_a_text_comes_out_as_it_went_in(text: bytes) -> None:
    assert unpack(pack(text, "")) == text


@given(st.binary(max_size=200))
def test_nothing_that_is_packed_wrongly_does_harm(packed: bytes) -> None:
    with contextlib.suppress(NotApplicable):
        unpack(packed)


def test_a_service_follows_what_its_place_keeps(place: Place) -> None:
    following = ConfigFollower(place.home, place.service, place.used(), "alpha")
    assert following.poll() is None
    place.keep(place.with_shop())
    newer = following.poll()
    assert newer is not None
    assert newer.number == 1
    assert "shop" in newer.cluster.groups
    assert following.poll() is None
    place.keep(place.with_shop(1002), number=2)
    assert following.poll() is not None


async def test_a_service_ends_for_a_restart_only_if_it_needs_one_and_is_asked(
    place: Place, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("holdfast.applied.follower.POLL_INTERVAL", 0.01)
    state, taken = place.home.state, []
    (place.service / ALIVE).touch()
    monkeypatch.setattr(restarts, "_SILENT", 3600.0)  # nobody renews it here

    async def loaded(number: int):
        def found():
            return [one for one in restarts.reports(state).values() if one.number == number]

        await until(found, what=f"configuration {number} is loaded")
        return found()[0]

    following = ConfigFollower(place.home, place.service, place.used(), "alpha")
    running = asyncio.create_task(following.run(taken.append))
    place.keep(fast(place.with_shop()))
    first = await loaded(1)
    assert (first.pending, list(taken[0].cluster.groups)) == (["cluster.profile"], ["shop"])
    assert "`holdfast config apply" in Watched(place.file, "alpha", home=place.home).problem()
    place.keep(place.with_shop(), number=2)
    assert (await loaded(2)).pending == []
    restarts.request(state, [first.instance])
    place.keep(place.with_shop(1002), number=3)
    await loaded(3)
    assert not running.done()
    place.keep(place.with_shop() + TELEMETRY, number=4)
    await asyncio.wait_for(running, 60)
    assert restarts.reports(state) == {}


def test_what_this_version_cannot_read_is_said_and_left(place: Place) -> None:
    following = ConfigFollower(place.home, place.service, place.used(), "alpha")
    place.keep(place.own + b'[groups.shop]\nkind = "from a newer version"', number=3)
    assert following.poll() is None
    assert "groups.shop" in following.problem


async def test_a_defect_in_taking_it_over_ends_no_service_and_is_said(place: Place) -> None:
    following = ConfigFollower(place.home, place.service, place.used(), "alpha")

    def take(_newer: InUse) -> None:
        raise KeyError("shop")

    place.keep(place.with_shop())
    await following.once(take)
    assert "holdfast config rollback" in following.problem
    taken: list[int] = []
    place.keep(place.own, number=2)
    await following.once(lambda newer: taken.append(newer.number))
    assert taken == [2]
    assert following.problem == ""


def test_only_a_file_that_was_changed_by_hand_is_worth_a_word(place: Place) -> None:
    watched = Watched(place.file, "alpha", on_hosts=True, home=place.home)
    assert watched.problem() == ""
    place.keep(place.with_shop())
    assert watched.problem() == "", "it is as it was when another one was applied from afar"
    place.file.write_bytes(place.own + b"# mine\n")
    assert "holdfast config apply" in watched.problem()
    place.file.write_bytes(place.with_shop())
    assert watched.problem() == ""
