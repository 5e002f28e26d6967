"""Every step of a rotation, cut short at every write, leaves places that accept each other."""

import itertools
import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from unittest.mock import patch

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from holdfast.config.load import load
from holdfast.console.keys.distribution import KeyFolder
from holdfast.console.keys.rotation import plan, record, scope
from holdfast.console.keys.rotation.changes import Changes
from holdfast.console.keys.rotation.plan import Phase, Rotation, Step
from holdfast.console.provision import certificates, credentials, key_list, shutting_out
from holdfast.console.provision import operators as operator_list
from holdfast.console.provision.credentials import public_key
from holdfast.errors import HoldfastError
from holdfast.keys import operators, pins, route_tokens, signed_list
from holdfast.local import files
from tests.support.cluster_file import write_cluster_file

PLACES = ("alpha", "beta", "witness")
ANN = "operator@ann"
BACKUP = "nbd@backup"
PEOPLE = ("operator", "reader", ANN, BACKUP)


class Crash(Exception):
    """The command ends here."""


@pytest.fixture(autouse=True)
def _without_fsync() -> Iterator[None]:
    with patch.object(os, "fsync"):
        yield


class Site:
    """A key folder, and the copies that places and people have."""

    def __init__(self, root: Path, *, tls: bool = True) -> None:
        self.out, self.copies, self.tls = root / "keys", root / "copies", tls
        self.folder = KeyFolder(self.out, load(write_cluster_file(root, [])), "manual")
        credentials.initialise(self.folder.cluster, self.out, tls=tls)
        own = record.keys_of(self.out, ANN)
        own.mkdir(parents=True)
        (self.out / BACKUP).mkdir()
        (own / "operator.nk").write_bytes(operator_list.new_seed())
        if tls:
            certificates.issue_client(self.out, own, ANN)
            certificates.issue_client(self.out, self.out / BACKUP, BACKUP)
        key = public_key(own / "operator.nk")
        listed = operator_list.adding(operators.read(self.out), "ann", ANN, key)
        operator_list.save(self.out, listed)
        key_list.record(self.out)
        self.give(*PLACES, *PEOPLE)

    def give(self, *holders: str) -> None:
        for one in holders:
            shutil.copytree(record.keys_of(self.out, one), self.copies / one, dirs_exist_ok=True)

    def begin(self, *names: str, token: bool = False, everything: bool = False) -> Rotation:
        wanted = scope.chosen(
            self.folder, names, token=token, authority=False, everything=everything
        )
        return record.begin(self.out, self.folder.cluster, wanted, scope.order(self.folder))

    def take(self, rotation: Rotation, step: Step, absent: tuple[str, ...] = ()) -> None:
        Changes(self.out, rotation, absent).make(step)
        self.give(*([step.place] if step.place else rotation.people()))

    def assert_works(self, places: tuple[str, ...] = PLACES) -> None:
        for place, holder in itertools.product(places, (*places, *PEOPLE)):
            ours, theirs = self.copies / place, self.copies / holder
            assert _seeds(theirs) <= _admitted(ours), (place, holder)
            if self.tls:
                assert _accepts(ours, holder, theirs, "client"), (place, holder)
                assert _trusts(theirs, _certificate(ours, "server")), (place, holder)
                assert holder in PEOPLE or _accepts(ours, holder, theirs, "server")
        for one, other in itertools.combinations(places, 2):
            ours, theirs = (route_tokens.read(self.copies / name) for name in (one, other))
            assert ours.of(other) == theirs.own or theirs.of(one) == ours.own, (one, other)


def _seeds(folder: Path) -> set[str]:
    return set(map(public_key, folder.glob("*.nk")))


def _admitted(place: Path) -> set[str]:
    register = key_list.read_register(place)
    services = {key for user, key in register.items() if not user.startswith("operator")}
    return services | {key for _, key in operators.read(place).bus_keys()}


