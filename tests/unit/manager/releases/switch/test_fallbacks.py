"""During a switch or a rename, the routers know the version without the clients as a fallback for assets."""

import pytest

from core.settings.releases import State
from tests.support.memory.site import Site, app

OLD = ["web:1"] * 2
NEW = ["web:2"] * 2


@pytest.fixture
def site() -> Site:
    site = Site()
    site.deploy(app("web", "web:1", 2, host="shop.test"))
    assert site.fallback_of_route() == []
    return site


@pytest.mark.parametrize("name", ["web", "renamed"])
def test_old_tasks_are_the_fallback_until_they_stop(site: Site, name: str):
    old_ids = sorted(task.id for task in site.running(site.named("web").id))
    site.send(app(name, "web:2", 2, host="shop.test"), prune=True)
    site.run(5)
    assert (site.of_route(), site.fallback_of_route(), site.unrouted) == (NEW, OLD, [])
    assert site.finish(2).state == State.SUCCEEDED
    assert (site.of_route(), site.fallback_of_route(), sorted(site.unrouted)) == (NEW, [], old_ids)


@pytest.mark.parametrize("name", ["web", "renamed"])
def test_revert_leaves_no_fallback(site: Site, name: str):
    release = site.deploy(app(name, "fails:10", 2, host="shop.test"), prune=True)
    assert (release.state, site.of_route(), site.fallback_of_route()) == (State.REVERTED, OLD, [])


def test_service_that_stays_after_an_interrupted_rename_is_no_fallback(site: Site):
    site.send(app("renamed", "web:2", 2, host="shop.test"), prune=True)
    site.run(5)
    site.deploy(app("renamed", "web:2", 2, host="shop.test"))
    assert site.running_images("web") == OLD
    assert (site.of_route(), site.fallback_of_route()) == (NEW, [])
