"""The plots of the last day in a browser."""

import time

import pytest
from playwright.async_api import Page, expect

from core.clock import SECOND
from proto.usage_pb2 import UsageHistory, UsagePoint
from tests.dashboard.dashboards import Dashboard
from tests.dashboard.layout import check_layout
from tests.dashboard.pages import MARKUP, browser, check_accessibility, dashboard, open_without_reload, page
from tests.support.commands.pyswarm_cli import PyswarmCli

__all__ = ["browser", "dashboard", "page"]
pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]


async def day_with_a_slow_release(*_: object) -> UsageHistory:
    now = int(time.time()) // 60
    released = now - 300
    history = UsageHistory()
    for minute in range(now - 1400, now):
        latency = 0.02 if minute < released else 0.4
        point = UsagePoint(cpus=minute % 7 / 10, memory=1 << 26, requests=3, errors=0, latency=latency)
        history.points[minute].CopyFrom(point)
    history.points[released].marks.add(at=released * 60 * SECOND, text=f"release 4 ({MARKUP})")
    history.points[now - 30].marks.add(at=(now - 30) * 60 * SECOND, text="exit 1", is_alert=True)
    return history


async def test_page_shows_which_release_made_a_service_slow(page: Page, dashboard: Dashboard, monkeypatch):
    monkeypatch.setattr("pyswarm.daemon.api.handlers.stats.read_copies", day_with_a_slow_release)
    await PyswarmCli(dashboard.path)("service", "create", "--detach", "--no-resolve-image", "--name=web", "app")
    await open_without_reload(page, "/service/web/day")
    plot = page.locator("figure", has_text="Response time")
    await expect(plot).to_contain_text("max. 400 ms")
    await expect(plot.locator(".mark")).to_have_count(2)
    await expect(page.locator("tbody tr", has_text="20 ms before, 400 ms after")).to_contain_text(MARKUP)
    await expect(page.locator(".bad", has_text="400 ms after")).to_be_visible()
    await check_accessibility(page)
    await check_layout(page)
    await page.get_by_role("link", name="1 h").click()
    await expect(plot.locator(".mark")).to_have_count(1)
