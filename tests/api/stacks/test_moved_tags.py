"""What `deploy` and `plan` do when the tag of a database has moved."""

import json
from pathlib import Path

import pytest

ONLY_CAUSE = "! shop_db restarts only because the registry has a newer image for postgres:17"
UPDATE = "--moved-tags=update"


class Shop:
    def __init__(self, cluster, engine, folder: Path) -> None:
        self._cluster = cluster
        self._engine = engine
        self._file = folder / "compose.yaml"
        self.arguments = ("--release-policy=safe", "-c", str(self._file), "shop")

    def write(self, **db: object) -> None:
        services = {"db": {"image": "postgres:17", **db}, "web": {"image": "web:1"}}
        self._file.write_text(json.dumps({"services": services}))

    def publish(self, digit: str) -> None:
        for image in ("postgres:17", "postgres:18", "web:1"):
            self._engine.responses[f"/distribution/{image}/json"] = {"Descriptor": {"digest": f"sha256:{digit * 64}"}}

    def digit(self, key: str = "db") -> str:
        return self._cluster.store.service_by_name(f"shop_{key}").spec.task.container.image[-1]


@pytest.fixture
async def shop(pyswarm, cluster, engine, tmp_path: Path) -> Shop:
    """Return a deployed stack, all of whose tags have moved since."""
    shop = Shop(cluster, engine, tmp_path)
    shop.write()
    shop.publish("1")
    await pyswarm("stack", "deploy", *shop.arguments)
    shop.publish("2")
    return shop


async def test_update_names_the_tag_as_its_cause(shop: Shop, pyswarm):
    assert ONLY_CAUSE in (await pyswarm.run("stack", "plan", UPDATE, *shop.arguments)).stderr
    errors = (await pyswarm("stack", "deploy", UPDATE, *shop.arguments)).stderr
    assert (ONLY_CAUSE in errors, "web:1" in errors) == (True, False)
    assert shop.digit() == "2"


async def test_tag_is_not_called_the_only_cause_beside_another_change(shop: Shop, pyswarm):
    shop.write(environment={"A": "b"})
    errors = (await pyswarm("stack", "deploy", UPDATE, *shop.arguments)).stderr
    assert "! shop_db also changes its image, because the registry has a newer image" in errors


@pytest.mark.parametrize(
    ("db", "flags", "digit"),
    [
        ({}, [], "1"),
        ({"environment": {"A": "b"}}, [], "1"),
        ({"pull_policy": "missing"}, [], "1"),
        ({"pull_policy": "if_not_present"}, [], "1"),
        ({"pull_policy": "always"}, [], "2"),
        ({"pull_policy": "always"}, ["--moved-tags=keep"], "1"),
        ({"pull_policy": "missing"}, [UPDATE], "2"),
        ({"image": "postgres:18"}, [], "2"),
        ({}, ["--release-policy=swarm"], "2"),
    ],
)
async def test_file_and_flag_choose_the_image(shop: Shop, pyswarm, db, flags, digit: str):
    shop.write(**db)
    await pyswarm("stack", "deploy", *shop.arguments, *flags)
    assert (shop.digit(), shop.digit("web")) == (digit, "2")


async def test_plan_mentions_the_newer_image_that_is_not_taken(shop: Shop, pyswarm):
    assert "newer image" not in (await pyswarm("stack", "deploy", *shop.arguments)).stderr
    plan = await pyswarm("stack", "plan", *shop.arguments)
    assert plan.stdout == "No changes.\n"
    assert "note: shop_db keeps its image, although the registry has a newer image for postgres:17" in plan.stderr


async def test_terminal_keeps_the_image_without_a_question(shop: Shop, pyswarm):
    async with pyswarm.on_a_terminal("stack", "deploy", *shop.arguments) as terminal:
        assert await terminal.ended() == 0
    assert (shop.digit(), shop.digit("web")) == ("1", "2")
