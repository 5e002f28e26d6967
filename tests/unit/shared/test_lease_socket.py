"""A data path without its service takes only renewals of the lease that the service vouched for."""

from holdfast.local.lease_socket import NAME, Listener, send


def test_a_lease_after_a_gap_is_not_taken(tmp_path):
    listener = Listener(tmp_path)
    send(tmp_path, 1.0, 5.0)
    assert listener.read(1.0) == 0.0
    assert (tmp_path / NAME).stat().st_mode & 0o777 == 0o600
    for since, until in ((1.0, 6.0), (1.0, 7.0), (2.0, 9.0)):
        send(tmp_path, since, until)
    assert listener.read(1.0) == 7.0
    listener.close()
    assert not (tmp_path / NAME).exists()
