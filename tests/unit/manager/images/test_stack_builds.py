"""The builds of a stack are deleted after its removal, and when its team reaches the quota."""

import pytest

from core.clock import SECOND
from core.docker.images import BUILD_INPUTS, KEPT_BUILDS, MIN_AGE, engine_name, reference_of
from core.errors import FailedPrecondition, PermissionDenied
from core.model import Image, Quota
from core.settings.releases import State
from manager.images.usage import unused_images
from manager.rules.releases import releases_of, restorable
from manager.teams.old_images import make_room
from manager.teams.quota import within_quota
from tests.support.memory.releases import server
from tests.support.memory.shop import Shop
from tests.support.memory.shop_team import new_world, set_team, team
from tests.support.memory.stored_images import image_spec, push_to

HOUR = 3600


def room_for(builds):
    """Return a quota for the shared base layer and so many builds."""
    return Quota(image_bytes=((200 + builds) << 20) + 10_000)


class Builds(Shop):
    def limit(self, builds):
        set_team(self, team(stacks=("shop", "shop-pr"), allow=("network:bridge",), quota=room_for(builds)))

    def push(self, version, name="shop/web", by_hand=False):
        spec = image_spec(name, version, {} if by_hand else {BUILD_INPUTS: ""})

        def add(tx):
            self.warnings = make_room(tx, spec, self.now)
            with within_quota(tx, name):
                push_to(tx, spec, next(iter(tx.nodes())).id, self.now, tag=str(version))

        self.wait(1)
        self.write(add)
        self.wait(1)
        return reference_of(spec)

    def release(self, *versions, **fields):
        for version in versions:
            assert self.deploy(server("shop_web", self.push(version)), **fields).state == State.SUCCEEDED

    def remove(self):
        self.remove_service(self.named("shop_web").id)
        self.run(2)

    def versions(self):
        return sorted(int(image.tags[0]) for image in self.store.all(Image))


@pytest.fixture
def shop():
    return Builds()


@pytest.mark.parametrize("is_removed_early", [False, True])
def test_builds_of_a_preview_go_with_it_but_images_pushed_by_hand_stay(shop, is_removed_early):
    shop.push(9, "shop/tool", by_hand=True)
    shop.release(1, 2, ttl=120 * SECOND)
    if is_removed_early:
        shop.remove()
    shop.run(130)
    shop.wait(2 * HOUR)
    assert shop.versions() == [9]


def test_pushed_tags_outlast_the_clean_up_and_a_full_disk(shop):
    versions = list(range(KEPT_BUILDS + 2))
    for version in versions:
        shop.push(version, by_hand=True)
    shop.wait(100 * HOUR)
    assert shop.versions() == versions
    assert unused_images(shop.store, shop.now, needs_space=True) == []


def test_builds_of_another_removed_stack_stay_for_three_days_or_until_a_prune(shop):
    shop.release(1, 2)
    shop.wait(100 * HOUR)
    shop.remove()
    shop.wait(71 * HOUR)
    assert len(unused_images(shop.store, shop.now)) == 2
    shop.wait(2 * HOUR)
    assert shop.versions() == []


def test_full_disk_does_not_take_the_build_of_a_first_deployment(shop):
    shop.push(1)
    assert unused_images(shop.store, shop.now, MIN_AGE, KEPT_BUILDS, needs_space=True) == []


def test_oldest_release_gives_up_its_image_at_the_quota(shop):
    shop.limit(3)
    shop.release(1, 2, 3)
    shop.push(4)
    assert shop.versions() == [2, 3, 4]
    deleted = engine_name(reference_of(image_spec("shop/web", 1)))
    assert shop.warnings == [
        f"to stay within the quota of team shop, the push of shop/web has deleted {deleted}",
        "release 1 of stack shop can no longer be restored",
    ]
    assert [item.number for item in restorable(shop.store, releases_of(shop.store, "shop"))] == [3, 2]
    with pytest.raises(FailedPrecondition, match="no longer kept: choose 3, 2"):
        shop.send(is_rollback=True, rollback_to=1)


def test_unused_builds_go_first_but_not_tagged_images_pushed_by_hand(shop):
    shop.limit(5)
    shop.push(9, "shop/tool", by_hand=True)
    shop.release(1, 2)
    shop.push(3)
    shop.release(4, 5)
    assert shop.versions() == [1, 2, 4, 5, 9]


@pytest.mark.parametrize("name", ["shop/web", "shop-pr/web"])
def test_push_keeps_the_image_for_the_rollback_of_a_stack(shop, name):
    shop.limit(2)
    shop.release(1, 2)
    with pytest.raises(PermissionDenied, match=r"quota.*room for three versions"):
        shop.push(3, name)
    assert shop.versions() == [1, 2]
    assert shop.deploy(is_rollback=True).state == State.SUCCEEDED


def test_only_the_same_stack_takes_the_image_of_an_old_previous_spec(shop):
    shop.limit(2)
    shop.release(1, 2)
    shop.deploy(shop.named("shop_web").spec, server("shop_api", shop.named("shop_web").spec.task.container.image))
    with pytest.raises(PermissionDenied, match="quota"):
        shop.push(3, "shop-pr/web")
    shop.push(3)
    assert shop.versions() == [2, 3]
    assert shop.named("shop_web").previous_spec is None
    assert shop.warnings[-1] == "`pyswarm service rollback shop_web` is no longer possible"


@pytest.mark.parametrize("is_sent", [False, True])
def test_push_takes_no_image_from_a_deployment_in_progress_or_from_its_revert(shop, is_sent):
    shop.limit(2)
    shop.release(1)
    image = shop.push(2)
    if is_sent:
        shop.send(server("shop_web", image))
        shop.run(5)
    with pytest.raises(PermissionDenied, match="quota"):
        shop.push(3, "shop/api")
    assert shop.versions() == [1, 2]


async def test_control_api_makes_room():
    world = await new_world(team(quota=room_for(1)))
    await world.control.add_image(image_spec("shop/web", 1), "n")
    world.clock.advance(2 * MIN_AGE)
    added = await world.control.add_image(image_spec("shop/web", 2), "n")
    assert [image.id for image in world.store.all(Image)] == [added.id]
    assert "has deleted pyswarm.invalid/shop/web:sha-" in added.warnings[0]
