"""Certificates for data paths that run without a cluster."""

from collections.abc import Mapping
from pathlib import Path

import msgspec

from holdfast.config.model import Node, Witness
from holdfast.console.provision.certificates import issue_missing
from holdfast.keys import pins


def issue_listed(places: Mapping[str, Node | Witness], people: list[str], folder: Path) -> None:
    """Issue certificates for the holders that have a folder, and give each place their list."""
    issue_missing(places, people, folder, {})

    def pins_of(kind: str) -> dict[str, list[str]]:
        found = folder.glob(f"*/{kind}.pem")
        return {path.parent.name: [pins.pin_of(path.read_bytes())] for path in found}

    listed = pins.Pins(server=pins_of("server"), client=pins_of("client"))
    for place in listed.server:
        (folder / place / pins.FILE).write_bytes(msgspec.json.encode(listed))
