"""What `holdfast web` asks of a web service: `ha.admin.web-<place>`."""

from holdfast.events.fields import Reason
from holdfast.wire.message import Message


class PageRequest(Message, frozen=True, kw_only=True, tag="page"):
    """Where does this place serve the page?"""


class PageReply(Message, frozen=True, kw_only=True, tag="page_reply"):
    """`url` is empty at a place that is not meant to serve the page."""

    url: str = ""
    problem: Reason = ""
    """Why the page is not served there now, with the cure."""
