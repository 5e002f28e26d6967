"""The Slack channel: blocks of plain text, to an incoming webhook."""

from holdfast.channels.notice import Notice
from holdfast.channels.plain import details, heading
from holdfast.channels.posting import ChatSection

MEANINGS = {"url": "that of an incoming webhook; a secret"}


class SlackChannel(ChatSection, frozen=True, kw_only=True, tag="slack"):
    """Posts to a Slack channel through an incoming webhook."""

    def message(self, notice: Notice) -> object:
        """Slack finds neither markup nor mentions in `plain_text`."""
        texts = [heading(notice), "\n".join(details(notice))]
        blocks: list[object] = [
            {"type": "section", "text": {"type": "plain_text", "text": text, "emoji": False}}
            for text in texts
            if text
        ]
        if notice.link:
            link = f"<{notice.link.replace('&', '&amp;')}|Trace>"
            element = {"type": "mrkdwn", "text": link, "verbatim": True}
            blocks.append({"type": "context", "elements": [element]})
        return {
            "text": heading(notice),  # for the notification on a phone
            "mrkdwn": False,
            "blocks": blocks,
            "unfurl_links": False,
            "unfurl_media": False,
        }
