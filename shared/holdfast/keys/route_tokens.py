"""The file `route.token`: the token that a place's nats-server demands, and those that it presents.

A nats-server accepts one token only, but can call each peer with another. So while the token is
being replaced, lines `PEER TOKEN` follow the first, for the peers that demand a different one.
"""

from pathlib import Path

import msgspec

from holdfast.errors import HoldfastError
from holdfast.parsing.text import TextError, key_in

FILE = "route.token"


class RouteTokens(msgspec.Struct, frozen=True):
    """The tokens of one place."""

    own: str
    peers: dict[str, str] = {}

    def of(self, peer: str) -> str:
        """The token with which that place's nats-server is called."""
        return self.peers.get(peer, self.own)

    def text(self) -> str:
        """The content of the file."""
        return "\n".join([self.own, *(f"{peer} {token}" for peer, token in self.peers.items())])


def read(secrets: Path) -> RouteTokens:
    """The tokens in a secrets folder. Raises HoldfastError."""
    path = secrets / FILE
    cure = "run `holdfast init` and copy the place's whole folder here"
    try:
        own, *others = key_in(path).decode().splitlines()
        return RouteTokens(own.strip(), dict(line.split() for line in others if line.strip()))
    except OSError as error:
        problem = f"cannot be read: {error.strerror}"
        raise HoldfastError(problem, place=str(path), cure=cure) from error
    except ValueError, TextError:
        # The cause could quote a token.
        raise HoldfastError("holds no route token", place=str(path), cure=cure) from None
