"""The pages about volumes in a browser, with a cluster in memory."""

import json
from dataclasses import replace

import pytest
from playwright.async_api import Page, expect

from core.model import CopyKind, NodeState, VolumeAction, VolumeCopy
from tests.dashboard.dashboards import Dashboard
from tests.dashboard.pages import (
    MARKUP,
    browser,
    check_accessibility,
    dashboard,
    open_without_reload,
    page,
)
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.volume_agents import MIB, VolumeAgents, run_database
from tests.support.memory.volume_cluster import mount

__all__ = ["browser", "dashboard", "page"]
pytestmark = [pytest.mark.release, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]


async def test_lost_home_and_failed_backup_need_attention_with_their_commands(page: Page, dashboard: Dashboard):
    agents = await run_database(dashboard.cluster, mount(placement="pin", backup="nas every=10s"))

    def use_one_version(tx) -> None:
        for node in list(tx.nodes()):
            tx.update(replace(node, description=replace(node.description, version="0.3.0")))

    await dashboard.cluster.write(use_one_version)
    await agents.follow_orders()
    await agents.report("w2", copies=(VolumeCopy("data", "c1", CopyKind.SET_ASIDE, MIB, agents.cluster.clock.now()),))
    await agents.follow_orders(error=MARKUP)
    problems = page.locator(".problems")
    await expect(problems).to_contain_text(MARKUP)
    await agents.set_state("w1", NodeState.DOWN)
    await expect(page.locator("tbody").first.locator("tr", has_text="db")).to_contain_text("0/1")
    await expect(problems).to_contain_text("db.1 waits for its data")
    await expect(problems.locator("code").first).to_have_text("pyswarm volume restore data --node-is-off")
    await problems.get_by_role("link", name="data").click()
    await expect(page.locator("tbody tr", has_text="set aside")).to_contain_text("1 MiB")
    await expect(page.locator("tbody tr", has_text="4f2a9c1e")).to_contain_text("10 MiB")
    await check_accessibility(page)
    await open_without_reload(page, "/volumes")
    await check_accessibility(page)
    await agents.set_state("w1", NodeState.READY)
    await agents.command(VolumeAction.BACKUP)
    await agents.follow_orders()
    await expect(problems).to_have_count(0)


async def test_dialogs_say_what_a_change_does_to_data(page: Page, dashboard: Dashboard):
    agents = VolumeAgents(dashboard.cluster)
    await agents.add("w1")
    for target in ("/old", "/new"):
        db = {
            "image": f"db:{target.lstrip('/')}",
            "volumes": [f"data:{target}"],
            "deploy": {"placement": {"constraints": ["node.role==worker"]}},
        }
        file = json.dumps({"services": {"db": db}, "volumes": {"data": {}}})
        await PyswarmCli(dashboard.path)("stack", "deploy", "-d", "--resolve-image=never", "-c-", "shop", stdin=file)
        await agents.follow_orders()
    await open_without_reload(page, "/service/shop_db")
    await expect(page.locator("main")).to_contain_text("db:new")  # a dialog refuses settings that have changed since
    dialog = page.get_by_role("dialog")
    for path, button, value, note in (
        ("/service/shop_db", "Scale", "2", "several replicas of shop_db may write to volume shop_data"),
        ("/service/shop_db", "Restart", "", "shop_db is down while it restarts"),
        ("/service/shop_db", "Remove", "", "stops serving volume shop_data on w1"),
        ("/stack/shop/releases", "Roll back", "", "gets volume shop_data at /old instead of /new"),
    ):
        if not page.url.endswith(path):
            await open_without_reload(page, path)
        await page.get_by_role("button", name=button).click()
        if value:
            await dialog.get_by_label("Tasks").fill(value)
        await expect(dialog).to_contain_text(note)
        await expect(dialog.get_by_role("button", name=button, exact=True)).to_have_class("risky")
        await dialog.get_by_role("button", name="Cancel").click()


async def test_drain_moves_the_volumes_on_request_and_shows_the_progress(page: Page, dashboard: Dashboard):
    agents = await run_database(dashboard.cluster, mount(placement="pin"))
    await open_without_reload(page, "/node/w1")
    row = page.locator("tbody tr", has_text="10 MiB")
    await expect(row).to_contain_text("in use")
    await expect(page.locator(".heading")).to_contain_text("pyswarm0.3.0")
    await page.get_by_role("button", name="Drain").click()
    dialog = page.get_by_role("dialog")
    await expect(dialog).to_contain_text("volume data stays on w1, so the tasks of db stop")
    await check_accessibility(page)
    await dialog.get_by_label("Move its volumes").check()
    await expect(dialog).to_contain_text("pyswarm node update --availability drain --move-volumes w1")
    await expect(dialog).to_contain_text("volume data moves to another node")
    await expect(dialog.get_by_role("button", name="Drain", exact=True)).not_to_have_class("risky")
    await dialog.get_by_role("button", name="Drain", exact=True).click()
    await expect(page.locator("#result")).to_contain_text("Done")
    await agents.follow_orders(2, is_done=False, copied=62, total=100)
    await expect(row).to_contain_text("moving to w2: 62 %")
    await agents.follow_orders(3)
    await open_without_reload(page, "/volume/data")
    await expect(page.locator(".heading").get_by_role("link", name="w2")).to_be_visible()
