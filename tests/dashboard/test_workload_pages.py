"""Cron jobs, autoscaled services, sidecars and quorums in a browser, with a cluster in memory."""

import re
from dataclasses import replace

import pytest
from playwright.async_api import Page, expect

from core.clock import SECOND
from core.model import LogLine
from core.model.autoscale import AutoscaleStatus, Load
from tests.dashboard.dashboards import Dashboard
from tests.dashboard.pages import MARKUP, browser, check_accessibility, dashboard, open_without_reload, page, press
from tests.support.memory.memory_workloads import (
    autoscale,
    create_autoscaled,
    create_cron_job,
    create_sidecar,
    end_run,
    named,
)
from tests.support.memory.quorums import database

__all__ = ["browser", "dashboard", "page"]
pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]


async def test_cron_job_runs_on_request_and_its_failure_needs_attention(page: Page, dashboard: Dashboard):
    await create_cron_job(dashboard.cluster, timezone="Europe/Berlin")
    await page.get_by_role("link", name="dump").click()
    await expect(page.locator(".heading")).to_contain_text("02:30:00 CE")
    await expect(page.get_by_role("button", name="Shell")).to_have_count(0)
    await press(page, "Run now")
    await expect(page.get_by_role("button", name="Shell")).to_be_visible()
    await end_run(dashboard.cluster, error=MARKUP)
    await expect(page.locator(".problems")).to_contain_text(MARKUP)
    await expect(page.locator("tbody tr", has_text="(manual)")).to_contain_text("failed")
    await expect(page.locator(".problems")).not_to_contain_text("`")
    await expect(page.locator("tbody tr", has_text="dump.")).to_contain_text(re.compile(r":\d\d CES?T"))
    for button, is_paused in (("Pause", True), ("Resume", False)):
        await press(page, button)
        assert (named(dashboard.cluster, "dump").cron.next_at == 0) == is_paused


async def test_autoscaled_service_plots_load_and_replicas_and_links_its_sidecar(page: Page, dashboard: Dashboard):
    cluster = dashboard.cluster
    await create_autoscaled(cluster)
    await create_sidecar(cluster, "web")
    cluster.control._autoscaling = lambda _: [AutoscaleStatus(named(cluster, "web").id, (Load("cpu", 0.8, 0.5),))]
    await open_without_reload(page, "/service/proxy")
    await page.locator(".heading").get_by_role("link", name="web").click()
    await expect(page.locator(".heading").get_by_role("link", name="proxy")).to_be_visible()
    await autoscale(cluster, 5, "CPU 0.8, target 0.5")
    await expect(page.locator("figcaption").first).to_have_text("Load CPU 0.8, target 0.5Replicas 5")
    await expect(page.locator("figure").first.locator("path.line, path.second")).to_have_count(2)
    await expect(page.get_by_role("button", name="Scale")).to_have_count(0)
    await press(page, "Change range", "2-4")
    assert named(cluster, "web").spec.replicas == 4
    await check_accessibility(page)


async def test_log_of_several_runs_is_in_the_order_of_time(page: Page, dashboard: Dashboard):
    cluster = dashboard.cluster
    await create_cron_job(cluster)
    job, now = named(cluster, "dump"), cluster.clock.now()
    for age, text in ((1, "d"), (3, "a"), (2, "b"), (2, "c")):
        cluster.lines.append(LogLine(job.id, "", "removed", now - age * SECOND, data=f"{text}\n".encode()))
    await open_without_reload(page, "/service/dump/logs")
    await expect(page.locator(".log li .text")).to_have_text(["a", "b", "c", "d"])


async def test_unhealthy_member_is_marked_and_does_not_count_for_the_quorum(page: Page, dashboard: Dashboard):
    cluster = dashboard.cluster
    for name in ("w8", "w9"):
        await cluster.add_node(name)
    await cluster.control.create_service(database(placement="pin"), b"db")
    await open_without_reload(page, "/service/db")
    await expect(page.locator(".heading")).to_contain_text("3 healthy, 2 needed")
    task, *_ = cluster.store.tasks_of_service(named(cluster, "db").id)
    await cluster.write(lambda tx: tx.update(replace(task, status=replace(task.status, err=MARKUP))))
    await expect(page.locator(".heading")).to_contain_text("2 healthy, 2 needed")
    await expect(page.locator("tbody tr", has_text="unhealthy")).to_contain_text(MARKUP)
    await expect(page.locator(".problems")).to_contain_text("is not healthy, but keeps running")
