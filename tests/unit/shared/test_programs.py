"""The runner of child programs, with and without an event loop."""

import asyncio
import os
from pathlib import Path

import psutil
import pytest

from holdfast.local import programs

LONG = 60.0


def on_a_loop(command, within, **options):
    return asyncio.run(programs.run(command, within, **options))


both = pytest.mark.parametrize("run", [on_a_loop, programs.run_blocking])


@both
def test_output_and_errors_are_kept_apart_or_merged(run):
    script = ["sh", "-c", "echo one; echo two >&2; exit 3"]
    apart, merged = run(script, LONG, merged=False), run(script, LONG)
    assert (apart.code, apart.output, apart.diagnosis) == (3, b"one\n", "exit 3: two")
    assert merged.output == b"one\ntwo\n"


@both
def test_a_program_that_is_late_or_missing_is_an_outcome_and_no_descriptor_stays(run):
    before = psutil.Process().num_fds()
    late = run(["sleep", "600"], 0.05)
    assert (late.late, late.code, late.how) == (True, None, "did not end within 0.05 s; killed")
    assert run(["no-such-program"], LONG).diagnosis == "exit 127: no-such-program: not found"
    unstarted = run(["a\0b"], LONG)
    assert (unstarted.late, unstarted.code) == (False, None)
    assert psutil.Process().num_fds() <= before


@both
def test_a_child_that_keeps_the_pipe_open_does_not_hold_up_the_result(run):
    ended = run(["sh", "-c", "setsid sleep 600 & echo $!"], LONG)
    if psutil.pid_exists(pid := int(ended.text)):
        os.kill(pid, 9)
    assert ended.ok


async def test_input_larger_than_a_pipe_arrives_whole_and_output_is_bounded():
    given = os.urandom(3_000_000)
    assert (await programs.run(["cat"], LONG, given=given)).output == given
    assert (await programs.run(["cat"], LONG, given=given, most=10)).output == given[:10]
    assert (await programs.run(["true"], LONG, given=given)).ok


@pytest.mark.skipif(not os.access("/sys/fs/cgroup/freezer", os.W_OK), reason="no v1 freezer")
@both
def test_a_program_that_outlives_the_kill_is_left_behind_and_not_started_again(run, monkeypatch):
    group = f"/sys/fs/cgroup/freezer/holdfast-test-{os.getpid()}"
    os.mkdir(group)
    freeze, watch = ["sleep", "601"], programs._Program.watch

    def frozen_before_its_deadline(program):
        Path(group, "cgroup.procs").write_text(str(program.process.pid))
        (state := Path(group, "freezer.state")).write_text("FROZEN")
        while state.read_text() != "FROZEN\n":  # until the kernel has caught it
            os.sched_yield()
        watch(program)

    monkeypatch.setattr(programs._Program, "watch", frozen_before_its_deadline)
    try:
        assert run(freeze, 0.05).late
        assert "cannot be killed" in run(freeze, LONG).diagnosis
    finally:
        with open(f"{group}/cgroup.procs") as members:
            stuck = [psutil.Process(int(pid)) for pid in members]
        with open(f"{group}/freezer.state", "w") as state:
            state.write("THAWED")
        psutil.wait_procs(stuck, LONG)
        os.rmdir(group)


async def test_programs_in_turns_wait_for_each_other_and_hold_up_no_others(tmp_path):
    turns = asyncio.Semaphore(1)
    async with turns:
        with programs.in_turns(lambda: turns):
            waiting = asyncio.create_task(programs.run(["touch", f"{tmp_path}/ran"], 60))
        assert (await programs.run(["sh", "-c", "exec true"], 60)).ok
        assert not (tmp_path / "ran").exists()
    assert (await waiting).ok
