"""The site that scripts/site builds from the manual."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from tests.support.checkout import ROOT, copy_checkout
from tests.support.servers.browser import start_browser, visit


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    return copy_checkout(tmp_path, "*.md", "docs", "examples", "scripts/site", "zensical.toml")


def build(checkout: Path) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"PYSWARM_VENV": sys.prefix}
    return subprocess.run([checkout / "scripts/site"], env=environment, capture_output=True, text=True)


def test_navigation_has_each_page_once() -> None:
    listed = re.findall(r'"(docs/\S+\.md)"', (ROOT / "zensical.toml").read_text())
    assert sorted(listed) == sorted(str(page.relative_to(ROOT)) for page in (ROOT / "docs").rglob("*.md"))


@pytest.mark.parametrize("link", ["gone.md", "tutorial.md#gone"])
@pytest.mark.release
def test_broken_link_fails_the_build(checkout: Path, link: str) -> None:
    with (checkout / "docs/concepts.md").open("a") as page:
        page.write(f"\n[More]({link})\n")
    done = build(checkout)
    assert (done.returncode, "concepts.md" in done.stdout + done.stderr) == (1, True), done


@pytest.mark.release
async def test_search_finds_a_guide_without_requests_to_other_hosts(checkout: Path) -> None:
    assert (done := build(checkout)).returncode == 0, done
    site = checkout / "build/site/html"

    async def file(request: web.Request) -> web.FileResponse:
        return web.FileResponse(site / re.sub("/$", "/index.html", request.path).lstrip("/"))

    app = web.Application()
    app.router.add_get("/{path:.*}", file)
    async with TestServer(app) as server, start_browser() as browser, visit(browser) as tab:
        home = str(server.make_url("/"))
        await tab.page.goto(home)
        await tab.page.get_by_role("button", name="Search").first.click()
        await tab.page.get_by_role("combobox").fill("endless redirects")
        await tab.page.get_by_role("option", name="The site does not answer").click()
        await tab.page.wait_for_url("**/docs/guides/troubleshooting/**")
        assert [url for url, _ in tab.requests if not url.startswith((home, "data:", "blob:"))] == []
        assert tab.problems == []
