"""Bundles with a Compose project, on three machines with an engine each."""

import contextlib
import sys

import pytest

from tests.lab.machines import need
from tests.support.containers import ROOT, docker
from tests.support.lab import Lab
from tests.support.machine import Machine
from tests.support.workstation import Workstation

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
IMAGE = "holdfast-bundles:test"
GROUP = f"""
[groups.work]
nodes = ["alpha", "beta"]

[groups.work.resources.server]
kind = "container"
name = "workload"
image = "{IMAGE}"
command = ["http.server"]
"""


def test_each_place_is_a_project_of_its_own(tmp_path):
    need("sshd", "ssh", "dockerd", "docker-compose", "nsenter")
    docker("build", "--quiet", "--tag", IMAGE, str(ROOT), timeout=900)
    docker("save", "--output", str(tmp_path / "image.tar"), IMAGE, timeout=300)
    names = ("alpha", "beta", "witness")
    with Lab.make(names) as lab, contextlib.ExitStack() as stack:
        desk = Workstation(tmp_path, lab.observer)
        alpha, beta, witness = places = [Machine(name, tmp_path / name, lab) for name in names]
        for one in places:
            stack.callback(one.kill)
            one.start()
            one.load(tmp_path / "image.tar")
            layers = "lowerdir=/etc,upperdir=/run/up,workdir=/run/work"
            one.shell(f"mkdir /run/up /run/work; mount -t overlay overlay -o {layers} /etc")
            one.shell(desk.sshd)
        flags = "--node alpha={} --node beta={} --witness witness={}"
        flags = flags.format(*map(lab.address, names))
        desk.run(f"holdfast init {flags} --lease-only --profile tolerant --compose {IMAGE}")
        witness.shell(f"{sys.executable} -m holdfast.console join {desk.home}/witness.tar.gz")
        desk.run("holdfast deploy")
        assert not witness.runs("recovery")
        desk.describe(GROUP)
        desk.run("holdfast config apply web/cluster.toml --yes")
        desk.active_on("alpha")
        containers = alpha.docker("ps", "--quiet")
        desk.run("holdfast deploy")
        assert alpha.docker("ps", "--quiet") == containers

        desk.run("sed -i s/tolerant/standard/ web/cluster.toml")
        apply = "holdfast config apply web/cluster.toml --yes"
        assert "a restart of its containers would stop work" in desk.run(apply, code=1)
        desk.run(f"{apply} --move")
        assert all(one["lease_lasts"] < 7 for one in desk.active_on("beta")["nodes"])
        beta.kill()
        desk.active_on("alpha")
        assert alpha.runs("workload")
