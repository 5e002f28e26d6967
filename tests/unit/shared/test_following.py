"""The key `follows` of the cluster file."""

import pytest

from holdfast.config.load import understood
from holdfast.config.redaction import Redactor
from holdfast.errors import HoldfastError

FILE = """
[cluster]
name = "web"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes]
alpha.address = "10.0.0.1"
beta.address = "10.0.0.2"
[witnesses]
witness.address = "10.0.0.3"
[groups.web]
nodes = ["alpha", "beta"]
resources.address = { kind = "address", address = "10.0.0.10/24" }
"""
UNIT = 'follows.unit = "haproxy"\n'


@pytest.mark.parametrize(
    ("lines", "problem"),
    [
        ("follows = {}", "names nothing to follow"),
        ('follows.unit = "haproxy@"', "is a template"),
        ('follows.process = "a-name-that-is-too-long"', "23 characters"),
        ('follows.checks = [{ kind = "process" }]', "process"),
        ('follows.checks = [{ kind = "http", url = "http://[" }]', "not a URL"),
        ('follows.checks = [{ kind = "http", url = "http://10.0.0.10/" }]', "owner's instance"),
        ('follows.checks = [{ kind = "tcp", host = "10.0.0.10", port = 80 }]', "owner's instance"),
        (UNIT + 'resources.own = { kind = "systemd", unit = "haproxy.service" }', "blocks it"),
        (
            UNIT + 'resources.files = { kind = "filesystem", device = "/dev/sdb", '
            'mountpoint = "/srv/web", type = "ext4" }',
            "`files` has data",
        ),
    ],
)
def test_what_cannot_be_meant_is_refused(lines, problem):
    with pytest.raises(HoldfastError) as raised:
        understood(f"{FILE}{lines}\n".encode(), "file")
    assert any(problem in one.problem and "follows" in str(one) for one in raised.value.each())


def test_a_bug_report_has_no_secret_of_a_check():
    check = '{ kind = "http", url = "http://admin:opensesame@127.0.0.1/", interval = "2s" }'
    read = understood(f"{FILE}{UNIT}follows.checks = [{check}]\n".encode(), "file")
    assert read.cluster.groups["web"].follows.checks[0].interval == 2
    shown = str(Redactor().configuration(read.file.tree))
    assert ("opensesame" in shown, "haproxy" in shown) == (False, True)
