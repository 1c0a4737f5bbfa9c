"""`stack plan`, and `stack deploy` for a stack that is already deployed."""

import json
from pathlib import Path

import pytest

from core.model import TaskState
from tests.api.stacks.deployments import copy_files, two_clusters
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.data.spec_fields import put
from tests.support.memory.memory_cluster import MemoryCluster


def tasks_by_service(cluster: MemoryCluster) -> dict[str, set[tuple[str, TaskState]]]:
    """Return the IDs and desired states of the tasks, by the name of their service."""
    return {
        service.spec.name: {(task.id, task.desired_state) for task in cluster.store.tasks_of_service(service.id)}
        for service in cluster.store.services()
    }


@pytest.mark.parametrize("name", ["deploy.yml", "networks.yml", "storage.yml", "values.yml"])
async def test_second_deployment_of_the_same_file_changes_nothing(name, tmp_path):
    file = tmp_path / "project" / "stacks" / name
    copy_files(Path(__file__).parent / "files", file.parent)
    async with two_clusters(tmp_path) as deployments:
        assert [result.exit for result in await deployments.deploy([file])] == [0, 0]
        for command in ("docker", "pyswarm"):
            plan = await PyswarmCli(tmp_path / f"{command}.sock").run("stack", "plan", f"-c={file}", "s")
            if (command, name) == ("docker", "storage.yml"):  # only pyswarm's command labels the paths of bind mounts
                heading, *changes = plan.stdout.partition("\n\n")[0].splitlines()
                assert (plan.exit, heading) == (2, "~ service s_db: restarts no task")
                assert all(line.startswith("    Labels.pyswarm.path.") for line in changes)
            else:
                assert (plan.exit, plan.stdout) == (0, "No changes.\n")
        before = [tasks_by_service(cluster) for cluster in deployments.clusters]
        assert [result.exit for result in await deployments.deploy([file])] == [0, 0]
        assert [tasks_by_service(cluster) for cluster in deployments.clusters] == before


LABELS = """
services:
  db: {image: busybox, volumes: ["data:/data"]}
  web: {image: busybox, ports: ["80:80"], labels: {colour: %s}, deploy: {replicas: 2, labels: {size: %s}}}
volumes: {data: }
"""


async def test_new_container_label_restarts_tasks_but_new_service_label_does_not(tmp_path):
    file = tmp_path / "project" / "stacks" / "shop.yml"
    file.parent.mkdir(parents=True)
    async with two_clusters(tmp_path) as deployments:

        async def deploy(*labels):
            file.write_text(LABELS % labels)
            assert [result.exit for result in await deployments.deploy([file])] == [0, 0]
            return [tasks_by_service(cluster) for cluster in deployments.clusters]

        first = await deploy("red", "small")
        assert [len(tasks["s_web"]) for tasks in first] == [2, 2]
        assert await deploy("red", "large") == first, "a new service label must not restart tasks"
        for before, after in zip(first, await deploy("blue", "large"), strict=True):
            assert after["s_db"] == before["s_db"]
            assert after["s_web"].isdisjoint(before["s_web"]), "a new container label must restart the tasks"


SHOP = """
services:
  web: {image: busybox, environment: {COLOUR: "%s"}, secrets: [word]}
secrets: {word: {file: ./word.txt}}
"""


async def test_new_secret_data_and_new_environment_cause_a_single_service_update(tmp_path):
    file = tmp_path / "shop.yml"
    async with two_clusters(tmp_path) as deployments:
        store, pyswarm = deployments.clusters[1].store, PyswarmCli(tmp_path / "pyswarm.sock")

        async def stack(command, colour, word, *flags):
            file.write_text(SHOP % colour)
            (tmp_path / "word.txt").write_text(word)
            return await pyswarm.run("stack", command, f"-c={file}", *flags, "s")

        assert (await stack("deploy", "red", "first", "--detach")).exit == 0
        before = store.service_by_name("s_web")
        plan = await stack("plan", "green", "second")
        assert plan.exit == 2
        assert "~ secret s_word: new data" in plan.stdout
        assert (await stack("deploy", "green", "second", "--detach")).exit == 0
        after = store.service_by_name("s_web")
        assert (after.previous_spec, after.spec_version) == (before.spec, before.spec_version + 1)
        assert (await stack("deploy", "green", "third", "--detach")).exit == 0, "deployments must work during an update"


CHANGED_KEYS = {
    "blkio_config.device_read_bps": [{"path": "/dev/sda", "rate": 1}],
    "blkio_config.weight": 100,
    "cap_add": ["NET_ADMIN"],
    "cap_drop": ["CHOWN"],
    "command": "serve",
    "deploy.labels": {"a": "b"},
    "deploy.placement.constraints": ["node.role==manager"],
    "deploy.placement.max_replicas_per_node": 3,
    "deploy.replicas": 2,
    "deploy.resources.reservations.cpus": "0.1",
    "deploy.restart_policy.max_attempts": 3,
    "deploy.rollback_config.delay": "1s",
    "deploy.update_config.max_failure_ratio": 0.5,
    "dns": ["10.0.0.1"],
    "dns_opt": ["ndots:2"],
    "dns_search": ["a.test"],
    "entrypoint": "sh",
    "environment": {"A": "b"},
    "extra_hosts": ["a:10.0.0.2"],
    "group_add": ["audio"],
    "healthcheck.start_period": "9s",
    "healthcheck.test": "true",
    "hostname": "web",
    "image": "nginx",
    "init": True,
    "labels": {"a": "b"},
    "logging.driver": "fluentd",
    "logging.options": {"tag": "a"},
    "mem_limit": "64m",
    "oom_score_adj": 5,
    "ports": ["8080:80"],
    "read_only": True,
    "security_opt": ["no-new-privileges"],
    "shm_size": "1m",
    "stdin_open": True,
    "stop_grace_period": "3s",
    "sysctls": {"net.core.somaxconn": 9},
    "tty": True,
    "ulimits": {"nofile": 99},
    "volumes": ["/data"],
    "working_dir": "/app",
    "x-routes": ["a.test:80"],
}


@pytest.mark.usefixtures("cluster")
async def test_plan_names_the_compose_key_of_each_change(pyswarm: PyswarmCli):
    flags = ("--resolve-image=never", "-c-", "s")
    sections = {name: {"delay": "2s"} for name in ("update_config", "rollback_config", "restart_policy")}
    web = {"image": "busybox", "deploy": sections}
    await pyswarm("stack", "deploy", "--detach", *flags, stdin=json.dumps({"services": {"web": web}}))
    for key, value in CHANGED_KEYS.items():
        web = put(web, key, value)
    planned = await pyswarm.run("stack", "plan", *flags, stdin=json.dumps({"services": {"web": web}}))
    assert "    TaskTemplate.ContainerSpec.Args added\n" in planned.stdout, planned.stderr
    keys = planned.stdout.partition("    compose keys: ")[2].splitlines()[0].split(", ")
    assert sorted(key.partition(" or ")[0] for key in keys) == sorted(CHANGED_KEYS)