def _certificate(folder: Path, kind: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate((folder / f"{kind}.pem").read_bytes())


def _trusts(folder: Path, certificate: x509.Certificate) -> bool:
    for authority in x509.load_pem_x509_certificates((folder / "ca.pem").read_bytes()):
        with suppress(ValueError):
            certificate.verify_directly_issued_by(authority)
            return True
    return False


def _accepts(place: Path, holder: str, own: Path, kind: str) -> bool:
    certificate = _certificate(own, kind)
    key = load_pem_private_key((own / f"{kind}.key").read_bytes(), None)
    assert key.public_key() == certificate.public_key()
    pin = pins.pin_of((own / f"{kind}.pem").read_bytes())
    return _trusts(place, certificate) and pins.read(place).counts(holder, pin)


def _secrets(folder: Path) -> set[bytes]:
    found = (one for one in folder.rglob("*") if one.suffix in (".nk", ".key", ".token"))
    return {one.read_bytes() for one in found}


def _crash_at_each_write(site: Site, rotation: Rotation, step: Step) -> None:
    """Each attempt gets one write further than the last."""
    real, written, allowed = files.replacing, set(), [1]

    def replacing(path: Path, **options: object) -> object:
        if path not in written:
            if not allowed:
                raise Crash
            allowed.pop()
            written.add(path)
        return real(path, **options)

    with patch.object(files, "replacing", replacing):
        while True:
            allowed[:] = [1]
            with suppress(Crash):
                Changes(site.out, rotation).make(step)
                return


@pytest.mark.slow
def test_everything_is_replaced_whichever_write_is_cut_short(tmp_path: Path) -> None:
    site = Site(tmp_path)
    old, secrets = shutil.copytree(site.copies, tmp_path / "old"), _secrets(site.out)
    rotation = site.begin(everything=True)
    for step in plan.steps(rotation):
        _crash_at_each_write(site, rotation, step)
        credentials.initialise(site.folder.cluster, site.out, tls=True)  # as compose.yaml does
        site.take(rotation, step)
        site.assert_works()
    record.end(site.out)

    assert not secrets & (_secrets(site.out) | _secrets(site.copies))
    assert not list(site.out.glob("rotation*"))
    for place, holder in itertools.product(PLACES, (*PLACES, *PEOPLE)):
        assert not _seeds(old / holder) & _admitted(site.copies / place)
        assert not _trusts(site.copies / place, _certificate(old / holder, "client"))
        pin = pins.pin_of((old / holder / "client.pem").read_bytes())
        assert not pins.read(site.copies / place).counts(holder, pin)
    own = public_key(site.copies / ANN / "operator.nk")
    assert signed_list.supersedes(operators.read(site.out), operators.read(old / "alpha"), own)


def test_old_folders_work_until_the_pause_is_over(tmp_path: Path) -> None:
    site = Site(tmp_path)
    rotation = site.begin(everything=True)
    steps = plan.steps(rotation)
    for step in steps[: steps.index(Step(Phase.HAND_OUT)) + 1]:
        Changes(site.out, rotation).make(step)
    site.give(*PLACES)
    site.assert_works()
    site.give(*PEOPLE)
    site.assert_works()


@pytest.mark.slow
@pytest.mark.parametrize("names", [(), ("beta", "ann")])
def test_other_commands_may_distribute_at_any_step(tmp_path: Path, names: tuple[str, ...]) -> None:
    site = Site(tmp_path, tls=False)
    kept = _seeds(site.out / "alpha")
    rotation = site.begin(*names, token=True)
    for step in plan.steps(rotation):
        Changes(site.out, rotation).make(step)
        for holder in (*reversed(PLACES), *PEOPLE):
            site.give(holder)
            site.assert_works()
    assert _seeds(site.out / "alpha") == kept
    assert {route_tokens.read(site.copies / one).text() for one in PLACES} == {
        route_tokens.read(site.out / "rotation.d").own
    }


def test_a_place_that_is_revoked_meanwhile_gets_no_key_back(tmp_path: Path) -> None:
    site = Site(tmp_path)
    rotation = site.begin(everything=True)
    site.take(rotation, plan.steps(rotation)[0])
    shutting_out.shut_out(site.out, "beta")
    for step in plan.steps(rotation, ["beta"]):
        site.take(rotation, step, ("beta",))
    site.assert_works(("alpha", "witness"))
    listed = pins.read(site.copies / "alpha")
    assert not listed.of("beta")
    assert _seeds(site.out / "rotation.d/beta") <= set(listed.revoked)


def test_what_cannot_be_replaced_is_refused(tmp_path: Path) -> None:
    site = Site(tmp_path, tls=False)
    with pytest.raises(HoldfastError, match="nobody of this name"):
        site.begin("../alpha")
    with pytest.raises(HoldfastError, match="no TLS"):
        scope.chosen(site.folder, [], token=False, authority=True, everything=False)
    shutting_out.shut_out(site.out, "beta")
    with pytest.raises(HoldfastError, match="shut out"):
        site.begin("beta")
    assert record.read(site.out) is None
