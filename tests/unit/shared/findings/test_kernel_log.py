"""The kernel's log: its formats, and what its messages mean."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.events.fields import Health
from holdfast.findings.kernel_log import findings

FORMATS = (
    "3,17,5000000,-;{}",
    "3,17,5000000,-,caller=T1;{}\n SUBSYSTEM=block",
    "[    5.000000] {}",
    "<3>[    5.000000] {}",
    "[Mon Mar  2 09:00:01 2026] {}",
    "2026-03-02T09:00:01,000000+00:00 {}",
    "Mar 02 09:00:01 node-a kernel: {}",
    "2026-03-02T09:00:01+0000 node-a kernel: {}",
    "[    5.000000] node-a kernel: {}",
    "Mar  2 09:00:01 node-a kernel: [    5.000000] {}",
)
OOM = "oom-kill:constraint=CONSTRAINT_{},nodemask=(null),cpuset=/,mems_allowed=0,{},"
OOM += "task_memcg=/web/worker,task=php,pid=71,uid=33"
FAULTS = {
    "critical medium error, dev sdb, sector 9 op 0x0:(READ)": ("sdb", Health.DEGRADED),
    "critical target error, dev sdb, sector 9 op 0x1:(WRITE)": ("sdb", Health.DEGRADED),
    "I/O error, dev nbd0, sector 9 op 0x1:(WRITE)": ("nbd0", Health.DEGRADED),
    "EXT4-fs (nvme0n1p2): Remounting filesystem read-only": ("nvme0n1", Health.FAILED),
    "XFS (dm-3): Filesystem has been shut down due to log error (0x2).": ("dm-3", Health.FAILED),
    "md/raid10:md4: Disk failure on sdc1, disabling device.": ("md4", Health.DEGRADED),
    "INFO: task sync:7 blocked for more than 120 seconds.": ("hung-task", Health.DEGRADED),
    "EDAC MC0: 1 UE memory read error on DIMM_A1": ("memory", Health.FAILED),
    "watchdog: BUG: soft lockup - CPU#1 stuck for 26s! [cc1:9]": ("lockup", Health.DEGRADED),
    OOM.format("MEMCG", "oom_memcg=/web"): ("/web", Health.DEGRADED),
    OOM.format("NONE", "global_oom"): ("host", Health.DEGRADED),
}


def verdicts(text: str) -> list[tuple[str, Health]]:
    return [(one.object, one.state) for one in findings(text)]


@pytest.mark.parametrize("form", FORMATS)
def test_each_fault_is_found_in_each_format(form: str) -> None:
    for message, expected in FAULTS.items():
        assert verdicts(form.format(message)) == [expected]


@pytest.mark.parametrize(
    "message",
    [
        "ACPI Error: AE_NOT_FOUND, while resolving a named reference",
        "I/O error, dev sr0, sector 0 op 0x0:(READ)",
        "I/O error, dev nbd0, sector 0 op 0x0:(READ)",
        "critical target error, dev dm-0, sector 32770 op 0x9:(WRITE_ZEROES) flags 0x8000800",
        "blk_update_request: critical target error, dev sdb, sector 8 op 0x3:(DISCARD)",
        "operation not supported error, dev loop0, sector 8 op 0x9:(WRITE_ZEROES)",
        "traps: app[9] general protection fault ip:1 sp:2 error:0",
        "app\\x0aKernel panic - [9]: segfault at 0",
    ],
)
def test_harmless_messages_are_ok(message: str) -> None:
    assert verdicts(f"0,1,2,-;{message}") == [("kernel", Health.OK)]


def test_what_a_program_wrote_is_no_fault() -> None:
    assert verdicts("6,1,2,-;fine\n11,2,3,-;Kernel panic - a test") == [("kernel", Health.OK)]


def test_a_disk_and_its_file_system_are_one_finding_with_the_worst_state() -> None:
    error = "[1.0] I/O error, dev sda, sector 2 op 0x1:(WRITE)\n"
    log = f"{error}[1.1] EXT4-fs (sda3): Remounting filesystem read-only\n{error}"
    assert verdicts(log) == [("sda", Health.FAILED)]


def test_an_oom_kill_says_whose_limit_it_was() -> None:
    (one,) = findings("[1.0] " + OOM.format("MEMCG", "oom_memcg=/web"))
    assert one.reason == (
        "cgroup /web reached its own memory limit: the kernel killed php (pid 71) of /web/worker"
    )


@pytest.mark.parametrize("text", ["", "{}", "Personalities : [raid1]", "Mar 2 9:00 a sshd[1]: x"])
def test_other_text_gives_no_finding(text: str) -> None:
    assert findings(text) == []


@given(st.sampled_from(FORMATS), st.sampled_from(list(FAULTS)), st.integers(0, 150), st.text())
def test_any_text_gives_printable_reasons(form: str, message: str, cut: int, noise: str) -> None:
    for one in findings(form.format(message[:cut] + noise + message[cut:])):
        assert one.reason.isprintable()
        assert one.object.isprintable()
