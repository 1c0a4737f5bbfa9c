"""A stack's releases in a browser, with a cluster in memory."""

import json
from dataclasses import replace

import pytest
from playwright.async_api import Page, expect

from core.docker.images import reference_of
from core.model import Release
from tests.dashboard.dashboards import Dashboard
from tests.dashboard.pages import MARKUP, browser, check_accessibility, dashboard, open_without_reload, page, press
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.stored_images import image_spec, push_to

__all__ = ["browser", "dashboard", "page"]
pytestmark = [pytest.mark.release, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]


async def test_stack_page_lists_releases_cancels_one_and_rolls_back(page: Page, dashboard: Dashboard):
    async def deploy(version: int, migrates: bool = False) -> None:
        services = {"web": {"image": f"app:{version}"}}
        if migrates:  # the migration never ends
            services["web"]["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
            services["migrate"] = {"image": "app"}
        file = json.dumps({"services": services})
        flags = ("--detach", "--resolve-image=never", "-m", MARKUP, "-c", "-")
        await PyswarmCli(dashboard.path)("stack", "deploy", *flags, "shop", stdin=file)

    def image() -> str:
        return dashboard.cluster.store.service_by_name("shop_web").spec.task.container.image

    await deploy(1)
    await deploy(2)
    await deploy(3, migrates=True)
    await open_without_reload(page, "/stack/shop/releases")
    await expect(page.locator("tbody tr", has_text="3 running")).to_contain_text(MARKUP)
    await check_accessibility(page)
    await press(page, "Cancel release")
    await expect(page.locator("tbody tr", has_text="3 reverted")).to_contain_text("was cancelled by")
    assert image() == "app:2"
    await press(page, "Roll back")
    await expect(page.locator("tbody tr", has_text="4 succeeded")).to_contain_text("Rollback to release 1")
    assert image() == "app:1"


async def test_pages_show_the_plan_and_the_reason_for_its_stop(page: Page, dashboard: Dashboard):
    flags = ("--detach", "--resolve-image=never", "--release-policy=safe", "-c-")
    for version in (1, 2):
        file = json.dumps({"services": {"worker": {"image": f"mailer:{version}"}}})
        await PyswarmCli(dashboard.path)("stack", "deploy", *flags, "mail", stdin=file)
    await open_without_reload(page, "/stack/mail/releases/2")
    await expect(page.locator("tbody tr", has_text="stop-first")).to_contain_text("it names no port")
    await check_accessibility(page)
    (old,) = (task for task in dashboard.cluster.tasks.values() if task.spec.container.image == "mailer:1")
    await open_without_reload(page, f"/task/{old.id}")
    await expect(page.get_by_text("Stop reason").locator("..")).to_contain_text("replaced in an update")


async def test_built_image_leads_to_its_release_and_buttons_make_releases(page: Page, dashboard: Dashboard):
    cluster, pyswarm, main = dashboard.cluster, PyswarmCli(dashboard.path), page.locator("main")
    (node_id,) = cluster.nodes

    async def deploy(version: int) -> str:
        image = image_spec("shop/web", version)
        await cluster.write(lambda tx: push_to(tx, image, node_id, cluster.clock.now()))
        await pyswarm("env", "set", "--stack=shop", f"WORD=hunter{version}")
        web = {"image": reference_of(image), "environment": {"KEY": "${WORD}"}, "expose": [80]}
        file = dashboard.path.with_name("compose.yml")
        file.write_text(json.dumps({"services": {"web": web}}))
        await pyswarm("stack", "deploy", "-d", "--resolve-image=never", "--release-policy=safe", f"-c={file}", "shop")
        release = cluster.store.named(Release, f"shop/{version}")
        options = replace(release.options, commit=str(version) * 40, is_dirty=False)
        await cluster.write(lambda tx: tx.change(release, options=options))
        return reference_of(image)

    await pyswarm("update", "--release-history=5")
    first = await deploy(1)
    await deploy(2)
    await page.get_by_role("link", name="release 2, commit 2222222").click()
    for text in ("Image: shop/web@", "Env KEY changed", "Filescompose.yml", "Variablesthe stored ones"):
        await expect(main).to_contain_text(text)
    assert not [word for word in ("hunter", "pyswarm.invalid") if word in await page.content()]

    await page.get_by_role("link", name="shop", exact=True).click()
    await page.get_by_role("link", name="1 succeeded").click()
    await press(page, "Return to this release")
    assert cluster.store.service_by_name("shop_web").spec.task.container.image == first
    await open_without_reload(page, "/service/shop_web")
    await expect(main).to_contain_text("release 1, commit 1111111")
    await press(page, "Restart")
    assert cluster.store.named(Release, "shop/4").options.is_restart

    await open_without_reload(page, "/stack/shop")
    await expect(page.locator("section", has_text="Stored variables")).to_contain_text("WORD")
    assert "hunter" not in await page.content()
