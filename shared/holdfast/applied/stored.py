"""The applied configuration on a place's disk: its decider writes it, its services read it.

The file is in the place's state folder, which all services share. So a place adopts a configuration
as a whole or, if its disk is full, not at all; and each service finds it at its next start.
"""

from pathlib import Path

import msgspec

from holdfast.applied.signed import NotApplicable, authentic, named, verified
from holdfast.config import ClusterFile
from holdfast.keys import operators
from holdfast.local.files import replace_durably
from holdfast.wire.configurations import Configuration

FILE = "configuration.json"
MAX_FILE = 1024 * 1024


class Kept(msgspec.Struct, frozen=True, kw_only=True):
    """`own`: the digest of the place's own cluster file that this took the place of."""

    configuration: Configuration
    own: str = ""
    own_packed: bytes = b""
    """That file itself, which tells later edits from old content."""


_decoder = msgspec.json.Decoder(Kept)


class Home(msgspec.Struct, frozen=True, kw_only=True):
    """Where a place keeps it, and by whose keys it is judged: the state and secrets folders."""

    state: Path
    secrets: Path

    def version(self) -> tuple[int, ...]:
        """What changes with it; empty: there is none."""
        return _version(self.state / FILE)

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

    def operators(self) -> operators.Operators:
        """Whose signatures count here now. Raises NotApplicable."""
        try:
            return operators.read(self.secrets)
        except operators.OperatorsUnreadable as error:
            raise NotApplicable(error.problem, place=error.place, cure=error.cure) from error

    def keys_version(self) -> tuple[int, ...]:
        """What changes with the operators' keys."""
        return _version(self.secrets / operators.FILE) or _version(
            self.secrets / operators.REGISTER
        )

    def acceptable(self, configuration: Configuration) -> None:
        """Returns if it may be taken from the bucket. Raises NotApplicable.

        Until the list says what a retired key has signed, nothing counts that is newer than what
        this place keeps.
        """
        listed = self.operators()
        authentic(configuration, listed)
        signer = listed.find(configuration.key)
        if signer is None or not signer.retired or signer.configurations is not None:
            return
        kept = self.read()
        if kept is None or kept.configuration == configuration:
            return
        if configuration.number >= kept.configuration.number:
            raise NotApplicable(
                f"is signed with a retired key of {signer.name}",
                place=named(configuration),
                cure=f"finish its removal: `holdfast operator remove {signer.name}`",
            )

    def judged(self, configuration: Configuration) -> ClusterFile:
        """What it says, if it counts here. Raises NotApplicable, ConfigError."""
        return verified(configuration, self.operators()).cluster


def _version(path: Path) -> tuple[int, ...]:
    try:
        found = path.stat()
    except OSError:
        return ()
    return found.st_ino, found.st_size, found.st_mtime_ns
