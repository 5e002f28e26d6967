"""The web service: serves the page while this place is meant to, and says why if it cannot.

Nothing that keeps the page from being served ends the service, so no supervisor restarts it in a
loop and no upgrade fails for it.
"""

import asyncio
import contextlib
import logging
import os
import sys

from holdfast.bus import subjects
from holdfast.client.web_sites import Site, sites
from holdfast.errors import HoldfastError
from holdfast.service import Runtime
from holdfast.wire.web import PageReply, PageRequest
lazy from holdfast.web.shell.server import Listener

LOOK_EVERY = 2.0
"""Seconds between two looks at the configuration, the certificate and a port that was taken."""
_log = logging.getLogger("holdfast.web")


async def main(rt: Runtime) -> None:
    """Serve until asked to stop."""
    page = _Page(rt)
    rt.spawn(page.answer_operators(), "operators")
    try:
        while not rt.stopping.is_set():
            await page.follow_configuration()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(LOOK_EVERY):
                    await rt.stopping.wait()
    finally:
        await page.close()


class _Page:
    """The listener of this place, if there is one, and what `holdfast web` is told."""

    def __init__(self, rt: Runtime) -> None:
        self._rt = rt
        self._listener: Listener | None = None
        self._state: PageReply | None = None

    async def answer_operators(self) -> None:
        async def answer(_: PageRequest) -> PageReply | None:
            return self._state

        await self._rt.bus.ready.wait()
        await self._rt.bus.serve(subjects.admin(f"web-{self._rt.place}"), PageRequest, answer)

    async def follow_configuration(self) -> None:
        site, problem = None, ""
        try:
            site = sites(self._rt.cluster, os.environ).get(self._rt.place)
            if site is None:
                await self.close()
            else:
                await self._listen(site)
        except HoldfastError as error:
            problem = f"{error.place}: {error.problem}; cure: {error.cure}"
        state = PageReply(url=site.url if site else "", problem=problem)
        if state == self._state:
            return
        self._state = state
        if problem:
            _log.error("the page is not served: %s", problem)
        else:
            _log.info("the page is served %s", f"at {state.url}" if site else "by other places")

    async def close(self) -> None:
        if self._listener is not None:
            await self._listener.close()

    async def _listen(self, site: Site) -> None:
        if self._listener is None:
            try:
                from holdfast.web.shell.server import Listener
            except ModuleNotFoundError as error:
                raise HoldfastError(
                    f"{error.name} is not installed",
                    place=sys.prefix,
                    cure="install the extra `holdfast[web]` there",
                ) from error
            self._listener = Listener(self._rt)
        await self._listener.serve(site)
