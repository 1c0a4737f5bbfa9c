"""Under traffic, a version that gives wrong pages with the status 200 fails its smoke test before a visitor sees it."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.shop import SERVE, Shop, cgi, safe_cluster, script, web

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(900)]
PROXY = cgi('echo; echo "$VERSION $(wget -qO- http://api/) $(wget -qO- http://rr/)"')
TEST = """
cat /run/secrets/token; echo
page=$(wget -qO- http://web/); echo got $page
sleep $PAUSE
! echo $page | grep -q wrong
"""


def stack(version: str, api: str, replicas: int, node: str, pause: int = 1) -> dict[str, Any]:
    """Return a proxy with two backends, one of them without a virtual IP, and a test on `node`."""
    watch = {"update_config": {"monitor": "2s"}}
    backend = {"environment": {"VERSION": api}, "expose": [80], "init": True}
    return {
        "api": script(SERVE, deploy={"replicas": 2, **watch}, **backend),
        "rr": script(SERVE, deploy={"replicas": 2, "endpoint_mode": "dnsrr", **watch}, **backend),
        "web": web(version, PROXY, init=True, depends_on=["api", "rr"], deploy={"replicas": replicas, **watch}),
        "smoke": script(
            TEST,
            environment={"PAUSE": pause},
            depends_on=["web"],
            secrets=["token"],
            deploy={"placement": {"constraints": [f"node.hostname=={node}"]}},
            **{"x-smoke-test": {"timeout": "8s"}},
        ),
    }


def test_wrong_pages_reach_no_visitor(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("very-secret")
    secrets = {"token": {"file": "token"}}
    with safe_cluster(managers=1) as cluster:
        shop = Shop(cluster, tmp_path)
        shop.deploy(stack("1", "a", 2, "m1"), secrets=secrets)
        with shop.requests() as requests:
            requests.wait_for("1 a a")
            output = shop.deploy(stack("2", "wrong", 2, "w1"), secrets=secrets, exit_code=1)
            assert "    | ***\n    | got 2 wrong wrong\n" in output
            assert "Release 2 was reverted: release 1 serves" in output
            output = shop.deploy(stack("3", "b", 2, "m1", pause=600), secrets=secrets, exit_code=1)
            assert "has not ended within 8s" in output
            assert "    | ***\n    | got 3 b b\n" in output
            output = shop.deploy(stack("4", "c", 1, "w1"), secrets=secrets)
            assert "shop_web: stop-first" in output
            assert "shop_smoke: passed" in output
            requests.wait_for("4 c c")
        assert requests.failures == []
        assert [page for page in requests.bodies if "wrong" in page or "b" in page] == []
        assert "got 4 c c" in shop.run("run", "shop_smoke")
        assert "| got 2 wrong wrong" in shop.run("releases", "shop")
