"""What a deployment must not bring to installed places: refused certificates, and an older file."""

import shutil

import pytest

from tests.system.lab.machines import need
from tests.system.lab.test_deploy import SERVICES, software, undisturbed  # noqa: F401

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
AHEAD = "FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1 faketime -f +2h"
KEYS = "cat /etc/holdfast/secrets/*.{pem,json} | sha256sum"
FOLDER = "find web -type f ! -name 'verified.json' ! -name 'seen-*' | sort | xargs sha256sum"
OVERTAKEN = """
holdfast deploy >said 2>&1 & slow=$!
until grep -q preparing said; do kill -0 $slow; sleep 0.05; done
kill -STOP $slow; holdfast config apply other.toml --yes || :; kill -CONT $slow
wait $slow || cat said
"""


def test_no_place_gets_certificates_that_one_would_refuse(tmp_path, software):  # noqa: F811
    need("faketime")
    with undisturbed(tmp_path, software, "delta") as (desk, *places, _):
        before, folder = [one.run(f"{KEYS}; {SERVICES}") for one in places], desk.run(FOLDER)
        for command in (
            "keys rotate --all --yes",
            "operator add ann",
            "volume clients add backup",
            "node add delta=10.9.0.4 wheels",
            "witness replace witness=10.9.0.4 wheels",
        ):
            said = desk.run(f"{AHEAD} holdfast {command}", code=2)
            assert all(one in said for one in ("alpha", "2.0 h behind", "timedatectl")), said
        assert desk.run(FOLDER) == folder

        desk.run(f"{AHEAD} holdfast init --renew")
        assert "2.0 h behind" in desk.run(f"{AHEAD} holdfast deploy", code=2)
        assert "would refuse" in desk.run("holdfast deploy", code=2)
        assert "would refuse" in desk.run("holdfast volume clients remove backup", code=2)
        assert "is not valid until" in desk.run("holdfast status", code=2)
        said = places[2].does(f"holdfast join {desk.home}/witness.tar.gz")[1]
        assert "would refuse the bundle's" in said

        desk.run("holdfast init --config web/cluster.toml --out other --tls")
        (desk.home / "ca").rename(tmp_path / "ca")
        shutil.copytree(tmp_path / "other/ca", desk.home / "ca")
        assert "another authority" in desk.run("holdfast init --renew; holdfast deploy", code=2)
        assert [one.run(f"{KEYS}; {SERVICES}") for one in places] == before

        desk.run("rm -r web/ca; mv ca web; holdfast init --renew; holdfast deploy")
        places[0].run(f"cmp /etc/holdfast/secrets/server.pem {desk.home}/alpha/server.pem")


def test_a_configuration_that_is_applied_meanwhile_stays(tmp_path, software):  # noqa: F811
    with undisturbed(tmp_path, software, "delta") as (desk, *_):
        (tmp_path / "other.toml").write_text(desk.run("holdfast config show") + "max_moves = 9\n")
        desk.describe("[audit]\ninputs_megabytes = 64")
        said = desk.run(OVERTAKEN)
        assert "max_moves = 9" in desk.run("holdfast config show")
        assert "was changed meanwhile" in said

        desk.run("holdfast config show >shown; mv shown web/cluster.toml")
        desk.describe("[audit]\ninputs_megabytes = 64")
        desk.run("holdfast deploy")
        shown = desk.run("holdfast config show")
        assert "max_moves = 9" in shown
        assert "inputs_megabytes = 64" in shown
