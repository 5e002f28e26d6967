"""Serves the installed manual below `/manual/`, to anybody who reaches the page."""

from html import escape

from markdown_it import MarkdownIt
from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response

from holdfast.client import manual

_PARSER = MarkdownIt("commonmark", {"html": False}).enable(["table", "strikethrough"])
_PICTURES = {".png": "image/png", ".svg": "image/svg+xml"}
_FRAME = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>{title}</title>
<link rel="stylesheet" href="/page.css"><link rel="stylesheet" href="/manual.css">
<main class="manual"><p><a href="/">Cluster</a> · <a href="/manual/">Manual</a></p>
{body}</main></html>"""


def serve(request: Request) -> Response:
    """Answer with a page as HTML, a picture or an example. Starlette runs this in a thread."""
    name = request.path_params["name"]
    if not name:
        return RedirectResponse("/manual/README.md")
    path = manual.files().get(name)
    if path is None:
        return PlainTextResponse("The manual has no such page. It may be in the source code.", 404)
    if path.suffix != ".md":
        return Response(path.read_bytes(), media_type=_PICTURES.get(path.suffix, "text/plain"))
    text = path.read_text("utf-8")
    tokens = _PARSER.parse(text)
    for index, token in enumerate(tokens):
        if token.type == "heading_open":
            token.attrSet("id", manual.anchor(tokens[index + 1].content))
    body = _PARSER.renderer.render(tokens, _PARSER.options, {})
    title = escape(text.partition("\n")[0].lstrip("# "))
    return HTMLResponse(_FRAME.format(title=title, body=body))
