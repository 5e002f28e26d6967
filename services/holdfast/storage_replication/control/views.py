"""The messages of the control socket about views."""

from typing import Literal

import msgspec

from holdfast.storage_replication.control.messages import Order
from holdfast.storage_replication.control.reports import Done

Step = Literal["prepare", "cut", "release", "serve", "state", "close"]


class ViewOrder(Order, frozen=True, kw_only=True, tag="view"):
    """One step in the life of a view. A view whose step has failed is closed by the service.

    - `prepare` makes its files, so that the cut waits for no disk.
    - `cut` fixes its content, and holds back later writes for at most `hold` seconds.
    - `release` ends the hold, and fails if that had expired.
    - `serve` opens its socket, and fails if the role or the primary has changed since the cut.
    - `state` and `close` also succeed if there is no such view.
    """

    view: str
    step: Step
    writable: bool = False
    linger: float = 30.0
    """These two of `prepare`, as in `OpenViews`."""
    keep_free: float = 0.0
    """Of `prepare`: the percentage of free space below which the monitor reports a disk."""
    hold: float = 0.0


class ViewState(msgspec.Struct, frozen=True, kw_only=True):
    """As in `holdfast.wire.views.View`."""

    socket: str
    size: int
    epoch: int
    cut_at: str
    broken: str
    read: int
    written: int


class ViewDone(Done, frozen=True, kw_only=True, tag="view_done"):
    """A `ViewOrder` was carried out."""

    view: ViewState | None = None
    """None: it is not served."""
    held: float = 0.0
    """Seconds for which its cut held back writes."""
