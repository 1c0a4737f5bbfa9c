"""Where tasks go in a cluster with nodes that have no Docker Engine, and what users are told about it."""

from dataclasses import replace
from pathlib import Path

import pytest

from core.model import LogDriver
from manager.state.store import Transaction
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster, make_native

CREATE = ("service", "create", "--detach", "--no-resolve-image")


async def explanation(pyswarm: PyswarmCli, service: str) -> str:
    return " ".join((await pyswarm.run("service", "explain", service)).stdout.split())


def nodes_of(cluster: MemoryCluster, service: str) -> set[str]:
    return {task.node_id for task in cluster.store.tasks() if task.service_name == service}


@pytest.fixture
async def native(cluster: MemoryCluster) -> set[str]:
    """Make all nodes native, and return their ids."""
    await make_native(cluster, list(cluster.store.nodes()))
    return {node.id for node in cluster.store.nodes()}


async def test_task_that_needs_an_engine_waits_for_one(pyswarm: PyswarmCli, cluster: MemoryCluster, native: set[str]):
    await pyswarm(*CREATE, "--name=plain", "--replicas=12", "--log-driver=local", "nginx")
    await pyswarm(*CREATE, "--name=logged", "--replicas=12", "--log-driver=fluentd", "nginx")
    assert (nodes_of(cluster, "plain"), nodes_of(cluster, "logged")) == (native, {""})
    text = await explanation(pyswarm, "logged")
    assert "has no Docker Engine, which the task needs for the log driver fluentd" in text
    added = await cluster.add_node("engine")
    assert nodes_of(cluster, "logged") == {added.id}


async def test_dry_run_names_the_features_without_advice_about_an_engine(pyswarm: PyswarmCli, native: set[str]):
    flags = ("--dry-run", "--runtime=runsc", "--mount=src=v,dst=/v,volume-driver=s3")
    text = " ".join((await pyswarm.run(*CREATE, *flags, "nginx")).stdout.split())
    assert "needs for the option runtime, the volume driver s3" in text
    assert "its engine" not in text


async def test_plan_warns_unless_a_constraint_excludes_native_nodes(
    pyswarm: PyswarmCli, cluster: MemoryCluster, native: set[str], tmp_path: Path
):
    await cluster.add_node("engine")
    file = tmp_path / "compose.yml"
    logged = "image: nginx, logging: {driver: fluentd}"
    placed = "deploy: {placement: {constraints: [engine.labels.pyswarm.executor!=native]}}"
    file.write_text(f"services: {{a: {{{logged}}}, b: {{{logged}, {placed}}}, c: {{image: nginx}}}}")
    done = await pyswarm.run("stack", "plan", "--resolve-image=never", "-c", str(file), "s")
    (warning,) = (line for line in done.stderr.splitlines() if "Docker Engine" in line)
    assert "s_a needs a Docker Engine for the log driver fluentd, so it cannot run on 1 of 2 nodes" in warning


async def test_default_log_driver_of_the_cluster_counts(pyswarm: PyswarmCli, cluster: MemoryCluster, native: set[str]):
    def choose(tx: Transaction) -> None:
        tx.update(replace(tx.cluster, spec=replace(tx.cluster.spec, log_driver=LogDriver("syslog"))))

    await pyswarm(*CREATE, "--name=web", "nginx")
    await cluster.write(choose)
    assert "the log driver syslog" in await explanation(pyswarm, "web")
    await pyswarm("service", "scale", "--detach", "web=2")
    assert sorted(bool(task.node_id) for task in cluster.store.tasks()) == [False, True]


async def test_constraints_choose_the_kind_of_node(pyswarm: PyswarmCli, cluster: MemoryCluster, native: set[str]):
    flags = ("--mode=global", "--constraint=engine.labels.pyswarm.executor!=native", "--log-driver=fluentd")
    await pyswarm(*CREATE, "--name=agent", *flags, "nginx")
    text = await explanation(pyswarm, "agent")
    assert "has no Docker Engine, but the constraint excludes pyswarm.executor=native" in text
    added = await cluster.add_node("engine")
    assert nodes_of(cluster, "agent") == {added.id}
