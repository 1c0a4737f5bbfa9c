"""Stacks that fill several log entries, and stacks above the limits."""

import asyncio
import json
from typing import Any

import aiohttp
import pytest

from core.limits import MAX_DATA, MAX_STACK_SERVICES, MAX_STACK_SIZE
from core.model import Release
from core.settings.labels import STACK
from pyswarm.cli.stack.plan import CHANGES
from pyswarm.daemon.http.request import MAX_BODY
from raft import MAX_COMMAND
from tests.api.stacks.shop import Shop, large_services

BUILT = {"built": {"build": "."}}


def add_to_file(shop: Shop, services: dict[str, Any], **sections: Any) -> None:
    known = json.loads(shop.file.read_text())["services"]
    shop.file.write_text(json.dumps({"services": known | services, **sections}))


@pytest.mark.slow
async def test_large_stack_is_a_release_that_its_failed_migration_stops(shop: Shop):
    def write(version: int, **web: object) -> None:
        shop.write(version, migrates=True, **web)
        add_to_file(shop, large_services(28))

    write(2, **{"x-routes": [{"host": "shop.test", "port": 80}]})
    assert shop.file.stat().st_size > MAX_BODY
    assert (await shop.pyswarm.run("stack", "plan", *shop.command[2:])).exit == CHANGES
    write(3)
    deploying = asyncio.create_task(shop.pyswarm.run(*shop.command))
    for _ in range(3):
        await shop.end_migration("task: non-zero exit (1)")
    failed = await deploying
    assert (failed.exit, "Release 2 was reverted" in failed.stderr, shop.image()) == (1, True, "app:1"), failed.stderr
    assert len(shop.cluster.store.named(Release, "shop/2").specs) > MAX_COMMAND


@pytest.mark.slow
async def test_large_stack_stops_and_starts(shop: Shop):
    add_to_file(shop, large_services(18))
    await shop.pyswarm(*shop.command)
    for command, is_stopped in (("stop", True), ("start", False)):
        await shop.pyswarm("stack", command, "shop")
        assert [service.is_stopped for service in shop.cluster.services.values()] == [is_stopped] * 20


@pytest.mark.parametrize("command", ["plan", "deploy"])
@pytest.mark.release
async def test_command_refuses_too_many_services_before_it_builds(shop: Shop, command: str):
    add_to_file(shop, BUILT | {f"s{number}": {"image": "app"} for number in range(MAX_STACK_SERVICES - 2)})
    index = shop.cluster.store.index
    refused = await shop.pyswarm.run("stack", command, *shop.command[2:])
    assert refused.stderr == "stack shop would have 10,001 services, and a stack can have 10,000: split it\n"
    assert (refused.exit, refused.stdout, shop.cluster.store.index) == (1, "", index)


@pytest.mark.slow
async def test_command_refuses_too_many_bytes_before_it_builds(shop: Shop):
    size = MAX_DATA["config"] - 1
    shop.file.with_name("large").write_bytes(bytes(size))
    configs = {f"c{number}": {"file": "large"} for number in range(MAX_STACK_SIZE // size + 1)}
    add_to_file(shop, {"built": {"build": ".", "configs": list(configs)}}, configs=configs)
    index = shop.cluster.store.index
    refused = await shop.pyswarm.run(*shop.command)
    assert "and a stack can have 32MiB: split it" in refused.stderr
    assert (refused.exit, refused.stdout, shop.cluster.store.index) == (1, "", index)


@pytest.mark.parametrize(
    ("limit", "value", "message"),
    [
        ("core.settings.stacks.MAX_STACK_SERVICES", 2, "stack shop would have 3 services, and a stack can have 2"),
        ("core.settings.stacks.MAX_STACK_SIZE", 200, "and a stack can have 200B"),
        ("pyswarm.daemon.http.request._MAX_LARGE_BODY", 50, "a release's request can have 50B: split the stack"),
    ],
)
async def test_daemon_refuses_a_stack_that_would_grow_too_large(
    shop: Shop, session: aiohttp.ClientSession, monkeypatch: pytest.MonkeyPatch, limit: str, value: int, message: str
):
    monkeypatch.setattr(limit, value)
    spec = {"Name": "shop_new", "Labels": {STACK: "shop"}, "TaskTemplate": {"ContainerSpec": {"Image": "app"}}}
    index = shop.cluster.store.index
    async with session.post("http://d/pyswarm/stacks/shop/releases", json={"Services": [{"Spec": spec}]}) as response:
        assert message in (await response.json())["message"]
    assert (response.status, shop.cluster.store.index) == (413, index)
