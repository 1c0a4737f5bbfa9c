"""The dashboard in a browser. The tests share a browser, and all but one share a cluster in memory."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio
from axe_playwright_python.async_playwright import Axe
from axe_playwright_python.base import AXE_SCRIPT
from playwright.async_api import Browser, BrowserContext, Route, expect

from core.errors import Unavailable
from core.model import (
    ContainerSpec,
    EndpointSpec,
    LogBlock,
    LogLine,
    NodeSpec,
    Placement,
    PortConfig,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
    UpdateFailure,
    UpdateState,
    UpdateStatus,
)
from core.model.routes import Route as ServiceRoute
from core.settings.labels import STACK
from core.settings.routes import route_labels
from manager.orchestrator.update_details import with_message
from manager.rules.tasks import is_live
from manager.state.store import Transaction
from pyswarm.dashboard.follow import Follower
from pyswarm.dashboard.usage import Usage
from tests.dashboard.dashboards import Dashboard, run_dashboard
from tests.dashboard.layout import PHONE, check_layout
from tests.dashboard.pages import CHECKS_OF_COLORS, EVERY_CHECK, MARKUP, open_without_reload
from tests.support.servers.browser import TIMEOUT, Visit, start_browser, visit

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]
expect.set_options(timeout=TIMEOUT)
LONG_IMAGE = f"registry.example.com/shop/departments/search-engine:2026-12-20@sha256:{'0' * 64}"
PAGES = (
    "/",
    "/service/web",
    "/service/picky/placement",
    "/service/web/logs",
    "/service/picky/settings",
    "/service/web/history",
    "/nodes",
    "/node/w1",
    "/stacks",
    "/networks",
    "/network/ingress",
    "/find?q=web",
    "/service/none",
)
"""Each page has another title than the one before."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser() -> AsyncIterator[Browser]:
    async with start_browser() as browser:
        yield browser


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def dashboard(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Dashboard]:
    """A cluster with the nodes `vm` and `w1`, and the services `web` and `picky`, whose task fits on no node."""
    async with run_dashboard(tmp_path_factory.mktemp("dashboard")) as dashboard:
        cluster = dashboard.cluster
        await cluster.add_node("w1")
        await cluster.run("web", 4)
        fast_disk = Placement(constraints=("node.labels.disk==fast",))
        task = TaskSpec(container=ContainerSpec(image=LONG_IMAGE), placement=fast_disk)
        picky = await cluster.control.create_service(ServiceSpec("picky", task=task, replicas=1), b"picky")
        changed = replace(picky.spec, labels={"team": "search"})
        await cluster.control.update_service(picky.id, picky.meta.version, changed)
        yield dashboard


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def profile(browser: Browser, dashboard: Dashboard) -> AsyncIterator[BrowserContext]:
    """A browser profile with an open session."""
    async with visit(browser, base_url=dashboard.base) as first:
        await first.page.goto(dashboard.address())
        await first.shows("picky")
        await first.page.close()
        yield first.context


@pytest_asyncio.fixture(loop_scope="module")
async def tab(profile: BrowserContext) -> AsyncIterator[Visit]:
    """An empty tab of the shared profile. The test fails if the browser has reported a problem."""
    tab = Visit(profile, await profile.new_page())
    yield tab
    await tab.page.close()
    assert tab.problems == []


def tasks_of_web(dashboard: Dashboard, *slots: int) -> list[Task]:
    tasks = sorted(dashboard.cluster.tasks.values(), key=lambda task: task.slot)
    return [task for task in tasks if task.service_name == "web" and task.slot in slots and is_live(task)]


async def test_address_shows_home_and_works_once(browser: Browser, dashboard: Dashboard):
    address = dashboard.address()
    async with visit(browser) as first, visit(browser) as second:
        await first.page.goto(address)
        await first.shows("4/4")
        await second.page.goto(address)
        await second.shows("An address works once")
        assert "4/4" not in await second.text()


