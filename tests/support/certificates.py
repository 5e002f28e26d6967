"""Certificates for data paths that run without a cluster."""

from collections.abc import Mapping
from pathlib import Path

import msgspec

from holdfast.config.model import Node, Witness
from holdfast.console.provision.certificates import issue_missing
from holdfast.keys import pins


def issue_listed(places: Mapping[str, Node | Witness], people: list[str], folder: Path) -> None:
    """Issue the certificates, and give each place the list that names them all."""
    issue_missing(places, people, folder, {})

    def pins_of(kind: str) -> dict[str, list[str]]:
        found = folder.glob(f"*/{kind}.pem")
        return {path.parent.name: [pins.pin_of(path.read_bytes())] for path in found}

    listed = pins.Pins(server=pins_of("server"), client=pins_of("client"))
    for place in places:
        (folder / place / pins.FILE).write_bytes(msgspec.json.encode(listed))
