"""The record that earlier versions stored for a deployment without a release becomes a release."""

import json
import zlib
from base64 import b64encode
from functools import partial
from typing import Any

import aiohttp
import pytest

from core.model import Release
from core.settings.labels import STACK
from core.settings.releases import State
from manager.rules.releases import expiry_of, releases_of
from manager.state_migrations.stack_records import convert_stack_records
from pyswarm.daemon.wire.service import read_service_spec
from tests.api.stacks.shop import LONG_WATCH, Shop
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

RECORD = "shop.before-last-change"
OWN = {"Name": "shop_x", "Labels": {STACK: "shop"}, "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}}

convert = partial(convert_stack_records, read_spec=read_service_spec)


def record_of(specs: dict[str, Any]) -> bytes:
    return zlib.compress(json.dumps({"specs": specs, "is_finished": True, "undone": {}}).encode())


async def store_record(session: aiohttp.ClientSession, *versions: bytes) -> None:
    first, *others = (b64encode(data).decode() for data in versions)
    body = {"Name": RECORD, "Labels": {STACK: "shop"}, "Data": first}
    await session.post("http://d/configs/create", json=body, raise_for_status=True)
    for data in others:
        await session.post(f"http://d/pyswarm/configs/{RECORD}/versions", json={"Data": data}, raise_for_status=True)


async def shown_specs(session: aiohttp.ClientSession) -> dict[str, Any]:
    async with session.get("http://d/services") as response:
        return {service["Spec"]["Name"]: service["Spec"] for service in await response.json()}


async def create(pyswarm: PyswarmCli, name: str, *flags: str) -> None:
    await pyswarm("service", "create", "-d", "--no-resolve-image", f"--name={name}", f"-l{STACK}=shop", *flags, "app:1")


async def test_rollback_undoes_the_recorded_deployment(
    pyswarm: PyswarmCli, cluster: MemoryCluster, session: aiohttp.ClientSession
):
    await pyswarm("secret", "create", "shop_key", "-", stdin="key")
    await create(pyswarm, "shop_db")
    await create(pyswarm, "shop_web")
    await create(pyswarm, "shop_old", "--secret=shop_key", "--publish=80:80")
    before = await shown_specs(session)
    await pyswarm("service", "update", "-d", "--no-resolve-image", "--image=app:2", "shop_web")
    await pyswarm("service", "rm", "shop_old")
    await create(pyswarm, "shop_new")
    changed = {"shop_web": before["shop_web"], "shop_old": before["shop_old"], "shop_new": None}
    await store_record(session, record_of({"shop_db": None}), record_of(changed))
    after, tasks = await shown_specs(session), cluster.tasks

    await cluster.write(convert)
    (release,) = cluster.store.all(Release)
    assert (list(cluster.store.configs()), cluster.tasks) == ([], tasks)
    assert next(iter(cluster.store.secrets())).id in release.earlier_pins
    assert "without a release" in (await pyswarm("stack", "releases", "shop")).stdout
    for expected in (before, after):
        await pyswarm("stack", "rollback", "shop")
        assert await shown_specs(session) == expected


async def test_record_follows_the_releases_keeps_the_ttl_and_is_converted_once(
    shop: Shop, session: aiohttp.ClientSession
):
    await shop.pyswarm("stack", "rm", "shop")
    assert (await shop.deploy(2, "--ttl=1000h")).exit == 0
    store, before = shop.cluster.store, await shown_specs(session)
    await shop.pyswarm("service", "update", "-d", "--no-resolve-image", "--image=app:3", "shop_web")
    await store_record(session, record_of({"shop_web": before["shop_web"]}))
    expiry, (record,) = expiry_of(store, "shop"), store.configs()

    await shop.cluster.write(convert)
    await shop.cluster.write(lambda tx: tx.create(record))  # as after a crash before the record's deletion
    await shop.cluster.write(convert)
    assert [release.number for release in releases_of(store, "shop")] == [2, 1]
    assert (expiry_of(store, "shop").at, list(store.configs())) == (expiry.at, [])
    await shop.pyswarm("stack", "rollback", "shop")
    assert shop.image() == "app:2"


async def test_running_restart_stays_the_newest_release(shop: Shop, session: aiohttp.ClientSession):
    await shop.pyswarm("stack", "rm", "shop")
    await shop.deploy(1, **LONG_WATCH)
    await shop.pyswarm("stack", "restart", "--detach", "shop_web")
    await store_record(session, record_of({"shop_x": OWN}))
    await shop.cluster.write(convert)
    restart, converted, _ = releases_of(shop.cluster.store, "shop")
    assert (restart.state, restart.options.is_restart, converted.state) == (State.RUNNING, True, State.SUCCEEDED)


@pytest.mark.parametrize(
    "data",
    [
        b"a config of the user",
        zlib.compress(b"[]"),
        record_of({"shop_x": {"Name": "shop_x"}}),
        record_of({"shopping_x": OWN | {"Name": "shopping_x"}}),
        record_of({"shop_x": OWN | {"name": "blog_x"}}),
        record_of({"shop_x": OWN | {"Labels": {STACK: "blog"}}}),
        record_of({"blog_x": None}),
    ],
    ids=["no record", "no object", "no spec", "other prefix", "other name", "other label", "other removal"],
)
async def test_config_that_no_rollback_could_use_stays(cluster: MemoryCluster, session: aiohttp.ClientSession, data):
    await session.post("http://d/services/create", json=OWN, raise_for_status=True)
    await store_record(session, data)
    index = cluster.store.index
    await cluster.write(convert)
    assert cluster.store.index == index
