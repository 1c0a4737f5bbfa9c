"""Both clients send back a service's spec with its new login. Whatever the spec has, this is no new version."""

import base64
import json
from dataclasses import replace
from pathlib import Path

import pytest

from core.docker.images import registry_of
from manager.rules.logins import login_of
from tests.api.stacks.deployments import copy_files, two_clusters
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli

FILES = Path(__file__).parent / "files"
_OTHERS = ("deploy", "networks", "services", "values")
_UNSORTED = (
    *("--name=job", "--mode=replicated-job", "--ulimit=nproc=9", "--ulimit=nofile=9", "--env=B=1", "--env=A=1"),
    *("--cap-add=sys_time", "--cap-add=net_admin", "--host=b:192.0.2.2", "--host=a:192.0.2.1"),
    *("--group=2", "--group=1", "--publish=9002:2", "--publish=9001:1"),
    *("--constraint=node.role!=worker", "--constraint=node.id!=a", "--dns=192.0.2.2", "--dns=192.0.2.1"),
)
_JOBS = """services:
  once: {image: busybox, ulimits: {nproc: 100, nofile: 100}, deploy: {mode: replicated-job}}
  thrice: {image: busybox, deploy: {mode: replicated-job, replicas: 3}}
  everywhere: {image: busybox, deploy: {mode: global-job}}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["jobs", "storage", *(pytest.param(name, marks=pytest.mark.nightly) for name in _OTHERS)]
)
async def test_new_login_changes_nothing_else(name: str, tmp_path: Path) -> None:
    folder = tmp_path / "project" / "stacks"
    copy_files(FILES, folder)
    (folder / "jobs.yml").write_text(_JOBS)
    async with two_clusters(tmp_path) as deployments:
        await deployments.deploy([folder / f"{name}.yml"])
        for cluster, socket in zip(deployments.clusters, ("docker.sock", "pyswarm.sock"), strict=True):
            await PyswarmCli(tmp_path / socket)("service", "create", "-d", "--no-resolve-image", *_UNSORTED, "busybox")
            for before in list(cluster.store.services()):
                registry = registry_of(before.spec.task.container.image)
                server = "https://index.docker.io/v1/" if registry == "docker.io" else registry
                command = ("service", "update", "--detach", "--with-registry-auth", before.spec.name)
                for client in ("docker", "pyswarm"):
                    auths = {server: {"auth": base64.b64encode(f"{client}:password".encode()).decode()}}
                    (tmp_path / "config.json").write_text(json.dumps({"auths": auths}))
                    if client == "docker":
                        await DockerCli(tmp_path / socket, tmp_path)(*command)
                    else:
                        await PyswarmCli(tmp_path / socket).run(*command, environment={"DOCKER_CONFIG": str(tmp_path)})
                    after = cluster.store.service(before.id)
                    assert json.loads(base64.urlsafe_b64decode(login_of(after.spec)))["username"] == client
                    assert replace(after, meta=before.meta, changed_by=before.changed_by) == before, (socket, client)
