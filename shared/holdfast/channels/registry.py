"""Finds the channels: the files beside this one with a `ChannelSection` tagged with their name.

Every service and command loads them, so a channel imports its library only when it sends.
"""

import importlib
import pkgutil
import sys
from functools import cache

from holdfast import channels
from holdfast.channels import section
from holdfast.channels.section import ChannelSection


@cache
def sections() -> dict[str, type[ChannelSection]]:
    """The section of every channel, by its `kind`."""
    found = {}
    for one in pkgutil.iter_modules(channels.__path__):
        for value in vars(importlib.import_module(f"{channels.__name__}.{one.name}")).values():
            is_section = isinstance(value, type) and issubclass(value, ChannelSection)
            if is_section and value.__struct_config__.tag == one.name:
                found[one.name] = value
    return found


def meanings() -> dict[str, dict[str, str]]:
    """What the keys of every channel's section mean, by type and key."""
    found = {}
    for kind in sections().values():
        known = {**section.MEANINGS, **sys.modules[kind.__module__].MEANINGS}
        for key in kind.secret_keys:
            known[f"{key}_file"] = f"a [file](channels.md#secrets) that holds `{key}`, instead"
        found[kind.__name__] = {key: known[key] for key in kind.__struct_encode_fields__}
    return found


def is_secret(key: str) -> bool:
    """Whether a key of the cluster file, such as `notifications.channels.ops.url`, is secret."""
    match key.split("."):
        case ["notifications", "channels", _, name]:
            return any(name in kind.secret_keys for kind in sections().values())
    return False
