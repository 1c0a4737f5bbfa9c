"""What `deploy` and `plan` do when the tag of a database has moved."""

import json
import os
from pathlib import Path

import pytest

from tests.support.commands.pyswarm_cli import COMMAND, on_a_terminal

ONLY_CAUSE = "! shop_db restarts only because the registry has a newer image for postgres:17"
QUESTION = "Keep the present image of shop_db?"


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


async def test_script_gets_the_newer_image_and_the_cause(shop: Shop, pyswarm):
    assert ONLY_CAUSE in (await pyswarm.run("stack", "plan", *shop.arguments)).stderr
    errors = (await pyswarm("stack", "deploy", *shop.arguments)).stderr
    assert (ONLY_CAUSE in errors, QUESTION in errors, "web:1" in errors) == (True, False, False)
    assert shop.digit() == "2"


async def test_tag_is_not_called_the_only_cause_beside_another_change(shop: Shop, pyswarm):
    shop.write(environment={"A": "b"})
    errors = (await pyswarm("stack", "deploy", *shop.arguments)).stderr
    assert "! shop_db also changes its image, because the registry has a newer image" in errors


@pytest.mark.parametrize(
    ("db", "flags", "digit"),
    [
        ({}, ["--moved-tags=keep"], "1"),
        ({"pull_policy": "missing"}, [], "1"),
        ({"pull_policy": "if_not_present", "environment": {"A": "b"}}, [], "1"),
        ({"pull_policy": "missing", "image": "postgres:18"}, [], "2"),
        ({"pull_policy": "missing"}, ["--moved-tags=update"], "2"),
        ({"pull_policy": "missing"}, ["--release-policy=swarm"], "2"),
    ],
)
async def test_file_and_flag_choose_the_image(shop: Shop, pyswarm, db, flags, digit: str):
    shop.write(**db)
    await pyswarm("stack", "deploy", *shop.arguments, *flags)
    assert (shop.digit(), shop.digit("web")) == (digit, "2")


async def test_plan_mentions_the_newer_image_that_is_not_taken(shop: Shop, pyswarm):
    shop.write(pull_policy="missing")
    assert "newer image" not in (await pyswarm("stack", "deploy", *shop.arguments)).stderr
    plan = await pyswarm("stack", "plan", *shop.arguments)
    assert plan.stdout == "No changes.\n"
    assert "note: shop_db keeps its image, although the registry has a newer image for postgres:17" in plan.stderr


@pytest.mark.parametrize(("keys", "digit"), [(b"\n", "1"), (b"n\n", "2")])
async def test_person_at_a_terminal_is_asked(shop: Shop, pyswarm, keys: bytes, digit: str):
    async with pyswarm.on_a_terminal("stack", "deploy", *shop.arguments) as terminal:
        await terminal.shows(QUESTION)
        terminal.press(keys)
        assert await terminal.ended() == 0
    assert shop.digit() == digit


@pytest.mark.parametrize(
    ("variables", "flags", "db"),
    [({"CI": "true"}, [], {}), ({}, ["--moved-tags=update"], {}), ({}, [], {"pull_policy": "always"})],
)
async def test_no_question_in_ci_or_after_a_choice(shop: Shop, socket_path: Path, variables, flags, db):
    shop.write(**db)
    environment = {"PATH": os.environ["PATH"], "PYSWARM_HOST": f"unix://{socket_path}", "HOME": str(socket_path.parent)}
    command = [*COMMAND, "stack", "deploy", *shop.arguments, *flags]
    async with on_a_terminal(command, environment | variables) as terminal:
        assert await terminal.ended() == 0
    assert (QUESTION in terminal.text, shop.digit()) == (False, "2")
