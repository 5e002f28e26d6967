"""The errors of the bus, grouped by what the caller may conclude from each."""

from holdfast.errors import HoldfastError


class BusError(HoldfastError):
    """Root of all bus errors."""


class BusUnavailable(BusError):
    """Not connected, or nobody serves the subject: the message surely had no effect."""


class BusTimeout(BusError):
    """No answer in time, or the connection broke while waiting: it may have had its effect."""


class BadReply(BusError):
    """The answer is not what was asked for. It was counted by `holdfast.bus.decoding`."""


class MessageTooLarge(BusError):
    """A message of ours does not fit the bus, even compressed and abridged; it was not sent."""


class RequestFailed(BusError):
    """The receiver could not handle the request, or not send its reply. It may have had effects."""


class Conflict(BusError):
    """A compare-and-set met another revision than the one named; nothing was written."""


class StoreRefused(BusError):
    """JetStream answered with an error; nothing was written. `code` is its err_code."""

    def __init__(
        self, problem: str, *, place: str, cure: str, code: int, description: str = ""
    ) -> None:
        super().__init__(problem, place=place, cure=cure)
        self.code, self.description = code, description