async def test_pages_are_accessible_and_leak_no_key(tab: Visit, dashboard: Dashboard):
    """Check each page in both themes and at several widths.

    The fixture `tab` reports violations of the content security policy.
    """
    token = dashboard.address().partition("#")[2]
    async with tab.page.expect_response("**/session") as response:
        await tab.page.goto(f"/networks#{token}")
    assert (await response.value).ok
    await expect(tab.page.locator("#summary")).to_contain_text("nodes")
    await tab.page.evaluate(AXE_SCRIPT)
    axe = Axe(axe_script="")
    for address in PAGES:
        await open_without_reload(tab.page, address)
        for theme, options in (("light", EVERY_CHECK), ("dark", CHECKS_OF_COLORS)):
            await tab.page.emulate_media(color_scheme=theme)
            found = await axe.run(tab.page, options=options)
            assert found.violations_count == 0, f"{address}, {theme}: {found.generate_report()}"
        await check_layout(tab.page)
    key = await tab.page.evaluate("localStorage.getItem('key')")
    assert len(key) > 40
    assert await tab.context.cookies() == []
    for address, headers in tab.requests:
        assert token not in address
        assert key not in address
        assert "cookie" not in headers
        assert token not in headers.get("referer", "")


async def test_failed_task_and_its_successor_show_without_reload(tab: Visit, dashboard: Dashboard):
    cluster = dashboard.cluster
    await tab.page.goto("/service/web")
    await expect(tab.page.locator("tbody tr")).to_have_count(4)
    (first,) = tasks_of_web(dashboard, 1)

    def fail(tx: Transaction) -> None:
        status = TaskStatus(cluster.clock.now(), TaskState.FAILED, "started", f"task: non-zero exit (1): {MARKUP * 20}")
        tx.update(replace(tx.task(first.id), status=status))

    await cluster.write(fail)
    row = tab.page.locator("tbody tr", has_text="web.1")
    await expect(row).to_contain_text(f"non-zero exit (1): {MARKUP}")
    await expect(row).to_contain_text("running")
    assert (await row.bounding_box())["height"] < 40  # one line
    await row.get_by_role("link", name="non-zero exit").click(position={"x": 5, "y": 5})
    await expect(tab.page.locator(".heading")).to_contain_text("failed")


async def test_home_shows_why_a_task_fits_on_no_node_until_it_runs(tab: Visit, dashboard: Dashboard):
    cluster = dashboard.cluster
    await tab.page.goto("/")
    problems = tab.page.locator(".problems li", has_text="picky").first
    for node in ("vm", "w1"):
        await expect(problems).to_contain_text(f"{node}: label disk is not set")
        await expect(problems).to_contain_text(f"pyswarm node update --label-add disk=fast {node}")
    label = NodeSpec(labels={"disk": "fast"})
    node = next(node for node in cluster.nodes.values() if node.description.hostname == "w1")
    await cluster.write(lambda tx: tx.update(replace(node, spec=label)))
    await expect(problems).to_have_count(0)
    await expect(tab.page.locator("tbody").first.locator("tr", has_text="picky")).to_contain_text("1/1")
    await cluster.write(lambda tx: tx.update(replace(tx.node(node.id), spec=NodeSpec())))


async def test_risks_unfold_and_link_to_the_manual(tab: Visit, dashboard: Dashboard):
    cluster = dashboard.cluster
    routed = ServiceSpec("blog", route_labels([ServiceRoute("blog.test", port=80)]))
    await cluster.control.create_service(replace(routed, task=TaskSpec(ContainerSpec("blog")), replicas=1), b"blog")
    await tab.page.goto("/")
    link = tab.page.get_by_text("docs/guides/failover.md")
    await expect(link).to_be_attached()
    await expect(link).to_be_hidden()
    await tab.page.locator("summary", has_text="risks").click()
    await check_layout(tab.page)
    async with tab.context.expect_page() as opened:
        await link.click()
    manual = await opened.value
    await manual.get_by_role("link", name="Contents").click()
    await manual.get_by_role("link", name="Networks").first.click()
    await expect(manual.locator("h1")).to_have_text("Networks")
    await manual.close()
    await cluster.control.remove_service("blog")


async def test_rolled_back_update_is_named_although_all_tasks_run(tab: Visit, dashboard: Dashboard):
    cluster = dashboard.cluster
    service, now = await cluster.run("cart"), cluster.clock.now()
    failure = UpdateFailure("due to failure or early termination of task old: exit 1", "old", "exit 1")
    status = UpdateStatus(UpdateState.ROLLBACK_COMPLETED, now, now)
    status = with_message(status, "rollback completed; update rolled back", failure)
    await cluster.write(lambda tx: tx.update(replace(tx.service(service.id), update_status=status)))
    await tab.page.goto("/service/cart")
    await expect(tab.page.locator(".heading")).to_contain_text("1/1")
    await expect(tab.page.locator(".problems")).to_contain_text("the last update was rolled back")
    await expect(tab.page.locator(".problems")).not_to_contain_text("1 of 1")
    await cluster.control.remove_service("cart")


