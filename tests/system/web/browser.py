"""Debian's Chromium, driven from a test that has an event loop of its own to keep running."""

import asyncio
import contextlib
import os
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from selenium import webdriver
from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from tests.support.cluster import eventually

FLAGS = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*",
)
SCREENSHOTS = "HOLDFAST_SCREENSHOTS"
"""Names a folder that gets a picture of each state worth looking at."""
needs_chromium = pytest.mark.skipif(
    not (shutil.which("chromium") and shutil.which("chromedriver")),
    reason="install Debian's chromium and chromium-driver",
)


class Browser:
    """One window. Elements are named by CSS selectors."""

    def __init__(self, driver: webdriver.Chrome) -> None:
        self.driver = driver

    async def open(self, url: str) -> None:
        await asyncio.to_thread(self.driver.get, url)

    async def run(self, script: str, *arguments: Any) -> Any:
        return await asyncio.to_thread(self.driver.execute_script, script, *arguments)

    async def texts(self, selector: str) -> list[str]:
        script = "return [...document.querySelectorAll(arguments[0])].map((one) => one.textContent)"
        return [" ".join(text.split()) for text in await self.run(script, selector)]

    async def shows(self, selector: str, text: str = "") -> None:
        """Wait for such an element with this text in it."""

        async def there() -> bool:
            return any(text in one for one in await self.texts(selector))

        try:
            await eventually(there, f"{selector} shows {text!r}")
        except AssertionError as error:
            error.add_note(f"the page: {await self.texts('body')}\n{await self.errors()}")
            raise

    async def click(self, selector: str) -> None:
        await self._use(f"{selector}:enabled", lambda element: element.click())

    async def type(self, selector: str, text: str) -> None:
        await self._use(selector, lambda one: one.send_keys(Keys.CONTROL, "a", Keys.NULL, text))

    async def press(self, *keys: str) -> None:
        await asyncio.to_thread(webdriver.ActionChains(self.driver).send_keys(*keys).perform)

    async def errors(self) -> list[str]:
        """Of scripts and of the content security policy; not of requests that failed."""
        log = await asyncio.to_thread(self.driver.get_log, "browser")
        return [one["message"] for one in log if one["source"] != "network"]

    async def looks(self, width: int = 1280, height: int = 800, scheme: str = "light") -> None:
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        await self._tell("Emulation.setDeviceMetricsOverride", size)
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        await self._tell("Emulation.setEmulatedMedia", {"features": features})

    async def picture(
        self, name: str, *, width: int = 1280, height: int = 800, scheme: str = "light"
    ) -> None:
        """The page must fit this width."""
        await self.looks(width, height, scheme)
        assert await self.run("return document.documentElement.scrollWidth <= innerWidth"), name
        if folder := os.environ.get(SCREENSHOTS):
            await asyncio.to_thread(self.driver.save_screenshot, f"{folder}/{name}.png")
        await self.looks()

    async def _tell(self, command: str, arguments: dict[str, Any]) -> None:
        await asyncio.to_thread(self.driver.execute_cdp_cmd, command, arguments)

    async def _use(self, selector: str, how: Any) -> None:
        def attempt() -> bool:
            with contextlib.suppress(StaleElementReferenceException):
                for element in self.driver.find_elements(By.CSS_SELECTOR, selector):
                    self.driver.execute_script(
                        "arguments[0].scrollIntoView({block: 'center'})", element
                    )
                    how(element)
                    return True
            return False

        await eventually(lambda: asyncio.to_thread(attempt), f"{selector} can be used")


@contextlib.asynccontextmanager
async def chromium(profile: Path, *flags: str) -> AsyncIterator[Browser]:
    """No script of the page may have failed by the end."""
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium") or ""
    options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
    for flag in (*FLAGS, *flags, f"--user-data-dir={profile}"):
        options.add_argument(flag)
    if os.geteuid() == 0:
        options.add_argument("--no-sandbox")  # Chromium does not start as root otherwise
    service = webdriver.ChromeService(shutil.which("chromedriver"))
    driver = await asyncio.to_thread(webdriver.Chrome, options, service)
    try:
        browser = Browser(driver)
        await browser.looks()
        yield browser
        assert await browser.errors() == []
    finally:
        await asyncio.to_thread(driver.quit)
