"""`stack rollback` and `stack deploy --rollback-on-failure`."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest

from core.model import UpdateState, UpdateStatus
from core.settings.labels import STACK
from manager.rules.tasks import replicas_of
from manager.state.store import Store, Transaction
from pyswarm.cli.stack.plan import CHANGES
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

FIRST = """
services:
  web: {image: "nginx:1", secrets: [word], deploy: {replicas: 2, update_config: {monitor: 10ms}}}
  db: {image: mariadb}
  old: {image: busybox, deploy: {update_config: {monitor: 10ms}}}
secrets: {word: {file: ./word.txt}}
"""
SECOND = """
services:
  web: {image: "nginx:2", secrets: [word], deploy: {update_config: {monitor: 10ms}}}
  db: {image: mariadb}
  new: {image: busybox, networks: [inner]}
networks: {inner: {}}
secrets: {word: {file: ./word.txt}}
"""
WITHOUT_NODE = "  new: {image: busybox, deploy: {placement: {constraints: [node.labels.disk==ssd]}}}\n"


Deploy = Callable[..., Awaitable[Result]]


@pytest.fixture
def deploy(pyswarm: PyswarmCli, tmp_path: Path) -> Deploy:
    async def run(text: str, word: str, *flags: str) -> Result:
        (tmp_path / "shop.yml").write_text(text)
        (tmp_path / "word.txt").write_text(word)
        file = str(tmp_path / "shop.yml")
        return await pyswarm.run("stack", "deploy", "--prune", "--resolve-image=never", "-c", file, *flags, "shop")

    return run


def state(store: Store) -> dict[str, tuple[str, int, bytes]]:
    """Return the image, the replicas and the secret of each service by its name."""
    found = {}
    for service in store.services():
        container = service.spec.task.container
        data = [store.secret(reference.secret_id).spec.data for reference in container.secrets]
        found[service.spec.name] = (container.image, replicas_of(service), b"".join(data))
    return found


async def test_rollback_restores_all_services_and_second_rollback_undoes_the_first(
    pyswarm: PyswarmCli, cluster: MemoryCluster, deploy: Deploy
):
    assert (await deploy(FIRST, "one", "--detach")).exit == 0
    refused = await pyswarm.run("stack", "rollback", "shop")
    assert (refused.exit, refused.stderr.partition(":")[0]) == (1, "no earlier state of shop is stored")
    before = state(cluster.store)
    versions = {service.spec.name: service.spec_version for service in cluster.store.services()}
    for _ in range(2):  # The repeated deployment of SECOND changes nothing, so a rollback still returns to FIRST.
        assert (await deploy(SECOND, "two", "--detach")).exit == 0
    after = state(cluster.store)
    assert (after["shop_web"], after.keys()) == (("nginx:2", 1, b"two"), {"shop_web", "shop_db", "shop_new"})

    shown = await pyswarm("stack", "rollback", "--detach", "shop")
    assert shown.stdout.splitlines() == [
        "Removing service shop_new",
        "~ service shop_web: restarts its tasks",
        '    Labels.com.docker.stack.image: "nginx:2" -> "nginx:1"',
        "    Mode.Replicated.Replicas: 1 -> 2",
        '    TaskTemplate.ContainerSpec.Image: "nginx:2" -> "nginx:1"',
        "    secret shop_word: previous data",
        "Creating service shop_old",
    ]
    assert state(cluster.store) == before
    database = cluster.store.service_by_name("shop_db")
    assert database is not None
    assert database.spec_version == versions["shop_db"]
    await pyswarm("stack", "rollback", "--detach", "shop")
    assert state(cluster.store) == after


async def test_plan_shows_newer_data_that_a_service_does_not_use_after_a_rollback(
    pyswarm: PyswarmCli, cluster: MemoryCluster, deploy: Deploy, tmp_path: Path
):
    assert (await deploy(FIRST, "one", "--detach")).exit == 0
    assert (await deploy(FIRST, "two", "--detach")).exit == 0
    await pyswarm("stack", "rollback", "--detach", "shop")
    shown = await pyswarm.run("stack", "plan", "-c", str(tmp_path / "shop.yml"), "shop")
    assert (shown.exit, shown.stdout.splitlines()) == (
        CHANGES,
        ["~ service shop_web: restarts its tasks", "    secret shop_word: newer data"],
    )


async def test_failed_deployment_is_undone_and_does_not_change_the_next_rollback(
    pyswarm: PyswarmCli, cluster: MemoryCluster, deploy: Deploy
):
    broken = SECOND.replace("  new: {image: busybox, networks: [inner]}\n", WITHOUT_NODE)
    failed = await deploy(broken, "two", "--timeout=1s", "--rollback-on-failure")
    assert failed.exit == 1
    assert "shop did not come up within 1s:\nshop_new: " in failed.stderr
    assert "1 of 1 task of shop_new waits for a node" in failed.stderr
    assert "scheduling constraints not satisfied on 1 node" in failed.stderr
    assert not [*cluster.store.services(), *cluster.store.secrets(), *cluster.store.configs()]

    assert (await deploy(FIRST, "one", "--detach")).exit == 0
    before = state(cluster.store)
    assert (await deploy(FIRST.replace("nginx:1", "nginx:1.1"), "one", "--detach")).exit == 0
    later = state(cluster.store)
    failed = await deploy(broken, "two", "--timeout=1s", "--rollback-on-failure")
    assert (failed.exit, failed.stderr.splitlines()[-1]) == (1, "shop was not deployed: its earlier state is back")
    assert state(cluster.store) == later
    await pyswarm("service", "update", "--detach", "--force", "shop_db")
    shown = await pyswarm("stack", "rollback", "--detach", "shop")
    assert "shop_db" not in shown.stdout
    assert state(cluster.store) == before


async def test_rollback_after_a_corrected_deployment_returns_to_the_state_before_the_failed_one(
    pyswarm: PyswarmCli, cluster: MemoryCluster, deploy: Deploy
):
    broken = SECOND.replace("  new: {image: busybox, networks: [inner]}\n", WITHOUT_NODE)
    assert (await deploy(broken, "one", "--timeout=1s")).exit == 1
    assert (await deploy(FIRST, "one", "--detach")).exit == 0
    # The stack did not exist before the failed deployment.
    refused = await pyswarm.run("stack", "rollback", "--detach", "shop")
    assert (refused.exit, refused.stderr.partition(":")[0]) == (1, "no earlier state of shop is stored")

    before = state(cluster.store)
    assert (await deploy(broken, "one", "--timeout=1s")).exit == 1
    assert (await deploy(SECOND, "one", "--detach")).exit == 0
    await pyswarm("service", "scale", "--detach", "shop_db=3")  # The rollback does not undo this manual change.
    await pyswarm("stack", "rollback", "--detach", "shop")
    assert state(cluster.store) == {**before, "shop_db": ("mariadb:latest", 3, b"")}


async def test_failed_rollback_is_completed_by_the_next_one(
    pyswarm: PyswarmCli, cluster: MemoryCluster, deploy: Deploy
):
    first = FIRST.replace("mariadb", "mariadb, ports: ['80:80']")
    assert (await deploy(first, "one", "--detach")).exit == 0
    before = state(cluster.store)
    assert (await deploy(SECOND, "one", "--detach")).exit == 0
    after = state(cluster.store)
    await pyswarm("service", "create", "--detach", "--no-resolve-image", "--name=other", "-p=80:80", "busybox")
    failed = await pyswarm.run("stack", "rollback", "--detach", "shop")
    assert (failed.exit, "port '80' is already in use by service 'other'" in failed.stderr) == (1, True)
    assert "shop_new" in state(cluster.store)

    await pyswarm("service", "rm", "other")
    await pyswarm("node", "update", "--availability=drain", "vm")
    for _ in range(2):  # The second attempt has nothing to change, but still waits for the services.
        failed = await pyswarm.run("stack", "rollback", "--timeout=1s", "shop")
        assert (failed.exit, "shop did not come up" in failed.stderr) == (1, True)
        assert state(cluster.store) == before
    await pyswarm("node", "update", "--availability=active", "vm")
    await pyswarm("stack", "rollback", "--detach", "shop")
    assert state(cluster.store) == before
    await pyswarm("stack", "rollback", "--detach", "shop")
    assert state(cluster.store) == after


async def test_plan_says_that_an_unchanged_deployment_resumes_a_paused_update(
    pyswarm: PyswarmCli, cluster: MemoryCluster, deploy: Deploy, tmp_path: Path
):
    assert (await deploy(FIRST, "one", "--detach")).exit == 0
    paused = UpdateStatus(UpdateState.PAUSED)
    await cluster.write(lambda tx: tx.update(replace(tx.service_by_name("shop_web"), update_status=paused)))
    shown = await pyswarm.run("stack", "plan", "--resolve-image=never", "-c", str(tmp_path / "shop.yml"), "shop")
    assert shown.exit == CHANGES
    assert "~ service shop_web: resumes its paused update" in shown.stdout


async def test_rollback_resumes_a_paused_rollback(pyswarm: PyswarmCli, cluster: MemoryCluster, deploy: Deploy):
    assert (await deploy(FIRST, "one", "--detach")).exit == 0
    before = state(cluster.store)
    assert (await deploy(SECOND, "one", "--detach")).exit == 0

    def pause(tx: Transaction) -> None:
        (web,) = (service for service in tx.services() if service.spec.name == "shop_web")
        assert web.previous_spec is not None
        paused = UpdateStatus(UpdateState.ROLLBACK_PAUSED)
        tx.update(replace(web, spec=web.previous_spec, previous_spec=web.spec, update_status=paused))

    await cluster.write(pause)
    await pyswarm("stack", "rollback", "--detach", "shop")
    assert state(cluster.store) == before
    web = cluster.store.service_by_name("shop_web")
    assert web is not None
    assert web.update_status is None or web.update_status.state is not UpdateState.ROLLBACK_PAUSED


async def test_deploy_changes_no_service_before_credentials_are_read(
    cluster: MemoryCluster, deploy: Deploy, socket_path: Path
):
    assert (await deploy(FIRST, "one", "--detach")).exit == 0
    before = state(cluster.store)
    (socket_path.parent / ".docker").mkdir()
    (socket_path.parent / ".docker" / "config.json").write_text("{")
    refused = await deploy(SECOND, "two", "--detach", "--with-registry-auth")
    assert (refused.exit, "config.json cannot be read" in refused.stderr) == (1, True)
    assert state(cluster.store) == before


async def test_rollback_of_a_release_creates_no_service_outside_the_stack(
    pyswarm: PyswarmCli, cluster: MemoryCluster, deploy: Deploy
):
    await deploy(FIRST, "one", "--detach")
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--name=blog_x", f"--label={STACK}=shop", "busybox")
    await deploy(FIRST, "one", "--detach")
    index = cluster.store.index
    refused = await pyswarm.run("stack", "rollback", "--detach", "shop")
    assert (refused.exit, cluster.store.index) == (1, index)
    assert "its service blog_x is outside the stack" in refused.stderr
