"""The applied configuration on a place's disk: its decider writes it, its services read it.

The file is in the place's state folder, which all services share. So a place adopts a configuration
as a whole or, if its disk is full, not at all; and each service finds it at its next start.
"""

from pathlib import Path

import msgspec

from holdfast.applied.signed import NotApplicable, authentic, verified
from holdfast.config import ClusterFile
from holdfast.confirmation import REGISTER, operators
from holdfast.local.files import replace_durably
from holdfast.wire.configurations import Configuration

FILE = "configuration.json"
MAX_FILE = 1024 * 1024


class Kept(msgspec.Struct, frozen=True, kw_only=True):
    """`own`: the digest of the place's own cluster file that this took the place of."""

    configuration: Configuration
    own: str = ""
    own_packed: bytes = b""
    """That file itself, which tells later edits from old content. Earlier versions kept none."""


_decoder = msgspec.json.Decoder(Kept)


class Home(msgspec.Struct, frozen=True, kw_only=True):
    """Where a place keeps it, and by whose keys it is judged: the state and secrets folders."""

    state: Path
    secrets: Path

    def version(self) -> tuple[int, ...]:
        """What changes with it; empty: there is none."""
        try:
            found = (self.state / FILE).stat()
        except OSError:
            return ()
        return found.st_ino, found.st_size, found.st_mtime_ns

    def read(self) -> Kept | None:
        """What is kept, whoever signed it; None: nothing ever was. Raises NotApplicable."""
        path = self.state / FILE
        try:
            with path.open("rb") as file:
                return _decoder.decode(file.read(MAX_FILE))
        except FileNotFoundError:
            return None
        except (OSError, msgspec.DecodeError) as error:
            raise NotApplicable(
                f"cannot be read: {error}",
                place=str(path),
                cure="delete it: this place's failover_decider writes it again",
            ) from error

    def store(self, kept: Kept) -> None:
        """It survives a power loss when this returns. Raises OSError.

        It may name passwords, so nobody else reads it.
        """
        replace_durably(self.state / FILE, msgspec.json.encode(kept), mode=0o600)

    def authentic(self, configuration: Configuration) -> bytes:
        """Its text, if an operator of this cluster signed it. Raises NotApplicable."""
        return authentic(configuration, operators(self.secrets / REGISTER))

    def judged(self, configuration: Configuration) -> ClusterFile:
        """What it says, if it counts here. Raises NotApplicable, ConfigError."""
        return verified(configuration, operators(self.secrets / REGISTER)).cluster
