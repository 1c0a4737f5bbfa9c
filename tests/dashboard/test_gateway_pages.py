"""The gateway's dashboard in a browser: logins, and what each role sees."""

import base64
import hashlib
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlencode

import pytest
import pytest_asyncio
from aiohttp import web
from axe_playwright_python.base import AXE_SCRIPT
from playwright.async_api import Browser, expect
from structlog.testing import capture_logs

from core.model import User, UserSpec, Volume
from core.settings.labels import STACK
from tests.dashboard.gateways import PASSWORD, Hosted, run_hosted
from tests.dashboard.pages import MARKUP, check_accessibility, open_without_reload, press
from tests.support.gateway import HOST
from tests.support.memory.volume_agents import run_database
from tests.support.memory.volume_cluster import mount
from tests.support.servers.browser import Visit, start_browser, visit
from tests.support.servers.oidc import signing_issuer

pytestmark = [pytest.mark.release, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]
LOGIN = "Log in to pyswarm"
PAGES = (
    *("/stacks", "/stack/shop", "/nodes", "/node/vm", "/routes", "/networks", "/volumes", "/images"),
    *("/service/shop_web/placement", "/network/shop_default", "/service/shop_web/history", "/find?q=web", "/teams"),
)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser() -> AsyncIterator[Browser]:
    async with start_browser("--no-proxy-server", f"--host-resolver-rules=MAP {HOST} 127.0.0.1") as browser:
        yield browser


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def hosted(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Hosted]:
    async with run_hosted(tmp_path_factory.mktemp("hosted")) as hosted:
        yield hosted


@asynccontextmanager
async def profile(browser: Browser, hosted: Hosted) -> AsyncIterator[Visit]:
    """Open a new profile. The test fails if the browser reports other problems than refused requests."""
    async with visit(browser, base_url=hosted.base, ignore_https_errors=True) as opened:
        yield opened
        assert [text for text in opened.problems if "status of 40" not in text] == []


async def invitation(hosted: Hosted, name: str, *grants: str) -> str:
    return (await hosted.gateway.add_user(name, *grants, is_invitation=True)).text


async def test_invitation_logs_in_until_the_user_logs_out(browser: Browser, hosted: Hosted):
    link = await invitation(hosted, "ana", "deployer:shop")
    async with profile(browser, hosted) as tab:
        await tab.page.goto(link)
        await tab.shows("shop_web")
        assert tab.page.url == f"{hosted.base}/"
        assert await tab.page.evaluate("navigation.entries().map(entry => entry.url)") == [f"{hosted.base}/"]
        token = await tab.page.evaluate("localStorage.getItem('key')")
        assert await tab.context.cookies() == []
        assert not [address for address, _ in tab.requests if token in address or "psi_" in address]
        await tab.page.close()

        page = await tab.context.new_page()
        await page.goto(link)
        await expect(page.locator("#result")).to_contain_text("You are still logged in as ana")
        await page.locator("#account button").click()
        await page.get_by_role("button", name="Log in on a terminal").click()
        own = await page.locator("dialog .command code").inner_text()
        await page.get_by_role("button", name="Close").click()
        async with page.expect_response(
            "**/logout"
        ):  # the new token would end with the present one, so the page drops it
            await page.goto(own)
        page.once("dialog", lambda question: question.dismiss())
        async with page.expect_response("**/logout"):
            await page.goto(await invitation(hosted, "eve", "viewer:blog"))
        assert await page.evaluate("localStorage.getItem('key')") == token

        await page.locator("#account button").click()
        await page.get_by_role("button", name="Log out").click()
        await page.get_by_role("dialog").get_by_role("button", name="Log out").click()
        await expect(page.locator("h1")).to_have_text(LOGIN)
        assert hosted.gateway.cluster.store.named(User, "ana").tokens == ()
        assert await page.evaluate("localStorage.getItem('key')") is None
        await page.goto(link)
        await expect(page.get_by_role("alert")).to_contain_text("was used or revoked")


