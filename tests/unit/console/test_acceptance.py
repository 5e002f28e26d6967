"""Certificates are judged by each place's clock and authorities before any is used."""

import shutil
from datetime import UTC, datetime, timedelta
from unittest.mock import patch

import pytest

from holdfast.bus.certificates import ending
from holdfast.console.deploy import acceptance
from holdfast.console.deploy.acceptance import Verifying
from holdfast.console.deploy.key_steps import certificates_in
from holdfast.console.provision import certificates, credentials, shutting_out
from holdfast.errors import HoldfastError
from tests.unit.console.test_revocation import CLUSTER

HOUR, DAY = 3600.0, 86400.0


@pytest.fixture
def keys(tmp_path):
    credentials.initialise(CLUSTER, tmp_path / "keys", tls=True)
    return tmp_path / "keys"


def installed(keys, **ahead):
    """The places, with the files that the key folder has now."""
    return {
        name: Verifying(ahead.get(name, 0.0), certificates_in(keys / name))
        for name in CLUSTER.places()
    }


def renew(keys):
    credentials.initialise(CLUSTER, keys, tls=True, renew=True)


def clock_ahead():
    return patch.object(certificates, "SKEW", -timedelta(hours=1))


@pytest.mark.parametrize("ahead", [0, -0.9 * HOUR, 2 * HOUR, 400 * DAY])
def test_a_clock_inside_the_validity_accepts(keys, ahead):
    places = installed(keys, beta=ahead)
    acceptance.require_before_issuing(keys, places)
    renew(keys)
    acceptance.require_before_use(keys, places)


@pytest.mark.parametrize(
    ("ahead", "said"), [(-2 * HOUR, "2.0 h behind"), (40_000 * DAY, "40000 days ahead of")]
)
def test_a_refusal_names_the_place_the_difference_and_the_cure(keys, ahead, said):
    places = installed(keys, beta=ahead)
    acceptance.require_before_use(keys, places)  # nothing is new, so a revocation gets through
    renew(keys)
    for require in (acceptance.require_before_issuing, acceptance.require_before_use):
        with pytest.raises(HoldfastError, match=said) as refused:
            require(keys, places)
        assert refused.value.place == "beta"
        assert "timedatectl" in refused.value.cure


def test_a_place_must_accept_the_new_certificates_of_the_others(keys):
    places = installed(keys, witness=-2 * HOUR)
    certificates.renew({"alpha": CLUSTER.nodes["alpha"]}, (), keys, {})
    with pytest.raises(HoldfastError, match=r"witness: would refuse \S+alpha/server.pem"):
        acceptance.require_before_use(keys, places)


def test_an_authority_from_an_older_copy_is_refused(keys, tmp_path):
    places = installed(keys)
    credentials.initialise(CLUSTER, tmp_path / "older", tls=True)
    shutil.copytree(tmp_path / "older/ca", keys / "ca", dirs_exist_ok=True)
    acceptance.require_before_issuing(keys, places, new_authority=True)
    renew(keys)
    for require in (acceptance.require_before_issuing, acceptance.require_before_use):
        with pytest.raises(HoldfastError, match="trusts another authority"):
            require(keys, places)


def test_a_place_that_missed_a_new_authority_can_be_admitted(keys, tmp_path):
    credentials.initialise(CLUSTER, tmp_path / "older", tls=True)
    places = installed(keys) | {"beta": installed(tmp_path / "older")["beta"]}
    shutting_out.shut_out(keys, "beta")
    shutil.copy(tmp_path / "older/beta/server.pem", keys / "beta")  # a rotation has left it out
    acceptance.require_before_use(keys, places | {"beta": Verifying(0.0, {})})
    acceptance.require_before_issuing(keys, places)
    shutting_out.give_new_keys(keys, CLUSTER, "beta")
    acceptance.require_before_use(keys, places)


def test_a_renewal_cures_a_folder_that_a_wrong_clock_has_made(tmp_path):
    blank = dict.fromkeys(CLUSTER.places(), Verifying(0.0, {}))
    with clock_ahead():
        credentials.initialise(CLUSTER, tmp_path, tls=True)
    with pytest.raises(HoldfastError, match="would refuse") as refused:
        acceptance.require_before_use(tmp_path, blank)
    assert "init --renew" in refused.value.cure
    now = datetime.now(UTC)
    assert "is not valid until" in ending(tmp_path / "alpha", now, within=0)[0].describe(now)
    with pytest.raises(HoldfastError, match="would refuse"):
        acceptance.require_in_time([tmp_path / "alpha"], blank, "")

    renew(tmp_path)
    acceptance.require_before_use(tmp_path, blank)
    assert ending(tmp_path / "alpha", datetime.now(UTC)) == [], "its ca.pem is valid, too"
