"""`holdfast@web.files`: keeps copies of the files that the web service may read as its own user.

The originals are root's, and are replaced while the service runs: by `keys rotate`, `config apply`
or whatever renews the page's certificate. The copies have the layout of a place, in a folder below
/run. The service may write in `state` alone, so nothing that is found there is trusted.
"""

import asyncio
import contextlib
import logging
import os
import pwd
import sys
from pathlib import Path

import msgspec

from holdfast.applied import restarts, stored
from holdfast.applied.cluster_file import InUse, in_use
from holdfast.applied.follower import POLL_INTERVAL, ConfigFollower
from holdfast.config.model import ClusterFile
from holdfast.config.web import Web, serving
from holdfast.errors import HoldfastError
from holdfast.keys import operators, pins
from holdfast.local import ticks
from holdfast.local.arguments import Settings, arguments, log_to_stderr
from holdfast.local.files import replacing
from holdfast.local.heartbeat import Heartbeat
from holdfast.local.state_folder import StateFolder
from holdfast.timing import PROFILES
from holdfast.wire.configurations import Loaded

USER = "holdfast-web"
VARIABLE = "HOLDFAST_WEB_FILES"
"""Names the folder of the copies to the web service. If unset, the service reads the originals."""
SECRETS = ("web.nk", "client.key", "client.pem", "server.pem", "ca.pem")
PUBLIC_KEYS = (pins.FILE, operators.FILE, operators.REGISTER)
PAGE = ("page.pem", "page.key")
MAX_BYTES = 4 * stored.MAX_FILE
_log = logging.getLogger("holdfast.web")


def use_copies() -> None:
    """Point the web service's settings to the copies, if its unit names their folder."""
    if folder := os.environ.get(VARIABLE):
        os.environ["HOLDFAST_CONFIG"] = f"{folder}/cluster.toml"
        os.environ["HOLDFAST_SECRETS"] = f"{folder}/secrets"
        os.environ["HOLDFAST_STATE"] = f"{folder}/state"


def page_files(cluster: ClusterFile, secrets: Path) -> tuple[Path, Path]:
    """The certificate of the page and its key, as the web service is to read them."""
    if folder := os.environ.get(VARIABLE):
        return Path(folder, PAGE[0]), Path(folder, PAGE[1])
    return page_originals(cluster, secrets)


def page_originals(cluster: ClusterFile, secrets: Path) -> tuple[Path, Path]:
    """The certificate of the page and its key, as the configuration names them."""
    web = cluster.web or Web()
    return Path(web.certificate or secrets / "server.pem"), Path(web.key or secrets / "server.key")


class Copies:
    """The folder of the copies. Only root and `group` may read them. Raises OSError."""

    def __init__(self, settings: Settings, folder: Path, group: int) -> None:
        self._settings, self._folder, self._group = settings, folder, group
        self._copied: dict[str, object] = {}
        self._reported: Loaded | None = None
        for name, mode in ("secrets", 0o750), ("state", 0o770):
            (folder / name).mkdir(mode=0o700, exist_ok=True)
            os.chown(folder / name, -1, group)
            (folder / name).chmod(mode)
        # The second link shows a cluster file beside the service's own: this one has run here.
        for name, target in ("web", settings.state / "web"), (settings.service, folder):
            with contextlib.suppress(FileExistsError):
                (folder / "state" / name).symlink_to(target)

    def update(self, cluster: ClusterFile) -> None:
        """Copy what has changed, and remove the copy of what is gone or no longer needed."""
        settings, web = self._settings, cluster.web or Web()
        tls = web.listen != "loopback" and settings.place in serving(web, cluster.full_voters())
        page = page_originals(cluster, settings.secrets) if tls else (None, None)
        originals: dict[str, Path | None] = {
            **{f"secrets/{name}": settings.secrets / name for name in (*SECRETS, *PUBLIC_KEYS)},
            **dict(zip(PAGE, page, strict=True)),
            "cluster.toml": settings.config,
            **{f"state/{name}": settings.state / name for name in (stored.FILE, restarts.REQUESTS)},
        }
        for name, original in originals.items():
            version = _version(original)
            if name in self._copied and self._copied[name] == version:
                continue
            try:
                self._copy(original if version else None, self._folder / name)
            except OSError as error:
                if self._copied.get(name) != str(error):
                    _log.error("the web service gets no copy of %s: %s", original, error)
                version = str(error)  # tried again, and logged once
            self._copied[name] = version
        self._pass_report_on()

    def _copy(self, original: Path | None, copy: Path) -> None:
        if original is None:
            copy.unlink(missing_ok=True)
            return
        content = _read(original)
        with replacing(copy, temporary=self._folder / "new") as file:
            os.fchown(file.fileno(), -1, self._group)
            os.fchmod(file.fileno(), 0o640)
            file.write(content)

    def _pass_report_on(self) -> None:
        """`config apply` reads in the place's state folder what each service has loaded."""
        with contextlib.suppress(OSError, ValueError, RecursionError):
            raw = _read(restarts.report_file(self._folder / "state", "web"), os.O_NOFOLLOW)
            loaded = msgspec.json.decode(raw, type=Loaded)
            if loaded != self._reported:
                restarts.publish(self._settings.state, "web", loaded)
                self._reported = loaded


def _version(file: Path | None) -> object:
    try:
        found = file.stat() if file else None
    except OSError:
        return None
    return found and (found.st_dev, found.st_ino, found.st_size, found.st_ctime_ns)


def _read(file: Path, flags: int = 0) -> bytes:
    """The beginning of a file, without waiting for the writer of a pipe."""
    with open(file, "rb", opener=lambda p, f: os.open(p, f | os.O_NONBLOCK | flags)) as opened:
        return opened.read(MAX_BYTES) or b""


async def _keep(copies: Copies, used: InUse, follower: ConfigFollower) -> None:
    copies.update(used.cluster)
    Heartbeat(PROFILES[used.cluster.cluster.profile].frozen_after).start()  # the page may start
    while True:
        await asyncio.sleep(ticks.until(POLL_INTERVAL))
        used = follower.poll() or used
        copies.update(used.cluster)


def main() -> int:
    """Run until killed. Exit code 2: the configuration or the environment cannot be used."""
    settings = arguments("web.files")
    log_to_stderr(settings)
    home = stored.Home(state=settings.state, secrets=settings.secrets)
    try:
        copies = Copies(settings, Path(os.environ["RUNTIME_DIRECTORY"]), pwd.getpwnam(USER).pw_gid)
        with StateFolder(settings.state / settings.service) as own:
            used = in_use(settings.config, settings.place, own.path, home=home)
            asyncio.run(_keep(copies, used, ConfigFollower(home, own.path, used, settings.place)))
    except HoldfastError as error:
        _log.critical("cannot start: %s", error)
    except (KeyError, OSError) as error:
        _log.critical("cannot start: %r. Cure: install holdfast@web.files.service.d", error)
    return 2


if __name__ == "__main__":
    sys.exit(main())