async def test_banner_appears_while_the_daemon_is_away(tab: Visit, dashboard: Dashboard):
    await tab.page.goto("/")
    await tab.shows("picky")
    await dashboard.stop_daemon()
    await expect(tab.page.locator("#banner")).to_contain_text("the pyswarm daemon does not answer")
    await expect(tab.page.locator("tbody").first).to_contain_text("web")
    await dashboard.start_daemon()
    await expect(tab.page.locator("#banner")).to_be_empty()


async def test_banner_asks_to_close_tabs_until_there_are_fewer(tab: Visit, monkeypatch: pytest.MonkeyPatch):
    with monkeypatch.context() as patched:
        patched.setattr("pyswarm.dashboard.live.MAX_TABS", 0)
        await tab.page.goto("/")
        await expect(tab.page.locator("#banner")).to_contain_text("Too many tabs are open")
    await tab.shows("picky")
    await expect(tab.page.locator("#banner")).to_be_empty()


async def test_log_follows_and_filters_the_lines_of_all_nodes(
    tab: Visit, dashboard: Dashboard, monkeypatch: pytest.MonkeyPatch
):
    cluster, lines = dashboard.cluster, asyncio.Queue[LogLine | None]()
    tasks = tasks_of_web(dashboard, 2, 3)

    async def logs(*asked: object) -> AsyncIterator[LogBlock]:
        while line := await lines.get():
            yield LogBlock.of([line])
        raise Unavailable("this manager is not the leader; try again")

    def say(task: Task, text: str) -> None:
        line = LogLine(task.service_id, task.node_id, task.id, cluster.clock.now(), data=text.encode())
        lines.put_nowait(line)

    monkeypatch.setattr(cluster, "logs", logs)
    await tab.page.goto("/service/web/logs")
    log = tab.page.locator(".log li:visible")
    for task in tasks:
        say(task, f"hello from slot {task.slot} {MARKUP}\n")
    await expect(log).to_have_count(2)
    for task in tasks:
        node = cluster.nodes[task.node_id].description.hostname
        line = log.filter(has_text=f"hello from slot {task.slot} {MARKUP}")
        await expect(line).to_contain_text(f"web.{task.slot} {node}")
    await tab.page.get_by_placeholder("Filter lines").fill("WEB.3 hello")
    await expect(log).to_have_count(1)
    say(tasks[0], "not shown\n")
    say(tasks[1], "hello again\n")
    await expect(log).to_have_count(2)

    await tab.page.get_by_placeholder("Filter lines").fill("")
    await expect(log).to_have_count(4)
    lines.put_nowait(None)
    await expect(log.last).to_contain_text("this manager is not the leader")
    say(tasks[1], "hello again\n")
    say(tasks[1], "hello from the next leader\n")
    await expect(log.last).to_contain_text("hello from the next leader")
    await expect(log).to_have_count(6)


async def test_newest_line_of_a_log_is_in_view_and_a_phone_has_a_menu(
    tab: Visit, dashboard: Dashboard, monkeypatch: pytest.MonkeyPatch
):
    page, now = tab.page, dashboard.cluster.clock.now()
    (task,) = tasks_of_web(dashboard, 2)
    lines = [LogLine(task.service_id, task.node_id, task.id, now, data=b"line %d\n" % number) for number in range(90)]
    monkeypatch.setattr(dashboard.cluster, "lines", lines)
    await page.goto("/service/web/logs")
    for width in (1280, PHONE):
        await page.set_viewport_size({"width": width, "height": 600})
        await expect(page.get_by_text("line 89")).to_be_in_viewport(ratio=1)
    await page.get_by_role("button", name="Menu").click()
    await page.get_by_role("link", name="Nodes").click()
    await expect(page.locator("h1")).to_have_text("Nodes")
    await expect(page.locator("#areas")).to_be_hidden()


async def test_log_of_a_stack_has_the_lines_of_its_services_and_of_a_new_one(tab: Visit, dashboard: Dashboard):
    cluster = dashboard.cluster

    async def add(name: str, stack: str) -> None:
        spec = ServiceSpec(name, {STACK: stack}, TaskSpec(container=ContainerSpec(image="busybox")), replicas=0)
        service = await cluster.control.create_service(spec, name.encode())
        cluster.lines.append(LogLine(service.id, "", "removed", cluster.clock.now(), data=b"hello\n"))

    await add("shop_web", "shop")
    await add("other_web", "other")
    await tab.page.goto("/stack/shop")
    await tab.page.get_by_role("link", name="Logs").click()
    await expect(tab.page.locator(".log li .task")).to_have_text(["shop_web"])
    await add("shop_db", "shop")
    await expect(tab.page.locator(".log li .task")).to_have_text(["shop_web", "shop_db"])


