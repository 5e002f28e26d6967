"""The Mattermost channel: Markdown, to an incoming webhook."""

from holdfast.channels.notice import Notice
from holdfast.channels.plain import details, label
from holdfast.channels.posting import ChatSection

MEANINGS = {"url": "that of an incoming webhook; a secret"}


class MattermostChannel(ChatSection, frozen=True, kw_only=True, tag="mattermost"):
    """Posts to a Mattermost channel through an incoming webhook."""

    def message(self, notice: Notice) -> object:
        """Texts are set as code: only there Mattermost looks for neither markup nor mentions."""
        title = _code(f"[{notice.cluster}] {notice.title}")
        parts = [f"**{label(notice).capitalize()}** `{title}`"]
        if lines := details(notice):
            parts += ["```", *map(_code, lines), "```"]
        if notice.link:
            parts.append(f"[Trace]({notice.link})")
        return {"text": "\n".join(parts)}


def _code(text: str) -> str:
    return text.replace("`", "'")
