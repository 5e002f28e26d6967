"""The page's HTTP interface. It serves the page alone, and may change with any version."""

import asyncio
import contextlib
import hashlib
import logging
import os
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
from starlette.applications import Starlette
from starlette.datastructures import Headers, MutableHeaders
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles
from starlette.types import Message, Receive, Scope, Send

from holdfast.bus.requests import Signer
from holdfast.client.sign_in import Person
from holdfast.client.web_sites import sites
from holdfast.config.web import Web
from holdfast.errors import HoldfastError
from holdfast.keys.proofs import STATED_BY_WEB, marked
from holdfast.service import Runtime
from holdfast.web.core import actions, incidents, origins
from holdfast.web.core.actions import Action
from holdfast.web.shell import manual
from holdfast.web.shell.actions import Result, carry_out, predict
from holdfast.web.shell.sessions import Credentials, Sessions
from holdfast.web.shell.watcher import Watcher

STATIC = Path(__file__).parent.parent / "static"
MOST_VIEWERS, MOST_ACTIONS, MOST_BODY_BYTES = 64, 8, 8192
BODY_WITHIN, TURN_WITHIN = 10.0, 60.0
_log = logging.getLogger("holdfast.web")


class Application:
    """`asgi` is what the server calls; the streams end when `ending` is set."""

    def __init__(self, rt: Runtime) -> None:
        self._rt, self._sessions, self._watcher = rt, Sessions(rt), Watcher(rt)
        self.ending = asyncio.Event()
        self._computing = asyncio.Lock()
        """Predictions and explanations take turns, since each may use a processor for seconds."""
        self._acting: set[asyncio.Task[Result]] = set()
        files = sorted(one for one in STATIC.rglob("*") if one.is_file())
        self._version = hashlib.sha256(b"".join(map(Path.read_bytes, files))).hexdigest()[:16]
        self._routes = Starlette(
            routes=[
                Route("/api/view", self._view),
                Route("/api/incidents/{id}", self._incident),
                Route("/api/session", self._sign_in, methods=["POST"]),
                Route("/api/command", self._command, methods=["POST"]),
                Route("/api/preview", self._preview, methods=["POST"]),
                Route("/api/action", self._act, methods=["POST"]),
                Route("/manual/{name:path}", manual.serve),
                Mount("/", StaticFiles(directory=STATIC, html=True)),
            ],
            exception_handlers={HTTPException: _refused, HoldfastError: _refused},
        )

    async def asgi(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Check where a request comes from, and give every answer its protective headers."""
        headers, all_sites = Headers(scope=scope), sites(self._rt.cluster, os.environ)
        added = origins.answer_headers(headers.get("origin"), all_sites)

        async def protected(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(added)
            await send(message)

        own = all_sites.get(self._rt.place)
        refusal: tuple[int, str] | None
        if own is None or own.tls != (scope["scheme"] == "https"):
            refusal = 503, "the configuration of the page has changed"
        else:
            refusal = origins.refusal(scope["method"], headers, own, all_sites)
        if refusal is not None:
            await _json({"error": refusal[1]}, refusal[0])(scope, receive, protected)
        elif scope["method"] == "OPTIONS":
            await Response(status_code=204)(scope, receive, protected)
        else:
            await self._routes(scope, receive, protected)

    def _looking(self, request: Request) -> Person | None:
        """Who it is; None if that need not be known. Raises HTTPException."""
        person = self._sessions.person(request.headers.get("authorization", ""))
        if person is None and self._sessions.required:
            raise HTTPException(401, "Sign in first.")
        return person

    async def _view(self, request: Request) -> Response:
        self._looking(request)
        if self._watcher.viewers >= MOST_VIEWERS:
            raise HTTPException(503, f"{MOST_VIEWERS} pages are open here already.")
        headers = {"x-accel-buffering": "no"}  # for nginx
        return StreamingResponse(self._frames(request), 200, headers, "text/event-stream")

    async def _frames(self, request: Request) -> AsyncIterator[bytes]:
        """Each event holds the parts of the view that differ from the last, and the ages."""
        sent: dict[str, bytes] = {}
        ending = self.ending
        with self._watcher.watching():
            while not ending.is_set():
                try:
                    parts = self._watcher.parts | {"site": self._site(self._looking(request))}
                except HTTPException:
                    return  # the sign-in is over; the page's next request is told so
                new = {
                    k: msgspec.Raw(v) for k, v in parts.items() if k == "ages" or v != sent.get(k)
                }
                sent = parts
                yield b"data: " + msgspec.json.encode(new) + b"\n\n"
                await self._watcher.next_view()

    def _site(self, person: Person | None) -> bytes:
        urls = {name: one.url for name, one in sites(self._rt.cluster, os.environ).items()}
        cluster, place = self._rt.cluster.cluster.name, self._rt.place
        return msgspec.json.encode(
            {
                "cluster": cluster,
                "place": place,
                "urls": urls,
                "person": person and {"name": person.name, "may": person.may},
                "passwords": self._sessions.required,
                "version": self._version,
            }
        )

    async def _incident(self, request: Request) -> Response:
        self._looking(request)
        async with self._turn():
            events, telemetry = list(self._watcher.events), self._rt.cluster.telemetry
            wanted = request.path_params["id"][:100]
            return _json(await asyncio.to_thread(incidents.explanation, events, wanted, telemetry))

    async def _sign_in(self, request: Request) -> Response:
        given = await _body(request, Credentials)
        return _json({"token": await self._sessions.begin(given, self._address(request))})

    def _address(self, request: Request) -> str:
        peer, web = request.client.host if request.client else "", self._rt.cluster.web or Web()
        forwarded = request.headers.getlist("x-forwarded-for")
        return origins.browser_address(peer, forwarded, web.proxies)

    async def _command(self, request: Request) -> Response:
        self._looking(request)
        action, missing = await _body(request, Action), ""
        try:
            actions.check(action)
        except HoldfastError as error:
            missing = _sentence(error)
        return _json({"command": actions.command(action), "problem": missing})

    async def _preview(self, request: Request) -> Response:
        self._looking(request)
        action = await _body(request, Action)
        actions.check(action, complete=False)
        async with self._turn():
            return _json(await predict(self._rt.bus, self._rt.cluster, action))

    async def _act(self, request: Request) -> Response:
        person = self._looking(request)
        if person is None:
            raise HTTPException(401, "Sign in to act: `holdfast web --sign-in` prints a link.")
        if person.may != "act":
            raise HTTPException(403, f"{person.name} may look, but not act.")
        action = await _body(request, Action)
        actions.check(action)
        if len(self._acting) >= MOST_ACTIONS:
            raise HTTPException(503, f"{MOST_ACTIONS} actions are under way here. Wait for one.")
        address = self._address(request)
        _log.info("%s at %s runs: %s", person.name, address, actions.command(action))
        # A task of its own: a drain goes on when the browser leaves, or the listener changes.
        task = asyncio.create_task(self._carry_out(action, person))
        self._acting.add(task)
        task.add_done_callback(self._acting.discard)
        return _json(await asyncio.shield(task))

    async def _carry_out(self, action: Action, person: Person) -> Result:
        rt = self._rt
        signer = Signer(rt.cluster.cluster.name, rt.secrets / "web.nk", person.grant)
        bus = rt.bus.signing_with(signer)
        return await carry_out(bus, rt.cluster, action, marked(person.name, STATED_BY_WEB))

    @contextlib.asynccontextmanager
    async def _turn(self) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(TURN_WITHIN):
                await self._computing.acquire()
        except TimeoutError:
            raise HTTPException(503, "This place is busy with other requests. Try again.") from None
        try:
            yield
        finally:
            self._computing.release()


async def _body[T](request: Request, kind: type[T]) -> T:
    """Raises HTTPException."""
    raw = b""
    try:
        async with asyncio.timeout(BODY_WITHIN):
            async for chunk in request.stream():
                raw += chunk
                if len(raw) > MOST_BODY_BYTES:
                    raise HTTPException(413, f"A request may have {MOST_BODY_BYTES} bytes.")
        return msgspec.json.decode(raw, type=kind)
    except TimeoutError, ClientDisconnect:
        raise HTTPException(408, "The request did not arrive in full.") from None
    except (ValueError, RecursionError) as error:
        raise HTTPException(400, f"The request cannot be used: {error}") from None


async def _refused(_: Request, error: Exception) -> Response:
    if isinstance(error, HTTPException):
        return _json({"error": error.detail}, error.status_code)
    assert isinstance(error, HoldfastError)
    return _json({"error": _sentence(error)}, 422)


def _sentence(error: HoldfastError) -> str:
    return f"{error.place}: {error.problem}; {error.cure}"


def _json(value: object, status: int = 200) -> Response:
    return Response(msgspec.json.encode(value), status, media_type="application/json")