async def test_buttons_follow_the_role_and_revocation_shows_the_login(browser: Browser, hosted: Hosted):
    async with profile(browser, hosted) as tab:
        page, sockets = tab.page, []
        page.on("websocket", lambda socket: sockets.append(socket))
        await page.goto(await invitation(hosted, "bob", "deployer:blog", "viewer:shop"))
        await tab.shows("shop_web")
        for address, buttons in (("/service/shop_web", 0), ("/node/vm", 0), ("/service/blog_web", 6)):
            await open_without_reload(page, address)
            await expect(page.locator(".heading .buttons button")).to_have_count(buttons)
        await page.get_by_role("button", name="Shell").click()
        await expect(page.get_by_role("dialog")).to_contain_text("pyswarm exec blog_web")

        await hosted.remove_user("bob")
        await expect(page.locator("h1")).to_have_text(LOGIN)
        assert "blog_web" not in await page.content()
        await page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
        await page.wait_for_timeout(1500)  # a lost connection is retried after a second
        assert len(sockets) == 1


async def test_deployer_restarts_in_a_release_that_a_viewer_can_open(browser: Browser, tmp_path: Path):
    async with run_hosted(tmp_path) as hosted:
        await hosted.gateway.cluster.control.change_environment("shop", {"STORED_KEY": PASSWORD}, [], False)
        async with profile(browser, hosted) as tab:
            await tab.page.goto(await invitation(hosted, "dan", "deployer:shop"))
            await tab.page.get_by_role("link", name="shop_web").click()
            await press(tab.page, "Restart")
            await open_without_reload(tab.page, "/stack/shop")
            await tab.shows("STORED_KEY")
        async with profile(browser, hosted) as tab:
            await tab.page.goto(await invitation(hosted, "vic", "viewer:shop"))
            await tab.shows("shop_web")
            await open_without_reload(tab.page, "/stack/shop/releases/1")
            await tab.shows("starts again")
            await expect(tab.page.locator(".heading")).to_contain_text("Bydan")


async def test_admin_sees_users_their_audit_lines_and_values_on_request(browser: Browser, hosted: Hosted):
    viewer = await hosted.gateway.session(await hosted.gateway.add_user("val", "viewer:shop"))
    async with viewer.delete("/services/shop_web") as refused:
        assert refused.status == 403
    async with profile(browser, hosted) as tab:
        page = tab.page
        await page.goto(await invitation(hosted, "an-admin-with-a-long-name", "admin"))
        for name in ("Access", "Users", "val"):
            await page.get_by_role("link", name=name, exact=True).click()
        await tab.shows("pyswarm user revoke val")
        await page.get_by_role("link", name="audit trail").click()
        await expect(page.locator("tbody tr")).to_contain_text("refused")
        await page.evaluate(AXE_SCRIPT)
        await check_accessibility(page)
        await page.get_by_role("link", name="Show all").click()
        await tab.shows("login invitation")

        await open_without_reload(page, "/service/shop_web/settings")
        await tab.shows("Env PASSWORD")
        assert PASSWORD not in await page.content()
        await page.get_by_role("link", name="Show values").click()
        await tab.shows(PASSWORD)


async def test_deployer_backs_up_and_restores_a_volume(browser: Browser, tmp_path: Path):
    async with run_hosted(tmp_path) as hosted, profile(browser, hosted) as tab:
        page, cluster = tab.page, hosted.gateway.cluster
        dialog = page.get_by_role("dialog")

        async def confirm(button: str, text: str) -> None:
            await page.get_by_role("button", name=button, exact=True).click()
            await expect(dialog).to_contain_text(text)
            await dialog.get_by_role("button", name=button, exact=True).click()
            await expect(dialog).to_have_count(0)
            await expect(page.locator("#result")).to_contain_text("Started: pyswarm volume")

        await hosted.gateway.add_team("store", allow=("backup:nas", "network:bridge"))
        data = replace(mount(backup="nas"), source="store_data")
        agents = await run_database(cluster, data, "store_db", labels={STACK: "store"})
        await agents.follow_orders(2)
        await page.goto(await invitation(hosted, "dan", "deployer:store"))
        await tab.shows("store_db")
        await open_without_reload(page, "/volume/store_data")
        await confirm("Back up now", "pyswarm volume backup store_data")
        await tab.shows("A backup is running")
        await agents.follow_orders(2)

        await confirm("Restore as a copy", "store_data is unchanged")
        await agents.follow_orders(4)
        assert cluster.store.named(Volume, "store_data-4f2a9c1e").has_data
        assert not cluster.store.named(Volume, "store_data").restored_at

        await confirm("Restore", "the tasks of store_db restart with the restored data, without the present data")
        await tab.shows("restoring on w1")
        await agents.follow_orders(4)
        await expect(page.locator(".heading dl div", has_text="Restored")).to_contain_text("the data of")