async def test_plot_of_a_node_has_axes_and_the_scale_of_its_memory(
    tab: Visit, dashboard: Dashboard, monkeypatch: pytest.MonkeyPatch
):
    figures = {"CPU": 1, "CPUs": 4, "Memory": 2 << 30, "MemoryTotal": 20 << 30}
    monkeypatch.setattr(Follower, "usage", Usage(nodes=dict.fromkeys(dashboard.cluster.nodes, figures)))
    await tab.page.goto("/node/w1")
    for title, values, share in (("CPU", ["100 %", "50 %", "0"], 0.25), ("Memory", ["20 GiB", "10 GiB", "0"], 0.1)):
        figure = tab.page.locator("figure", has_text=title)
        await expect(figure.locator(".plot span")).to_have_text([*values, "1 min ago", "now"])
        drawn = "path => 1 - path.getPointAtLength(0).y / path.ownerSVGElement.viewBox.baseVal.height"
        assert await figure.locator(".line").evaluate(drawn) == pytest.approx(share)


async def test_plot_without_a_limit_is_not_full_and_has_a_gap_where_nothing_was_measured(tab: Visit):
    await tab.page.goto("/networks")
    await tab.page.evaluate("""async () => {
        const [{ largePlot, record }, { draw }] = [await import("/static/plots.js"), await import("/static/dom.js")];
        const item = { plot: "test", value: 64 << 20, unit: "bytes", limit: 0, least: 1 << 20 };
        for (const at of [0, 5, 10, 90, 95]) record(item, at);
        draw(document.body.appendChild(document.createElement("figure")), largePlot(item, 100));
    }""")
    await expect(tab.page.locator(".plot span")).to_have_text(["128 MiB", "64 MiB", "0", "2 min ago", "now"])
    await expect(tab.page.locator(".plot .line")).to_have_count(2)


async def test_published_port_opens_in_a_new_tab_at_the_address_of_the_node(tab: Visit, dashboard: Dashboard):
    cluster = dashboard.cluster
    endpoint = EndpointSpec(ports=(PortConfig(target_port=80, published_port=8080),))
    spec = ServiceSpec("site", task=TaskSpec(container=ContainerSpec(image="busybox")), replicas=0, endpoint=endpoint)
    await cluster.control.create_service(spec, b"site")
    await tab.context.route("http://10.231.0.1:8080/", lambda route: route.fulfill(body="the site"))
    await tab.page.goto("/service/site")
    async with tab.context.expect_page() as opening:
        await tab.page.get_by_role("link", name="8080 → 80").click()
    site = await opening.value
    await expect(site.locator("body")).to_have_text("the site")
    assert await site.evaluate("[opener, document.referrer]") == [None, ""]
    await site.close()


async def test_changes_run_the_command_that_the_dialog_shows(tab: Visit, dashboard: Dashboard):
    cluster, page = dashboard.cluster, tab.page
    before = await cluster.run("api", 4)
    await page.goto("/service/api")
    await page.get_by_role("button", name="Scale").click()
    dialog = page.get_by_role("dialog")
    run = dialog.get_by_role("button", name="Scale", exact=True)
    await expect(run).to_be_enabled()
    is_answered = asyncio.Event()

    async def respond_late(route: Route) -> None:
        await is_answered.wait()
        await route.continue_()

    await page.route("**/plan", respond_late)
    await dialog.get_by_label("Tasks").fill("0")
    await expect(run).to_be_disabled()
    is_answered.set()
    await expect(dialog).to_contain_text("Stops all 4 tasks")
    await dialog.get_by_label("Tasks").fill("6")
    await expect(dialog).to_contain_text("pyswarm service scale api=6")
    await run.click()
    await expect(page.locator("#result")).to_contain_text("Done: pyswarm service scale api=6")
    await expect(page.locator("tbody tr")).to_have_count(6)
    after = await cluster.control.get_service("api")
    assert after.spec == replace(before.spec, replicas=6)


