"""The cluster files that `holdfast unprotect` applies, one for each step. Pure.

The rest of the operator's file keeps its comments and order.
"""

import copy
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import tomlkit
from tomlkit.exceptions import TOMLKitError

from holdfast.config.load import understood
from holdfast.console.config.validation import New
from holdfast.console.protect.draft import KEEP, NAME, appended, as_new
from holdfast.errors import HoldfastError
from holdfast.parsing.text import decoded_loosely

ENTRY = "unprotected"
_SERVICES = ("systemd", "container", "vm")
_RELEASED = ("kind", "unit", "domain", "name", "compose", "project", "engine", "store", "paths")
"""The keys by which a node finds what it is to release."""
_WHILE_MOVING = {"start_timeout": 3600, "recovery": {"attempts": 6}}
"""Keys of the folders: each last pass is a restart, and may be a long one."""


@dataclass(frozen=True, kw_only=True)
class Files:
    """`text` is the cluster file in use. `others`: the nodes that are to release the service."""

    text: bytes
    group: str
    node: str
    others: list[str]
    volumes: Sequence[str] = ()

    def alone(self, *, managed: bool = True, unmoved: bool = False) -> New:
        """The group has only this node. Raises HoldfastError.

        `unmoved`: `protect` has not moved the data, so its keys for that move must stay.
        """
        group = self._tree()["groups"][self.group] | {"nodes": [self.node], "redundant": False}
        for keys in group["resources"].values():
            if keys["kind"] in _SERVICES:
                keys.pop("managed", None)
                keys |= {} if managed else {"managed": False}
            if keys["kind"] == "folders" and not unmoved:
                keys.pop("moving_from", None)
                keys.pop("move_id", None)
                keys |= copy.deepcopy(_WHILE_MOVING)
        base = _without(self.text, ("groups", self.group), (ENTRY, self.group))
        section = tomlkit.dumps({"groups": {self.group: group}})
        return appended(base, f"{section}\n{self._entry(self.others)}")

    def removed(self, waiting: list[str] | None) -> New:
        """Without the group and its volume; with an entry unless None. Raises HoldfastError."""
        volumes = (("volumes", name) for name in self.volumes)
        base = _without(self.text, ("groups", self.group), (ENTRY, self.group), *volumes)
        return as_new(base) if waiting is None else appended(base, self._entry(waiting))

    def _entry(self, nodes: list[str]) -> str:
        tree = self._tree()
        source = tree.get("groups", {}).get(self.group) or tree[ENTRY][self.group]
        resources = {
            name: {key: value for key, value in keys.items() if key in _RELEASED}
            for name, keys in source["resources"].items()
            if keys["kind"] in (*_SERVICES, "folders")
        }
        return tomlkit.dumps({ENTRY: {self.group: {"nodes": nodes, "resources": resources}}})

    def _tree(self) -> dict[str, Any]:
        return understood(self.text, NAME).file.tree


def _without(file: bytes, *tables: tuple[str, str]) -> bytes:
    text = decoded_loosely(file, NAME)[0]
    for section, name in tables:
        try:
            document: Any = tomlkit.parse(text)
            if name in document.get(section, {}):
                del document[section][name]
                text = tomlkit.dumps(document)
        except TOMLKitError as error:
            cure = "write its keys in one place, with `holdfast config edit`"
            raise HoldfastError(str(error), place=f"{section}.{name}", cure=cure) from error
    return f"{text.rstrip()}\n".encode(errors=KEEP)
