"""A browser for tests of web pages."""

import os
import shutil
import subprocess
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from playwright.async_api import Browser, BrowserContext, ConsoleMessage, Page, async_playwright

TIMEOUT = 60_000
"""The timeout of each wait, in milliseconds, long enough for slow machines."""
_PROGRAMS = ("chromium", "chromium-browser", "google-chrome")
_LAUNCHER = Path(__file__).parents[1] / "processes/steady_browser.py"
_FLAGS = ["--no-sandbox", "--in-process-gpu", "--disable-gpu", "--disable-software-rasterizer"]
"""As root, Chromium needs to run without its sandbox. The other flags save CPU time."""


@asynccontextmanager
async def start_browser(*flags: str, environment: dict[str, str] | None = None) -> AsyncIterator[Browser]:
    """Start the system's Chromium. Skip the test if Chromium is not installed."""
    program = next(filter(None, map(shutil.which, _PROGRAMS)), None)
    if program is None:
        pytest.skip("Chromium is not installed; on Debian, scripts/setup --dev installs it")
    variables = {**(environment or os.environ), "PYSWARM_TEST_BROWSER": program}
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=_LAUNCHER, args=[*_FLAGS, *flags], env=variables)
        try:
            yield browser
        finally:
            await browser.close()


class Visit:
    """An open page. `problems` collects what the browser reports about it, such as errors of scripts."""

    def __init__(self, context: BrowserContext, page: Page) -> None:
        self.context = context
        self.page = page
        self.problems: list[str] = []
        self.requests: list[tuple[str, Mapping[str, str]]] = []
        """The address and headers of each request."""
        page.on("console", self._note)
        page.on("pageerror", lambda error: self.problems.append(str(error)))
        page.on("request", lambda request: self.requests.append((request.url, request.headers)))

    def _note(self, message: ConsoleMessage) -> None:
        """Keep errors, except those for refused requests, which tests cause on purpose."""
        if message.type == "error" and "status of 400" not in message.text:
            self.problems.append(message.text)

    async def shows(self, text: str) -> None:
        """Wait until the page shows `text`."""
        await self.page.get_by_text(text).first.wait_for()

    async def text(self) -> str:
        return await self.page.inner_text("main")


@asynccontextmanager
async def visit(browser: Browser, **options: object) -> AsyncIterator[Visit]:
    """Open an empty page in a new profile. `options` are those of `Browser.new_context`."""
    context = await browser.new_context(**options)  # type: ignore[arg-type]
    context.set_default_timeout(TIMEOUT)
    try:
        yield Visit(context, await context.new_page())
    finally:
        await context.close()


def trust(home: Path, *roots: Path) -> None:
    """Add roots to the store of the user's Chromium, as docs/reference/routes.md describes it."""
    store = home / ".pki/nssdb"
    store.mkdir(parents=True, exist_ok=True)
    for root in roots:
        subprocess.run(["certutil", "-d", f"sql:{store}", "-A", "-t", "C,,", "-n", root.stem, "-i", root], check=True)
