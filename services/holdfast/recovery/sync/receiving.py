"""Plans and makes a target's changes: its files, their checks, and the reload of its services."""

import contextlib
import hmac
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import msgspec

from holdfast.kinds.base import ActionFailed
from holdfast.local import certbot, image, programs, rights
from holdfast.local.files import replace_atomically
from holdfast.recovery.served_certificates import find_outdated
from holdfast.recovery.sync import replacing, units
from holdfast.recovery.sync.entries import Scope
from holdfast.recovery.sync.job import Job
from holdfast.recovery.sync.parcel import Parcel
from holdfast.recovery.sync.planning import Changes
from holdfast.recovery.sync.units import Unit
from holdfast.structs import replace
from holdfast.wire.file_sync import Outcome

MOST_LINES, MOST_PROBLEMS = 5000, 20
_DAEMON_RELOAD = ("systemctl", "daemon-reload")
_WARNING = re.compile(r"(?i)[\[: ]warn(ing)?[\]:]")
_CERTBOT_FOLDERS = "/usr/local/bin:/usr/bin:/snap/bin"


class Unfit(Exception):
    """The services could not work with the new files. The message has the remedy."""


class Receiver:
    """Brings one parcel into effect on this node."""

    def __init__(self, job: Job, scope: Scope, parcel: Parcel, found: list[Unit]) -> None:
        self._job, self._parcel, self._units = job, parcel, found
        self._changes = Changes(scope, parcel)
        self._actions: dict[str, str] = {}
        self._warnings: list[str] = []

    async def plan(self, *, content: bool) -> Outcome:
        """Return what would be done, and what speaks against it. Nothing is changed."""
        changes, lines = self._changes, [*self._changes.describe(content=content)][:MOST_LINES]
        for unit in self._units:
            outdated = unit.runs and (await find_outdated(unit.name, self._job.moving)).outdated
            if not (outdated or (unit.runs and self._affects_services())):
                continue
            if action := unit.action(changes.new):
                self._actions[unit.name] = action
                lines.append(f"{action} {unit.name}" + (f": {outdated}" if outdated else ""))
            if not action or (action == "reload" and unit.is_defined_by(changes.new)):
                remedy = f"run `systemctl restart {unit.name}` there"
                self._warnings.append(f"{unit.name} takes its files only at a start: {remedy}")
        if self._parcel.mirrored and not (image.host_root() or _has_certbot()):
            lines.append("certbot is not installed there: install it, so that this node can renew")
        both = msgspec.msgpack.encode([changes.new, changes.old, self._actions])
        return Outcome(
            lines=lines,
            problems=[*dict.fromkeys(changes.problems())][:MOST_PROBLEMS],
            warnings=self._warnings,
            newer=changes.newer(),
            # With a key, so that no password can be guessed from it.
            digest=hmac.new(self._job.secret, both, "sha256").hexdigest(),
        )

    def _affects_services(self) -> bool:
        """Return whether a change is more than one to how certbot renews."""
        of_renewals = (f"{certbot.HOME}/renewal/", f"{certbot.HOME}/cli.ini")
        return any(
            not (certbot.is_shared(path) or path.startswith(of_renewals))
            for path in self._changes.new
        )

    async def carry_out(self, digest: str) -> Outcome:
        """Carry out the plan with this digest, wholly or not at all. Raises HoldfastError."""
        planned = await self.plan(content=False)
        if planned.problems:
            return Outcome(problems=planned.problems)
        if planned.digest != digest:
            return Outcome(problems=["it has changed since the plan: run the command again"])
        changes, moving = self._changes, self._job.moving
        tested = self._units if self._affects_services() else []
        failed_before = {
            unit.name
            for unit in tested
            if (ended := await units.run_test(unit, moving)) and not ended.ok
        }
        active = [
            replace(unit, own_checks=await units.passing_checks(unit))
            for unit in self._units
            if unit.name in self._actions
        ]
        reloads = [_DAEMON_RELOAD] if any("/systemd/" in path for path in changes.new) else []
        journal = replacing.Journal(changes.old, [*reloads, *self._revivals(active)])
        try:
            kept = replacing.keep(changes.old) if changes.new else ""
            with replacing.replaced(changes.new, journal):
                try:
                    self._check_readers()
                    for command in reloads:
                        await programs.run(command, replacing.COMMAND_WITHIN)
                    for unit in tested:
                        await self._test(unit, kept, failed_before=unit.name in failed_before)
                except Unfit:  # no instance has seen the new files, so none is disturbed
                    replacing.record(replace(journal, commands=reloads))
                    raise
                for unit in active:
                    await self._activate(unit)
        except Unfit as error:
            return Outcome(problems=[str(error)])
        except (OSError, ActionFailed, rights.UnknownAccount) as error:
            return Outcome(problems=[f"{error}: correct that, and run the command again"])
        replaced = any(old and old.kind != "folder" for old in changes.old.values())
        lines = ["has the files" + f"; the old ones are in {kept}" * replaced] if kept else []
        if kept:
            with contextlib.suppress(OSError):  # it is not empty
                os.rmdir(image.host_root() + kept)
        lines += [f"has {action}ed {name}" for name, action in self._actions.items()]
        return Outcome(lines=lines, warnings=self._warnings)

    def _revivals(self, active: list[Unit]) -> Iterator[list[str]]:
        """Yield the commands that make the instances use the old files again."""
        for unit in active:
            if self._job.follows is None:  # recovery restarts its own resources
                yield ["systemctl", "reload", "--", unit.name]
                continue
            verb = "restart" if self._actions[unit.name] == "restart" else "reload-or-restart"
            yield ["systemctl", "reset-failed", "--", unit.name]
            yield ["systemctl", verb, "--", unit.name]

    def _check_readers(self) -> None:
        for path in self._changes.new:
            for user in self._parcel.readers.get(path, ()):
                if rights.may_read(user, path) is False:
                    remedy = "give that user the same groups, and the same access to the folders"
                    raise Unfit(f"{user} can read {path} on the source, but not here: {remedy}")

    async def _test(self, unit: Unit, kept: str, *, failed_before: bool) -> None:
        ended = await units.run_test(unit, self._job.moving)
        if ended is None or ended.ok:
            return
        # The output may quote a password, and a hook's output is mailed or logged.
        log = f"{kept}/{unit.name}.log"
        replace_atomically(Path(image.host_root() + log), ended.output or ended.how.encode())
        only_with_group = [*self._job.moving, *self._job.addresses]
        # Apache also warns of each document root that is on the volume.
        errors = "\n".join(line for line in ended.text.splitlines() if not _WARNING.search(line))
        if not unit.runs and any(word in errors for word in only_with_group):
            return
        if unit.runs or not failed_before:
            raise Unfit(f"{unit.name} fails its configuration test with the new files: see {log}")
        self._warnings.append(f"{unit.name} fails its configuration test, as before: see {log}")

    async def _activate(self, unit: Unit) -> None:
        action = self._actions[unit.name]
        fault = await units.activate(unit, action, self._job.moving)
        outdated = fault and (await find_outdated(unit.name, self._job.moving)).outdated
        if outdated and fault.endswith(outdated) and action == "reload" and unit.may_restart:
            self._actions[unit.name] = "restart"  # some programs read a certificate only then
            fault = await units.activate(unit, "restart", self._job.moving)
        if fault:
            raise Unfit(f"{fault}: see `journalctl -u {unit.name}` there")


def _has_certbot() -> bool:
    return bool(shutil.which("certbot", path=_CERTBOT_FOLDERS + os.pathsep + os.defpath))
