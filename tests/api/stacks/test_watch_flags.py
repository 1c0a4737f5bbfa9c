"""What `--until-live` and `--strict` send, show and refuse."""

from dataclasses import replace

import pytest

from core.model import Release
from core.model.requests import Evidence, Regression, RequestOutcome
from tests.api.stacks.shop import LONG_WATCH, Shop
from tests.support.memory.memory_cluster import HOUR


def release(shop: Shop, number: int) -> Release:
    return shop.cluster.store.named(Release, f"shop/{number}")


async def end_watch(shop: Shop) -> None:
    shop.cluster.clock.advance(2 * HOUR)
    await shop.cluster.run(f"wakes-the-controllers-{shop.cluster.clock.now()}")


async def test_until_live_leaves_the_watch_to_the_cluster(shop: Shop):
    done = await shop.deploy(2, "--until-live", **LONG_WATCH)
    assert (done.exit, done.stderr, release(shop, 2).state) == (0, "", "running")
    assert "shop_web: live\nRelease 2 is live: the cluster watches it for 1h" in done.stdout
    assert "succeeded" not in done.stdout
    await end_watch(shop)
    assert release(shop, 2).state == "succeeded"


@pytest.mark.parametrize("command", [("restart", "shop", "shop_web"), ("rollback", "shop")])
async def test_other_commands_take_until_live(shop: Shop, command: tuple[str, ...]):
    for version in (2, 3):
        await shop.deploy(version, "--until-live", **LONG_WATCH)
        await end_watch(shop)
    assert "Release 4 is live" in (await shop.pyswarm("stack", *command, "--until-live")).stdout
    assert release(shop, 4).state == "running"


async def test_until_live_reports_a_release_that_fails_before_it_serves(shop: Shop):
    unplaceable = {"deploy": {"placement": {"constraints": ["node.labels.disk==ssd"]}}}
    failed = await shop.deploy(2, "--until-live", "--timeout=10s", **unplaceable)
    assert (failed.exit, "was reverted" in failed.stderr, "is live" in failed.stdout) == (1, True, False)


async def test_strict_reaches_the_leader(shop: Shop):
    assert (await shop.deploy(2, "--strict")).exit == 0
    assert release(shop, 2).options.is_strict


@pytest.mark.parametrize(
    ("flags", "error"),
    [
        (("--strict", "--accept-errors"), "--strict cannot be used with --accept-errors"),
        (("--strict", "--release-policy=swarm"), "--strict needs the watch"),
        (("--until-live", "--detach"), "--until-live cannot be used with --detach"),
    ],
)
async def test_flag_that_could_have_no_effect_is_refused(shop: Shop, flags: tuple[str, ...], error: str):
    refused = await shop.deploy(2, *flags)
    assert (refused.exit > 0, error in refused.stderr, shop.image()) == (True, True, "app:1")


async def test_strict_is_refused_without_a_release_of_its_own(shop: Shop):
    await shop.deploy(2, "--detach", **LONG_WATCH)
    assert "already deploys these files, without --strict" in (await shop.deploy(2, "--strict", **LONG_WATCH)).stderr


async def test_release_with_worse_paths_keeps_its_state_and_is_named(shop: Shop):
    await shop.deploy(2, "--detach", **{"x-routes": [{"host": "shop.test", "port": 80}]})
    lost = Regression("shop.test/", "GET /main.js", RequestOutcome.CLIENT_ERROR, 9, 9, 0, 20)
    watch = replace(release(shop, 2).watch, evidence=Evidence(30, 2, 1, (lost,)))
    await shop.cluster.write(lambda tx: tx.change(release(shop, 2), watch=watch, state="succeeded"))
    listed = await shop.pyswarm("stack", "releases", "--format", "{{.Release}} {{.State}} {{.KeptWorse}}", "shop")
    assert listed.stdout == "2 succeeded yes\n1 succeeded \n"
    assert "Release 2 succeeded, but paths became worse" in (await shop.pyswarm("stack", "releases", "shop")).stderr
    for command in (("status",), ("stack", "explain", "shop")):
        result = await shop.pyswarm.run(*command)
        shown = result.stdout + result.stderr
        assert ("release 2 was kept although paths became worse" in shown, "main.js" in shown) == (True, False), shown
