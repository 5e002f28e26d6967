"""Keeps a path of a multipath disk out of use while the storage would refuse writes over it.

multipathd takes a path without a key for a working one, and Linux tries no other path after a
reservation conflict: the write fails.
"""

import logging
from pathlib import Path

from holdfast.kinds.filesystem.programs import PATH
from holdfast.local import absent, programs
from holdfast.storage_replication.shell.drivers.base import VolumeProblem

HELD = Path("/run/holdfast/multipath")
"""An empty file for each path that is held, so that a restarted service lets it in again."""
_log = logging.getLogger("holdfast.storage")


class Map:
    """One map of the device mapper. `folder` is its folder in /sys. Paths are named `sdb`."""

    def __init__(self, folder: Path, within: float) -> None:
        self._folder, self._within = folder, within
        self._name = (folder / "dm/name").read_text().strip()
        self._held = HELD / folder.resolve().name

    def paths(self) -> list[str]:
        """All of the map, whether they work or not."""
        return [one.name for one in absent.glob(self._folder, "slaves/*")]

    def held(self) -> list[str]:
        """The paths that `hold` took out of use."""
        return [one.name for one in absent.glob(self._held, "*")]

    def hold(self, path: str) -> None:
        """No I/O is sent over the path until `let_in`. Raises VolumeProblem, OSError."""
        self._held.mkdir(parents=True, exist_ok=True)
        (self._held / path).touch()
        self._switch("fail", path)

    def let_in(self, path: str) -> None:
        """Undo `hold`. Raises VolumeProblem, OSError."""
        if (self._folder / "slaves" / path).exists():
            self._switch("reinstate", path)
        (self._held / path).unlink(missing_ok=True)

    def announce(self, key: int) -> None:
        """Have multipathd register the key on a path that it adds, before that path is used.

        A session that logs in late is a new path, which nobody could hold beforehand. multipathd
        registers only a key that the storage still lists. Raises VolumeProblem.
        """
        output = self._daemon("setprkey", "map", self._name, "key", f"0x{key:x}:aptpl")
        if output == "ok":
            self._daemon("setprstatus", "map", self._name)
        elif output.startswith("fail"):
            _log.warning(
                "multipathd takes no key for %s, so writes over a path that it adds can fail until "
                "the next probe: set `reservation_key file` in /etc/multipath.conf",
                self._name,
            )

    def retract(self) -> None:
        """Undo `announce`. Raises VolumeProblem."""
        self._daemon("unsetprkey", "map", self._name)

    def _switch(self, verb: str, path: str) -> None:
        """Through multipathd if it manages the map: it would undo what the kernel alone is told."""
        if self._daemon(verb, "path", path) == "ok":
            return
        number = (self._folder / "slaves" / path / "dev").read_text().strip()
        done = self._run("dmsetup", "message", self._name, "0", f"{verb}_path {number}")
        if done is None or not done.ok:
            why = done.diagnosis if done else "install multipath-tools or dmsetup"
            raise VolumeProblem(f"cannot {verb} path {path} of {self._name}: {why}")

    def _daemon(self, *words: str) -> str:
        """multipathd's reply; "": it does not run."""
        done = self._run("multipathd", *words)
        output = done.text.strip() if done else ""
        if output.startswith("timeout"):
            raise VolumeProblem(f"multipathd is too busy for `{' '.join(words)}`: see its log")
        return output

    def _run(self, *command: str) -> programs.Ended | None:
        """None: the program is not installed."""
        environment = {"PATH": PATH, "LC_ALL": "C"}
        done = programs.run_blocking(command, self._within, environment, merged=False)
        if done.code is None:
            raise VolumeProblem(f"`{' '.join(command)}`: {done.diagnosis}: see multipathd's log")
        return None if done.code == programs.NOT_FOUND else done
