"""Opens the dashboard's pages in a browser, operates them, and checks their accessibility."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest_asyncio
from axe_playwright_python.async_playwright import Axe
from axe_playwright_python.base import AXE_SCRIPT
from playwright.async_api import Browser, Page, expect

from tests.dashboard.dashboards import Dashboard, run_dashboard
from tests.dashboard.layout import check_layout
from tests.support.servers.browser import start_browser, visit

MARKUP = "<img src=x onerror=alert(1)>"
EVERY_CHECK = {"resultTypes": ["violations"]}
CHECKS_OF_COLORS = {**EVERY_CHECK, "runOnly": ["color-contrast", "link-in-text-block"]}
"""Options of axe. Only the checks of colors depend on the theme."""


async def open_without_reload(page: Page, address: str) -> None:
    """Open a page as a click on a link does, because a reload is slow. The new page must have another title."""
    before = await page.title()
    await page.evaluate("to => { history.pushState(null, '', to); dispatchEvent(new Event('popstate')); }", address)
    await expect(page).not_to_have_title(before)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser() -> AsyncIterator[Browser]:
    async with start_browser() as browser:
        yield browser


@pytest_asyncio.fixture(loop_scope="module")
async def dashboard(tmp_path: Path) -> AsyncIterator[Dashboard]:
    async with run_dashboard(tmp_path) as dashboard:
        yield dashboard


@pytest_asyncio.fixture(loop_scope="module")
async def page(browser: Browser, dashboard: Dashboard) -> AsyncIterator[Page]:
    """The page Home. The test fails if the browser has reported a problem."""
    async with visit(browser, base_url=dashboard.base) as tab:
        await tab.page.goto(dashboard.address())
        await tab.shows("No service runs yet")
        await tab.page.evaluate(AXE_SCRIPT)
        yield tab.page
        assert tab.problems == []


async def check_accessibility(page: Page) -> None:
    for theme, options in (("light", EVERY_CHECK), ("dark", CHECKS_OF_COLORS)):
        await page.emulate_media(color_scheme=theme)
        found = await Axe(axe_script="").run(page, options=options)
        assert found.violations_count == 0, f"{theme}: {found.generate_report()}"
    await check_layout(page)


async def press(page: Page, button: str, value: str = "") -> None:
    await page.get_by_role("button", name=button).click()
    if value:
        await page.locator("dialog input").fill(value)
    await page.locator("dialog button[type=submit]").click()
    await page.get_by_role("dialog").wait_for(state="hidden")
