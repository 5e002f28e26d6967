"""Loads the watchdog's driver after a reboot.

Ubuntu blacklists these drivers. systemd-modules-load obeys that, and `modprobe` by name does not.
"""

import contextlib
from pathlib import Path

from holdfast.local.files import replace_durably
from holdfast.local.programs import run_blocking

NOTE = "watchdog-driver"
WITHIN = 3.0
_WITHOUT_PARENT = ("ipmi_watchdog", "softdog")


def restore(device: Path, state: Path, sysfs: Path = Path("/sys")) -> None:
    """Note the module of a device that is there; load the noted one for a device that is not."""
    note = state / NOTE
    with contextlib.suppress(OSError):  # a missing device is reported
        known = note.read_text(errors="replace") if note.exists() else ""
        if not device.exists() and known:
            run_blocking(["modprobe", "--quiet", "--", known], WITHIN)
        elif device.is_char_device() and (module := _module(device, sysfs)) != known:
            replace_durably(note, module.encode())


def _module(device: Path, sysfs: Path) -> str:
    name = device.resolve().name
    parent = sysfs / "class/watchdog" / ("watchdog0" if name == "watchdog" else name) / "device"
    if parent.exists():
        link = parent / "driver/module"
        return link.resolve().name if link.exists() else ""
    return next((one for one in _WITHOUT_PARENT if (sysfs / "module" / one).exists()), "")
