"""Keeps a site up for trials by hand: python -m tests.system.apps COMMAND

up [--bare]            boot the places and deploy (--bare: do not); runs until `down`
on PLACE SCRIPT        as root on alpha, beta or witness
desk SCRIPT            on the operator's machine, which has `holdfast` and reaches the hosts
install PLACE WORD...  apt-get install
cut PLACE, boot PLACE  the power
deploy                 after `up --bare`
upgrade                `holdfast upgrade` to this checkout as it is now
python FILE            run a file with the name `site` defined; the applications are reloaded
logs, down
"""

import contextlib
import hashlib
import io
import runpy
import shutil
import sys
import threading
import traceback
from multiprocessing.connection import Client, Connection, Listener
from pathlib import Path

from tests.support.documents import ROOT

FOLDER = Path(f"/var/tmp/holdfast-apps-{hashlib.sha256(bytes(ROOT)).hexdigest()[:8]}")
"""One site for each checkout."""
SOCKET = str(FOLDER / "control")


def obey(site, words: list[str]) -> tuple[int, str]:
    from tests.support import builds, runtime

    match words:
        case ["on", place, *script]:
            return site[place].does(" ".join(script), within=3600)
        case ["desk", *script]:
            return 0, site.desk.run(" ".join(script))
        case ["install", place, *packages]:
            return 0, site[place].install(*packages)
        case ["cut", place]:
            site[place].cut_power()
        case ["boot", place]:
            assert not site[place].powered, f"{place} is running"
            site[place].boot()
        case ["deploy"]:
            return 0, site.deploy()
        case ["upgrade"]:
            runtime.archive.cache_clear()
            builds.put_archive(site.folder / "archives")
            return 0, site.holdfast("upgrade archives")
        case ["python", file]:
            return _play(site, file)
        case ["logs"]:
            return 0, site.logs() + "\n"
        case _:
            return 2, __doc__
    return 0, ""


def _play(site, file: str) -> tuple[int, str]:
    for name in [one for one in sys.modules if one.startswith("tests.system.apps.applications")]:
        del sys.modules[name]
    with contextlib.redirect_stdout(io.StringIO()) as said:
        try:
            runpy.run_path(str(ROOT / file), {"site": site})
        except Exception:
            return 1, said.getvalue() + traceback.format_exc()
    return 0, said.getvalue()


def _answer(site, link: Connection, words: list[str]) -> None:
    try:
        answer = obey(site, words)
    except Exception as error:
        answer = 1, f"{type(error).__name__}: {error}\n"
    with link, contextlib.suppress(OSError):  # the asker has not waited
        link.send(answer)


def up(*, bare: bool) -> None:
    from tests.system.apps.site import (
        opened,  # slow to import, and the other commands do not need it
    )

    with contextlib.suppress(OSError), Client(SOCKET) as link:
        link.send(["up"])
        sys.exit("the site of this checkout is up already")
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(mode=0o700)
    with opened(FOLDER) as site, Listener(SOCKET) as listener:
        if not bare:
            sys.stdout.write(site.deploy())
        sys.stdout.write(f"The site is up. Its folder is {FOLDER}\n")
        sys.stdout.flush()
        while (words := (link := listener.accept()).recv()) != ["down"]:
            threading.Thread(target=_answer, args=(site, link, words), daemon=True).start()
    link.send((0, ""))


def main(words: list[str]) -> int:
    if words in (["up"], ["up", "--bare"]):
        up(bare="--bare" in words)
        return 0
    try:
        link = Client(SOCKET)
    except OSError:
        sys.exit(f"No site is up.\n\n{__doc__}")
    link.send(words)
    code, said = link.recv()
    sys.stdout.write(said)
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
