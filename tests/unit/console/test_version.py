"""`holdfast --version`."""

import platform
import ssl
import subprocess
import sys
from importlib.metadata import version

from holdfast.console.sandbox.preflight import find_nats_server


def output(*argv: object) -> str:
    return subprocess.check_output(list(map(str, argv)), text=True, timeout=60)


def test_the_plain_output_is_the_number_alone() -> None:
    assert output(sys.executable, "-m", "holdfast.console", "--version").split() == [
        version("holdfast")
    ]


def test_verbose_adds_the_parts_that_holdfast_brings() -> None:
    lines = output(sys.executable, "-m", "holdfast.console", "--version", "--verbose").splitlines()
    parts = dict(line.split(": ") for line in lines)
    assert parts["Python"] == platform.python_version()
    assert ssl.OPENSSL_VERSION.startswith(f"OpenSSL {parts['OpenSSL']} ")
    assert output(find_nats_server(), "--version").split()[-1] == f"v{parts['nats-server']}"