@pytest.mark.nightly
async def test_pages_of_a_viewer_are_accessible_and_show_only_the_own_team(browser: Browser, hosted: Hosted):
    async with profile(browser, hosted) as tab, AsyncExitStack() as stack:
        logs = stack.enter_context(capture_logs())
        page = tab.page
        await page.goto("/")
        await tab.shows(LOGIN)
        await page.evaluate(AXE_SCRIPT)
        await check_accessibility(page)
        await page.goto(await invitation(hosted, "vic", "viewer:shop"))
        await tab.shows("shop_web")
        for address in ("/service/shop_web/settings?values=shown", "/users", "/user/vic", "/audit", *PAGES):
            await open_without_reload(page, address)
            await expect(page.locator("body")).not_to_contain_text("Reading the cluster")
            await expect(page.locator("#banner")).to_be_empty()
            assert not [word for word in ("blog", PASSWORD) if word in await page.content()], address
        await expect(page.locator("tbody")).to_contain_text("1 / 10")
        await check_accessibility(page)
    assert {line["result"] for line in logs if line["event"] == "audit"} == {"ok"}  # no page makes a refused call


async def test_login_page_reports_a_failed_request_and_offers_another_try(browser: Browser, hosted: Hosted):
    async with visit(browser, base_url=hosted.base, ignore_https_errors=True) as tab:
        await tab.page.route("**/login/oidc", lambda route: route.abort(), times=1)
        await tab.page.goto("/")
        await expect(tab.page.get_by_role("alert")).to_have_text("The gateway has not responded.")
        async with tab.page.expect_response("**/login/oidc"):
            await tab.page.get_by_role("button", name="Try again").click()
        await tab.shows(LOGIN)
        await expect(tab.page.get_by_role("alert")).to_have_count(0)


async def test_provider_login_uses_state_nonce_and_pkce(browser: Browser, tmp_path: Path):
    asked, changes = [], {}

    async def authorize(request: web.Request) -> web.Response:
        asked.append(dict(request.query))
        raise web.HTTPFound(f"{asked[-1]['redirect_uri']}?{urlencode({'state': asked[-1]['state'], **changes})}")

    async def exchange(request: web.Request) -> web.Response:
        token = issuer.token("id", nonce=asked[-1]["nonce"], email="joe@example.com", email_verified=True)
        return web.json_response({"id_token": token, "access_token": "access"})

    async with (
        signing_issuer() as issuer,
        run_hosted(tmp_path, oidc_issuer=issuer.url, oidc_client_id="id") as hosted,
        profile(browser, hosted) as tab,
    ):
        page, issuer.handlers = tab.page, {"/authorize": authorize, "/token": exchange}
        issuer.settings["authorization_endpoint"] = f"{issuer.url}/authorize?tenant=1"
        await page.goto("/service/shop_web")
        for response, text in (
            ({"code": "stolen", "state": "other"}, "not begun in this tab"),
            ({"error": "access_denied", "error_description": MARKUP}, f"access_denied: {MARKUP}"),
            ({"code": "first"}, "no user has the address"),
        ):
            changes = response
            await page.get_by_role("button", name="Log in with 127.0.0.1").click()
            await expect(page.get_by_role("alert")).to_contain_text(text)
        joe = User(spec=UserSpec("joe", grants=("viewer:shop",), email="joe@example.com"))
        await hosted.gateway.cluster.control.create_object(joe, b"joe")
        changes = {"code": "second"}
        await page.get_by_role("button", name="Log in with").click()
        await expect(page.locator("#account")).to_have_text("joe")
        assert page.url == f"{hosted.base}/service/shop_web"
        assert await page.evaluate("sessionStorage.length") == 0
    assert [form["code"] for form, _ in issuer.posted] == ["first", "second"]
    digest = hashlib.sha256(issuer.posted[-1][0]["code_verifier"].encode()).digest()
    proof = {"code_challenge": base64.urlsafe_b64encode(digest).decode().rstrip("="), "code_challenge_method": "S256"}
    fixed = {"tenant": "1", "response_type": "code", "scope": "openid email", "client_id": "id"}
    assert asked[-1].items() >= {**proof, **fixed}.items()
    assert len({query[key] for query in asked for key in ("state", "nonce", "code_challenge")}) == 12