async def test_change_is_refused_if_the_page_is_outdated(tab: Visit, dashboard: Dashboard):
    cluster, page = dashboard.cluster, tab.page
    await page.goto("/service/web")
    await page.get_by_role("button", name="Restart").click()
    dialog = page.get_by_role("dialog")
    await expect(dialog).to_contain_text("pyswarm service update --force web")
    service = await cluster.control.get_service("web")
    spec = replace(service.spec, labels={"changed": "yes"})
    await cluster.control.update_service(service.id, service.meta.version, spec)
    await dialog.get_by_role("button", name="Restart", exact=True).click()
    await expect(dialog).to_contain_text("changed the settings in the meantime: Label changed: none → yes")
    assert (await cluster.control.get_service("web")).spec == spec


async def test_drain_names_services_without_another_node(tab: Visit, dashboard: Dashboard):
    cluster, page = dashboard.cluster, tab.page
    here = Placement(constraints=("node.hostname==w1",))
    task = TaskSpec(container=ContainerSpec(image="db"), placement=here)
    await cluster.control.create_service(ServiceSpec("db", task=task, replicas=1), b"db")
    await page.goto("/node/w1")
    await page.get_by_role("button", name="Drain").click()
    dialog = page.get_by_role("dialog")
    await expect(dialog).to_contain_text("No other node can run: db.")
    await dialog.get_by_role("button", name="Drain", exact=True).click()
    await expect(page.locator(".heading")).to_contain_text("drained")
    await page.get_by_role("button", name="Activate").click()
    await dialog.get_by_role("button", name="Activate", exact=True).click()
    await expect(page.locator(".heading")).to_contain_text("ready")
    await cluster.control.remove_service("db")


async def test_keyboard_finds_opens_scales_and_goes_back(tab: Visit, dashboard: Dashboard):
    page = tab.page
    await dashboard.cluster.run("kiosk")

    async def press(*keys: str) -> None:
        for key in keys:
            await page.keyboard.press(key)

    await page.goto("/")
    await tab.shows("picky")
    await press("/")
    await page.keyboard.type("kiosk")
    await expect(page.locator("h2").first).to_have_text("Services")
    await expect(page.locator("tbody").first.locator("tr")).to_have_count(1)
    await press("ArrowDown", "Enter")
    await expect(page.locator("h1")).to_have_text("kiosk")
    await press("l")
    await expect(page.locator(".log")).to_be_visible()
    await press("s")
    await expect(page.get_by_role("dialog")).to_contain_text("pyswarm exec kiosk")
    await press("Escape")
    await page.get_by_role("button", name="Scale").focus()
    await press("Enter")
    await page.keyboard.type("5")
    await expect(page.get_by_role("dialog")).to_contain_text("pyswarm service scale kiosk=5")
    await press("Enter")
    await expect(page.locator("#result")).to_contain_text("Done")
    await press("g", "n")
    await expect(page.locator("h2").first).to_have_text("Nodes")
    await page.go_back()
    await expect(page.locator("h1")).to_have_text("kiosk")


async def test_find_keeps_its_text_and_returns_to_the_page_before(tab: Visit):
    page, field = tab.page, tab.page.get_by_placeholder("Find")
    await page.goto("/nodes")
    await field.fill("nothing-has-this-name")
    await page.get_by_role("button", name="Clear").click()
    await expect(page.locator("h2").first).to_have_text("Nodes")
    await field.fill("web")
    await page.reload()
    await expect(field).to_have_value("web")


@pytest.mark.release
async def test_more_tabs_than_http_connections_stay_usable(browser: Browser, tmp_path: Path):
    """Browsers limit HTTP connections to six per host, but not WebSockets. Each visible tab keeps a WebSocket open."""
    async with run_dashboard(tmp_path) as dashboard, visit(browser, base_url=dashboard.base) as first:
        await dashboard.cluster.run("big", 1_999)
        await first.page.goto(dashboard.address())
        await first.shows("1999/1999")
        tabs = [first.page, *[await first.context.new_page() for _ in range(6)]]
        for tab in tabs:
            await tab.goto("/service/big")
            await expect(tab.locator("tbody tr")).to_have_count(100)
        for number, tab in enumerate(tabs, 1000):
            await tab.get_by_placeholder("Find").fill(f"big.{number}")
            await expect(tab.locator("tbody tr")).to_have_count(1)
        await dashboard.cluster.run("small")
        for tab in tabs:
            await expect(tab.locator("#summary")).to_contain_text("2,000/2,000 tasks")
