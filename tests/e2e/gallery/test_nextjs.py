"""Releases of a standalone Next.js server, while open tabs call a server action of the earlier build."""

import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.gallery.programs import cluster_with, nextjs, nextjs_image
from tests.e2e.gallery.shop_visits import Response, assert_reverted, send, visits
from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import Shop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.programs("npm"), pytest.mark.timeout(1800)]

_PAGES = ("/", "/orders", "/cart")
_UNKNOWN_ACTION = Response(409, "Server Action unavailable.")
_CURE = "HOSTNAME=0.0.0.0"
_WORSE = "paths became worse"
_MISSING_SCRIPT = r"GET /_next/static/\S+: (\d+) of \1 got a 4xx status"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with cluster_with(nextjs_image()) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "--detach=false", "shop")


def site(build: str, **environment: str) -> dict:
    return {"web": nextjs(build, HOSTNAME="0.0.0.0", **environment)}


def served_version(shop: Shop) -> str:
    found = re.search(r">(v\d)</form>", send(shop, "GET", "/").body)
    return found[1] if found else ""


def load_page(shop: Shop) -> bool:
    """Load a page and its scripts, as a new visitor does. Return whether the page itself has arrived."""
    page = send(shop, "GET", "/orders")
    script_statuses(shop, page)
    return page.status == 200


def script_statuses(shop: Shop, page: Response) -> set[int]:
    return {send(shop, "GET", path).status for path in re.findall(r'<script src="([^"]+)"', page.body)}


@contextmanager
def open_tabs(shop: Shop) -> Iterator[list[Response]]:
    """Load each page once, and keep calling its server action. Return the responses to the calls."""
    responses: list[Response] = []

    def call(path: str, action: str) -> bool:
        responses.append(response := send(shop, "POST", path, headers={"Next-Action": action}, body="[]"))
        return response.status == 200 or response == _UNKNOWN_ACTION

    wait_for("the first page", partial(served_version, shop))
    with ExitStack() as tabs:
        for path in _PAGES:
            (action,) = re.findall(r'"\$ACTION_ID_(\w+)"', send(shop, "GET", path).body)
            tabs.enter_context(visits(partial(call, path, action), pause=0.4))
        assert {response.status for response in responses} == {200}
        yield responses


def test_good_release_is_kept_although_only_stale_tabs_send_requests(shop: Shop) -> None:
    shop.deploy(site("v1"))
    with open_tabs(shop) as responses:
        output = shop.deploy(site("v2"))
    assert {response for response in responses if response.status != 200} == {_UNKNOWN_ACTION}
    assert (shop.releases()[0]["State"], served_version(shop)) == ("succeeded", "v2")
    assert _WORSE not in output
    assert "WARNING" not in output


def test_release_whose_pages_give_500_is_reverted(shop: Shop) -> None:
    shop.deploy(site("v1"))
    with open_tabs(shop) as responses, visits(partial(load_page, shop), pause=0.5):
        assert_reverted(shop, site("v2", BROKEN="/orders,/cart"), r"GET /orders: \d+ of \d+ failed")
    assert (served_version(shop), responses[-1].status) == ("v1", 200)


def test_release_whose_home_page_gives_500_gets_no_visitor(shop: Shop) -> None:
    shop.deploy(site("v1"))
    with open_tabs(shop) as responses, visits(partial(load_page, shop), pause=0.5) as results:
        output = shop.deploy(site("v2", BROKEN=",".join(_PAGES)), exit_code=1)
    assert "it responds with status 500" in output
    assert "the table coupons does not exist" in output
    assert (shop.releases()[0]["State"], served_version(shop)) == ("reverted", "v1")
    assert (all(results), {response.status for response in responses}) == (True, {200})


def test_release_without_scripts_is_reverted_if_strict_and_else_reported(shop: Shop) -> None:
    shop.deploy(site("v1"))
    with open_tabs(shop), visits(partial(load_page, shop), pause=0.5):
        output = shop.deploy(site("v2-without-scripts"), "--strict", exit_code=1)
        assert "the release is strict" in output
        assert re.search(_MISSING_SCRIPT, output)
        assert (shop.releases()[0]["State"], served_version(shop)) == ("reverted", "v1")
        assert script_statuses(shop, send(shop, "GET", "/")) == {200}

        output = shop.deploy(site("v2-without-scripts"))
        assert re.search(rf"succeeded in \w+, but {_WORSE}", output)
        assert re.search(_MISSING_SCRIPT, output)
        assert (shop.releases()[0]["State"], served_version(shop)) == ("succeeded", "v2")
        assert f"was kept although {_WORSE}" in shop.cluster.pyswarm("m1", "explain")


def test_server_on_its_hostname_is_named_and_the_advice_cures_it(shop: Shop) -> None:
    """The order of /etc/hosts decides whether the task never gets ready, or refuses only the other services."""

    def client_gets_page() -> bool:
        fetch = "fetch('http://web:3000').then(response => console.log(response.status))"
        return shop.cluster.pyswarm("m1", "exec", "shop_client", "node", "-e", fetch, check=False).strip() == "200"

    client = {"client": {"image": "nextjs", "command": ["sleep", "infinity"], "init": True}}
    explain = partial(shop.cluster.pyswarm, "m1", "explain", check=False)
    shop.write({"web": nextjs("v1"), **client})
    command = shop.start("deploy", "--resolve-image=never", "--timeout=60s", "--rollback-on-failure=false", "shop")
    print(output := command.communicate()[0])
    assert _CURE in output
    assert _CURE in explain()
    assert not (served_version(shop) and client_gets_page())

    # Until the switch, the old task may serve, and the progress lines then still have its finding.
    _, result = shop.deploy(site("v1") | client).split("Release 2 succeeded")
    assert _CURE not in result
    assert (served_version(shop), client_gets_page()) == ("v1", True)
    wait_for("the finding ends", lambda: _CURE not in explain())
