"""Releases whose client is killed, whose leader loses power, or whose stack others change meanwhile."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from core.settings.releases import ACTIVE
from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.lab.shop import SERVE, Shop, safe_cluster, script, web, with_migration
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

ON_WORKER = {"placement": {"constraints": ["node.role==worker"]}}
"""Tasks must outlive the managers that lose power."""
GATED = "until [ -e /tmp/go ]; do sleep 1; done"
"""A migration that runs until `finish_migration`."""
CRASHING = SERVE.replace("exec httpd -f", "httpd") + "; sleep 10; exit 9"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with safe_cluster() as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    shop = Shop(cluster, tmp_path)
    shop.deploy(stack("1", "true"))
    yield shop
    shop.run("rm", "shop")


def stack(version: str, migration: str, text: str = SERVE) -> dict[str, Any]:
    services = with_migration(web(version, text, ports=["8080:80"]), f"{migration} # {version}")
    services["worker"] = script("exec sleep 9999", environment={"VERSION": version})
    return {name: service | {"deploy": ON_WORKER} for name, service in services.items()}


def release(shop: Shop, number: int) -> Any:
    releases = wait_for("the releases are listed", ignoring_errors(shop.releases))
    return next((item for item in releases if item["Number"] == number), {"State": ""})


def wait_for_state(shop: Shop, number: int, *states: str) -> None:
    wait_for(f"release {number} is {states}", lambda: release(shop, number)["State"] in states, 240)


def ended(shop: Shop, number: int) -> Any:
    wait_for(f"release {number} ends", lambda: release(shop, number)["State"] not in ("", *ACTIVE), 240)
    return release(shop, number)


def begin(shop: Shop, number: int, services: dict[str, Any]) -> Any:
    """Start a deployment, and return its process once the release is stored."""
    shop.write(services)
    process = shop.start("deploy", "--resolve-image=never", "shop")
    wait_for(f"release {number} is stored", lambda: release(shop, number)["State"])
    return process


def kill(process: Any) -> None:
    """Kill the command, which is a child of the process that has entered the host."""
    (child,) = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
    os.kill(int(child), signal.SIGKILL)
    process.communicate()


def replace_leader(cluster: Cluster) -> None:
    old = cluster.leader()
    cluster.host(old).poweroff()
    wait_for("another manager leads", lambda: cluster.leader() != old)
    cluster.host(old).poweron()
    is_back = ignoring_errors(lambda: cluster.nodes(old)[old]["ManagerStatus"]["Reachability"] == "reachable")
    wait_for("the old leader is back", is_back)


def migrations(shop: Shop, version: str) -> list[Any]:
    tasks = shop.cluster.tasks("shop_migrate")
    return [task for task in tasks if task["Spec"]["ContainerSpec"]["Args"][-1].endswith(f"# {version}")]


def wait_for_migration(shop: Shop, version: str) -> list[Any]:
    running = ignoring_errors(lambda: [task for task in migrations(shop, version) if _state(task) == "running"])
    return wait_for("the migration runs", running)


def finish_migration(shop: Shop, version: str) -> None:
    def has_completed() -> bool:
        shop.cluster.pyswarm("m1", "exec", running["ID"], "sh", "-c", "mkdir -p /tmp; touch /tmp/go", check=False)
        return "complete" in map(_state, migrations(shop, version))

    (running,) = wait_for_migration(shop, version)
    wait_for("the migration completes", ignoring_errors(has_completed))


def versions(shop: Shop, service: str) -> list[str]:
    tasks = shop.cluster.running(f"shop_{service}")
    return [task["Spec"]["ContainerSpec"]["Env"][0].removeprefix("VERSION=") for task in tasks]


def _state(task: Any) -> str:
    return task["Status"]["State"]


def test_release_is_carried_out_and_reverted_without_its_client_and_with_a_new_leader_in_each_state(shop: Shop) -> None:
    kill(begin(shop, 2, stack("2", GATED)))
    wait_for_migration(shop, "2")
    kill(begin(shop, 3, stack("3", GATED, CRASHING)))
    for state, version in (("waiting", "2"), ("running", "3"), ("reverting", "")):
        wait_for_state(shop, 3, state)
        replace_leader(shop.cluster)
        if version:
            finish_migration(shop, version)
    result = ended(shop, 3)
    assert (result["State"], result["Cause"]["Code"]) == ("reverted", "task-failed")
    assert [[_state(task) for task in migrations(shop, version)] for version in "23"] == [["complete"], ["complete"]]
    wait_for("release 1 serves", lambda: versions(shop, "web") == versions(shop, "worker") == ["1"])
    crashed = [task for task in shop.cluster.tasks("shop_web") if "(9)" in task["Status"].get("Err", "")]
    assert result["Cause"]["TaskID"] in {task["ID"] for task in crashed}


def test_failed_migration_changes_no_web_task_without_the_client_and_with_a_new_leader(shop: Shop) -> None:
    tasks = shop.running()
    kill(begin(shop, 2, stack("2", "sleep 8; exit 1")))
    wait_for_migration(shop, "2")
    replace_leader(shop.cluster)
    result = ended(shop, 2)
    assert (result["State"], result["Cause"]["Code"]) == ("reverted", "one-shot-failed")
    assert (shop.running(), [_state(task) for task in migrations(shop, "2")]) == (tasks, ["failed"] * 3)


def test_second_deployment_supersedes_the_first_and_their_migrations_do_not_overlap(shop: Shop) -> None:
    first = begin(shop, 2, stack("2", "sleep 15"))
    wait_for_migration(shop, "2")
    shop.deploy(stack("3", "true"))
    assert "superseded" in first.communicate()[0]
    assert first.returncode == 1
    (earlier,), (later,) = migrations(shop, "2"), migrations(shop, "3")
    assert _state(earlier) == "complete"
    assert earlier["Status"]["Timestamp"] < later["CreatedAt"]
    wait_for("release 3 serves", lambda: versions(shop, "web") == versions(shop, "worker") == ["3"])


def test_cancel_ends_a_hanging_migration_and_keeps_a_new_count(shop: Shop) -> None:
    process = begin(shop, 2, stack("2", "sleep 9999"))
    wait_for_migration(shop, "2")
    shop.cluster.pyswarm("m1", "service", "scale", "--detach", "shop_worker=2")
    shop.run("cancel", "shop")
    assert "cancelled" in process.communicate()[0]
    assert (process.returncode, ended(shop, 2)["State"]) == (1, "reverted")
    wait_for("the migration stops", lambda: [_state(task) for task in migrations(shop, "2")] == ["shutdown"])
    wait_for("two old workers run", lambda: versions(shop, "worker") == ["1", "1"])


def test_update_by_dockers_command_supersedes_the_release(shop: Shop) -> None:
    process = begin(shop, 2, stack("2", "sleep 20"))
    wait_for_migration(shop, "2")
    update = ("service", "update", "--detach", "--no-resolve-image", "--env-add=VERSION=own", "shop_web")
    shop.cluster.host("m1").run("docker", "-H", f"unix://{DEFAULT_SOCKET}", *update)
    output = process.communicate()[0]
    assert (process.returncode, ended(shop, 2)["Cause"]["Code"]) == (1, "changed"), output
    assert "shop_web" in release(shop, 2)["Differs"]
    wait_for("nothing is reverted", lambda: (versions(shop, "web"), versions(shop, "worker")) == (["own"], ["2"]))
