"""A web server that stays keeps its connections to a backend that a release replaces."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.gallery.changes import Source, write
from tests.e2e.gallery.programs import GRPCIO, SERVERS, cluster_with, grpc_front, grpc_server
from tests.e2e.gallery.stacks import STACKS, Bug
from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import HOST, Shop, steady_requests
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
DEPLOY = ("deploy", "--resolve-image=never", "shop")
MOVED = "shop_backend: open connections have moved to the new tasks"
WriteFiles = Callable[[Shop, str, bool], None]


def grpc_channel(shop: Shop, version: str, is_broken: bool) -> None:
    shop.write({"web": grpc_front("backend"), "backend": grpc_server(version, ["Browse"] if is_broken else [])})


def keep_alive_pool(shop: Shop, version: str, is_broken: bool) -> None:
    stack = next(stack for stack in STACKS if stack.name == "pool")
    write(stack, Source(version, bug=Bug.ERRORS if is_broken else None), shop.folder)
    (shop.folder / ".env").write_text(f"SITE={HOST}\n")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with cluster_with(SERVERS, GRPCIO, workers=1) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "shop")


def release(shop: Shop, before: str, after: str, exit_code: int) -> tuple[str, list[str]]:
    """Deploy the files under steady requests. Return the output and the failed requests."""
    with steady_requests(shop.cluster.host("m1").address, path="/orders") as requests:
        requests.wait_for(before)
        requests.failures.clear()
        output = shop.run(*DEPLOY, exit_code=exit_code)
        requests.wait_for(after)
    print(f"pools: {len(requests.failures)} requests failed, and {requests.bodies.total()} succeeded")
    return output, requests.failures


@pytest.mark.parametrize("write_files", [grpc_channel, keep_alive_pool])
def test_watch_sees_the_pool_and_a_revert_takes_it_back(shop: Shop, write_files: WriteFiles) -> None:
    write_files(shop, "v1", False)
    shop.run(*DEPLOY)
    shop.wait_until_open("backend")

    write_files(shop, "v2", False)
    output, failures = release(shop, "v1", "v2", exit_code=0)
    assert MOVED in output
    assert len(failures) <= 1, "only a request that meets the server's own shutdown may fail"
    assert len(shop.running("backend")) == 1

    write_files(shop, "v3", True)
    release(shop, "v2", "v2", exit_code=1)
    wait_for("the new task has stopped", lambda: len(shop.running("backend")) == 1)
