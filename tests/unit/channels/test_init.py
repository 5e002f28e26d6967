"""`holdfast init --mail`, and the way of the channels' files to the notifiers."""

import asyncio
import sys
from pathlib import Path
from unittest.mock import patch

import pytest

from holdfast.config.load import load
from holdfast.console import backups, cli
from holdfast.console.deploy import bundle
from tests.support.channels import notice
from tests.support.mail import mail_server
from tests.support.nats import free_ports

PLACES = "--node alpha=10.0.0.1 --node beta=10.0.0.2 --witness witness=10.0.0.3 --lease-only"


def init(folder: Path, flags: str) -> object:
    arguments = ["", "init", "--out", str(folder), *flags.split()]
    with patch.object(sys, "argv", arguments), pytest.raises(SystemExit) as ended:
        cli.main()
    return ended.value.code


def test_an_address_is_enough(tmp_path: Path) -> None:
    assert init(tmp_path, f"{PLACES} --mail a@example.org --mail b@example.org") == 0
    assert load(tmp_path / "cluster.toml").notifications.channels["mail"].described() == (
        "mail from holdfast@example.org to a@example.org, b@example.org, "
        "through localhost port 25, not encrypted"
    )
    assert init(tmp_path, "--mail c@example.org") == 2


@pytest.mark.filterwarnings("ignore:Session.login_data is deprecated")
def test_the_password_reaches_both_notifiers_and_no_other_place(tmp_path: Path) -> None:
    home, (port,) = tmp_path / "home", free_ports(1)
    (home / "channels.d").mkdir(parents=True)
    (home / "channels.d/mail").write_text("s3cret\n")
    flags = f"--mail a@example.org --mail-server 127.0.0.1:{port} --mail-user ann"
    assert init(home, f"{PLACES} {flags}") == 0
    assert "s3cret\n" not in bundle.read(home / "alpha.tar.gz").values()

    async def mails_from(place: str) -> int:
        files = bundle.read(home / f"{place}.tar.gz")
        for name, text in files.items():
            (tmp_path / place / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / place / name).write_text(text)
        settings = bundle.parsed(files["cluster.toml"]).notifications.channels["mail"]
        async with mail_server(port=port, login=("ann", "s3cret")) as server:
            await settings.open(tmp_path / place / "secrets").notify(notice())
        return len(server.mails)

    assert [asyncio.run(mails_from(place)) for place in ("beta", "witness")] == [1, 1]


@pytest.mark.parametrize(
    ("flags", "said"),
    [
        ("--mail ops", "--mail"),
        ("--mail a@example.org,b@example.org", "once for each recipient"),
        ("--mail-server smtp.example.org", "--mail"),
        ("--mail a@example.org --mail-server smtp://example.org", "HOST:PORT"),
        ("--mail a@example.org --mail-server example.org:99999", "port"),
    ],
)
def test_bad_flags_write_nothing(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], flags: str, said: str
) -> None:
    assert init(tmp_path, f"{PLACES} {flags}") == 2
    assert said in capsys.readouterr().err
    assert not list(tmp_path.iterdir())


def test_a_backup_holds_the_files_of_channels(tmp_path: Path) -> None:
    assert init(tmp_path, PLACES) == 0
    (tmp_path / "channels.d").mkdir()
    for name in ("mail", "mail~"):
        (tmp_path / "channels.d" / name).write_text("s3cret")
    saved = backups._keys(load(tmp_path / "cluster.toml"), tmp_path)
    assert [name for name in saved if "channels.d" in name] == ["secrets/channels.d/mail"]
