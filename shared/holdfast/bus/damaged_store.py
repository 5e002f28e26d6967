"""Finds out whether a nats-server cannot start because of its store, and sets that store aside.

nats-server 2.15 refills a stream that is absent, cut short or behind by itself, but not a single
damaged record (`holdfast.bus.watch`). Only damage to the log of JetStream's own members makes it
exit. Since 2.12, a server with an empty store cannot help an outdated one to win an election.
"""

import re
import secrets
import shutil
import subprocess
import sysconfig
import tempfile
from pathlib import Path

from holdfast.local.files import sync_folder

MEMBERS = Path("jetstream/$SYS/_js_/_meta_")
MOST_ASIDE = 3
TRY_FOR = 5.0
# JetStream wants a route. Port 0 leads nowhere.
_TRIAL = """\
server_name: trial
listen: "127.0.0.1:-1"
authorization {{token: "{token}"}}
jetstream {{store_dir: "."}}
cluster {{
  name: trial, listen: "127.0.0.1:-1", routes: ["nats://127.0.0.1:0"]
  authorization {{user: trial, password: "{token}"}}
}}
"""


def located(configuration: Path) -> Path | None:
    """The store that a generated nats.conf names, if this process can see both."""
    try:
        found = re.search(r'(?m)^\s*store_dir: "(.+)"$', configuration.read_text())
        return Path(found[1]) if found and (Path(found[1]) / MEMBERS).is_dir() else None
    except OSError:
        return None


def is_damaged(store: Path) -> bool:
    """Whether a nats-server refuses a copy of that log, but starts without. Raises OSError."""
    return _refuses(store) and not _refuses(None)


def set_aside(store: Path) -> Path | None:
    """The new name of the store's content; None if too many are kept. Raises OSError."""
    names = (store / f"damaged.{number}" for number in range(1, MOST_ASIDE + 1))
    if aside := next((one for one in names if not one.exists()), None):
        (store / "jetstream").rename(aside)
        sync_folder(store)
    return aside


def _refuses(store: Path | None) -> bool:
    program = shutil.which("nats-server", path=sysconfig.get_path("scripts")) or "nats-server"
    with tempfile.TemporaryDirectory() as room:
        if store is not None:
            shutil.copytree(store / MEMBERS, room / MEMBERS)
        Path(room, "conf").write_text(_TRIAL.format(token=secrets.token_hex()))
        try:
            ended = subprocess.run(
                [program, "-c", "conf"], cwd=room, capture_output=True, timeout=TRY_FOR, check=False
            )
        except subprocess.TimeoutExpired:
            return False
    return b"Can't start JetStream" in ended.stderr
