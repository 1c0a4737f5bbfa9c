"""Routes and canaries in a browser, with a cluster in memory."""

from dataclasses import replace

import pytest
from playwright.async_api import Page, expect

from core.model import ContainerSpec, Service, ServiceSpec, TaskSpec
from core.model.routes import Route
from core.settings.routes import route_labels
from manager.routing.settings import change_router
from tests.dashboard.dashboards import Dashboard
from tests.dashboard.pages import MARKUP, browser, check_accessibility, dashboard, open_without_reload, page

__all__ = ["browser", "dashboard", "page"]
pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]
LABELS = route_labels([Route("shop.test", "/api", 80), Route("*.apps.test", port=80)]) | {"pyswarm.canary.steps": "10"}


def web(dashboard: Dashboard) -> Service:
    return dashboard.cluster.store.service_by_name("web")


async def update(dashboard: Dashboard, image: str) -> None:
    spec = replace(web(dashboard).spec, task=TaskSpec(ContainerSpec(image=image)))
    await dashboard.cluster.control.update_service(web(dashboard).id, web(dashboard).meta.version, spec)


async def test_route_is_a_link_and_a_canary_has_buttons(page: Page, dashboard: Dashboard):
    spec = ServiceSpec("web", labels=LABELS, task=TaskSpec(ContainerSpec(image="old")), replicas=1)
    await dashboard.cluster.control.create_service(spec, b"web")
    await dashboard.cluster.write(lambda tx: change_router(tx, image_error=MARKUP))
    await expect(page.get_by_role("link", name="shop.test/api")).to_have_attribute("href", "https://shop.test/api")
    await expect(page.locator(".problems")).to_contain_text(f"no router runs: {MARKUP}")
    await open_without_reload(page, "/routes")
    await expect(page.locator("tbody tr", has_text="*.apps.test")).to_contain_text(MARKUP)
    await expect(page.get_by_role("link", name="*.apps.test")).to_have_count(0)
    await check_accessibility(page)

    await open_without_reload(page, "/service/web")
    for button, image in (("Roll back", "old"), ("Promote", "new")):
        await update(dashboard, "new")
        await expect(page.locator(".heading")).to_contain_text("canary 1/1")
        await expect(page.get_by_role("link", name="web.1")).to_have_count(2)
        await page.get_by_role("button", name=button).click()
        await page.locator("dialog button[type=submit]").click()
        await expect(page.get_by_role("button", name="Promote")).to_have_count(0)
        assert (web(dashboard).trial, web(dashboard).spec.task.container.image.partition(":")[0]) == (None, image)
