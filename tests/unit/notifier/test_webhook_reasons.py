"""Why a webhook did not take a notification, in words that give no address away."""

import errno
import socket
import ssl

import pytest

from holdfast.channels import posting
from holdfast.http_client import Answer


@pytest.mark.parametrize(
    ("error", "words"),
    [
        (
            ConnectionRefusedError(errno.ECONNREFUSED, "Connect call failed ('10.0.0.9', 80)"),
            "Connection refused",
        ),
        (socket.gaierror(-2, "Name or service not known"), "Name or service not known"),
        (ssl.SSLCertVerificationError(1, "certificate verify failed"), "certificate verify failed"),
        (OSError("Multiple exceptions: ('10.0.0.9', 80)"), "OSError"),
    ],
)
def test_a_failed_connection(error: OSError, words: str) -> None:
    assert posting.why(error) == words


@pytest.mark.parametrize(
    ("status", "final", "everything"),
    [(400, True, False), (401, False, True), (404, False, True), (429, False, True),
     (500, False, False), (503, False, True)],
)  # fmt: skip
def test_what_an_answer_means(status: int, final: bool, everything: bool) -> None:
    failed = posting.failure(Answer(status, {}, ""))
    assert (failed.final, failed.everything) == (final, everything)
