"""What the console advises when no nats-server answers."""

from pathlib import Path

from holdfast.client.connection import CLUSTER_FILE, _cure


def test_only_a_cluster_of_holdfast_up_is_cured_by_it(tmp_path: Path) -> None:
    secrets = tmp_path / "secrets"
    assert "holdfast up" not in _cure(secrets)
    assert "systemctl status holdfast-bus" in _cure(secrets)
    (tmp_path / CLUSTER_FILE).touch()
    assert "`holdfast up`" in _cure(secrets)
