"""The console that commands print on."""

from typing import Any

from rich import console


class Console(console.Console):
    """Without emoji codes, which also match parts of `ocf:heartbeat:IPaddr2` and `fd00:a:b::1`."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**{**options, "emoji": False})
