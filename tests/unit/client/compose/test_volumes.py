"""Volumes in compose files: their settings, their names, and the order of the services that share them."""

import pytest

from pyswarm.client.compose.document import StackError
from pyswarm.client.compose.load import load
from pyswarm.client.compose.services import service_body
from pyswarm.client.deployment.prerequisites import in_order

DATABASE = """services:
  db: {image: x, volumes: ["data:/d"]}
volumes:
  data:
"""


def bodies(text: str) -> list[dict]:
    stack = load(["-"], {}, text)
    return [service_body(stack, "shop", key) for key in stack.services]


def mount_of(text: str) -> dict:
    return bodies(text)[0]["TaskTemplate"]["ContainerSpec"]["Mounts"][0]


@pytest.mark.parametrize(
    ("labels", "message"),
    [
        ("team: shop\n      pyswarm.volume.placement: stay", "invalid volume label .*: use pin, move, prefer or any"),
        ("- team=shop\n      - pyswarm.volume.bakup=nas", "unknown volume label .*did you mean pyswarm.volume.backup"),
    ],
)
def test_invalid_setting_is_refused_with_its_line(labels, message):
    with pytest.raises(StackError, match=f"^standard input:7.*volumes.data.labels: {message}"):
        bodies(f"{DATABASE}    labels:\n      {labels}\n")


def test_backup_takes_a_cron_schedule_without_quotes():
    plan = "nas cron=*/30 2,14 * * * timezone=Europe/Berlin"
    mount = mount_of(f"{DATABASE}    labels:\n      pyswarm.volume.backup: {plan}\n")
    assert mount["VolumeOptions"]["Labels"]["pyswarm.volume.backup"] == plan


def test_setting_of_an_external_volume_is_refused_with_the_command_that_sets_it():
    with pytest.raises(StackError, match="use `pyswarm volume update`"):
        bodies(f"{DATABASE}    external: true\n    labels: {{pyswarm.volume.standby: 5m}}")


def test_name_keeps_its_template():
    assert mount_of(DATABASE + '    name: "data-{{.Task.Slot}}"')["Source"] == "data-{{.Task.Slot}}"


def order(**services: str) -> list[str]:
    lines = [f"  {name}: {{image: x, {keys}}}" for name, keys in services.items()]
    found = bodies("\n".join(["services:", *lines, "volumes: {data: , other: }"]))
    return [name.removeprefix("shop_") for name in in_order(found)]


ONE = "volumes: ['data:/d']"
MANY = f"{ONE}, deploy: {{replicas: 3}}"


def test_service_with_one_replica_is_created_before_others_that_share_its_volume():
    assert order(web=MANY, agent=f"{ONE}, deploy: {{mode: global}}", db=ONE) == ["db", "web", "agent"]


def test_services_with_different_volumes_keep_their_order():
    assert order(web=MANY, db="volumes: ['other:/d']") == ["web", "db"]


def test_dependencies_of_the_service_with_one_replica_come_first_too():
    assert order(web=MANY, log="user: a", db=f"{ONE}, depends_on: [log]") == ["log", "db", "web"]


def test_depends_on_takes_precedence_over_a_shared_volume():
    assert order(web=MANY, api="depends_on: [web]", db=f"{ONE}, depends_on: [api]") == ["web", "api", "db"]
