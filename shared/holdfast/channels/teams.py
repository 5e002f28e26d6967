"""The Teams channel: an Adaptive Card, to the webhook of a workflow."""

import re

from holdfast.channels.notice import Notice
from holdfast.channels.plain import heading, label
from holdfast.channels.posting import ChatSection

MEANINGS = {"url": "that of a workflow that posts when it receives a webhook request; a secret"}
_COLORS = {"critical": "attention", "warning": "warning", "info": "default", "resolved": "good"}


class TeamsChannel(ChatSection, frozen=True, kw_only=True, tag="teams"):
    """Posts an Adaptive Card to Microsoft Teams through a workflow."""

    def message(self, notice: Notice) -> object:
        """Version 1.2 is the first with text runs, and phones show it."""
        body = [_text(heading(notice), weight="bolder", color=_COLORS[label(notice)])]
        body += map(_text, notice.lines)
        if notice.command:
            body.append(_text(f"Next: {notice.command}", fontType="monospace"))
        link = {"type": "Action.OpenUrl", "title": "Trace", "url": notice.link}
        card = {
            "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
            "type": "AdaptiveCard",
            "version": "1.2",
            "body": body,
            "actions": [link] if notice.link else [],
            "msteams": {"width": "Full"},
        }
        attachment = {
            "contentType": "application/vnd.microsoft.card.adaptive",
            "contentUrl": None,
            "content": card,
        }
        return {"type": "message", "attachments": [attachment]}


def _text(text: str, **style: str) -> object:
    """Unlike a TextBlock, a TextRun has no Markdown; but `{{DATE(...)}}` would be replaced."""
    run = {"type": "TextRun", "text": re.sub(r"{(?={)", "{ ", text), **style}
    return {"type": "RichTextBlock", "inlines": [run]}
