"""The jobs that `stack run` creates. The cluster in memory completes them at once; tests/e2e has real commands."""

from pathlib import Path

import pytest

from core.model import RestartCondition, Service, ServiceSpec
from manager.networks.network_entries import entries_of
from manager.state.store import EventKind
from manager.workloads.one_offs import one_off_spec
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

FILE = """
services:
  web:
    image: nginx
    command: [serve]
    hostname: web
    environment: {A: "1", B: "2"}
    ports: ["8080:80"]
    healthcheck: {test: [CMD, "true"]}
    deploy: {replicas: 2, labels: {traefik.enable: "true"}}
  tool:
    image: busybox
    profiles: [tools]
    networks: [tools]
    secrets: [key]
networks: {tools: {}}
secrets: {key: {file: compose.yaml}}
"""


@pytest.fixture
async def jobs(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path, monkeypatch) -> list[ServiceSpec]:
    """Deploy the stack shop from the current folder. Return a list that gets the specs of later services."""
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/compose.yaml").write_text(FILE)
    monkeypatch.chdir(tmp_path / "shop")
    await pyswarm("stack", "deploy", "--detach", "--resolve-image=never")
    created: list[ServiceSpec] = []
    cluster.store.watch(
        lambda commit: created.extend(
            event.object.spec
            for event in commit.events
            if event.kind is EventKind.CREATE and isinstance(event.object, Service)
        )
    )
    return created


def names(cluster: MemoryCluster) -> list[str]:
    return sorted(service.spec.name for service in cluster.services.values())


@pytest.mark.parametrize("service", ["web", "shop_web"])
async def test_job_has_the_container_but_gets_no_requests(pyswarm: PyswarmCli, cluster: MemoryCluster, jobs, service):
    await pyswarm("stack", "run", "--rm", "-it", "-e", "B=3", "-u", "app", "-w", "/srv", service, "ls", "-l")
    (job,) = jobs
    container = job.task.container
    assert (container.args, container.env, container.user, container.dir) == (
        ("ls", "-l"),
        ("A=1", "B=3"),
        "app",
        "/srv",
    )
    assert (container.hostname, container.health_check.test, job.endpoint.ports) == ("", ("NONE",), ())
    assert [network.aliases for network in job.task.networks] == [()]
    assert job.task.restart.condition is RestartCondition.NONE
    assert all(label.startswith("pyswarm.one-off") for label in job.labels)
    assert names(cluster) == ["shop_web"]


async def test_job_resolves_the_names_of_its_own_stack_first(pyswarm: PyswarmCli, jobs):
    await pyswarm("stack", "run", "web", "ls")
    (entry,) = entries_of(Service(spec=jobs[0]), set()).values()
    assert (entry.stack, entry.names) == ("shop", (jobs[0].name,))


async def test_entrypoint_drops_the_command_of_the_service(pyswarm: PyswarmCli, jobs):
    await pyswarm("stack", "run", "--entrypoint", "sh -c 'a b'", "web")
    assert (jobs[0].task.container.command, jobs[0].task.container.args) == (("sh", "-c", "a b"), ())


async def test_files_give_a_service_of_a_profile_and_change_no_other(pyswarm, cluster: MemoryCluster, jobs, tmp_path):
    refused = await pyswarm.run("stack", "run", "tool")
    assert (refused.exit, "to run it from the files, add --build" in refused.stderr) == (125, True)
    before = cluster.services
    (tmp_path / "shop/compose.yaml").write_text(FILE.replace("nginx", "httpd"))
    done = await pyswarm("stack", "run", "--build", "--resolve-image=never", "tool")
    assert (done.stdout, done.stderr) == ("", "Creating network shop_tools\nUpdating secret shop_key\n")
    assert [secret.secret_name for secret in jobs[0].task.container.secrets] == ["shop_key"]
    assert cluster.services == before


async def test_stack_ignores_the_job_but_rm_removes_it(pyswarm: PyswarmCli, cluster: MemoryCluster, jobs):
    (web,) = cluster.services.values()
    await cluster.control.create_service(one_off_spec(cluster.store, web.spec, "abc123", ()), b"job")
    assert (await pyswarm("stack", "plan", "--prune", "--resolve-image=never")).lines == ["No changes."]
    await pyswarm("stack", "deploy", "--prune", "--detach", "--resolve-image=never")
    assert (await pyswarm("stack", "services", "--format", "{{.Name}}")).lines == ["shop_web"]
    assert names(cluster) == ["shop_web", "shop_web-run-abc123"]
    await pyswarm("stack", "rm", "shop")
    assert names(cluster) == []


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["nothing"], "the stack shop has no deployed service nothing"),
        (["--build", "nothing"], "the files of shop have no service nothing; they have web"),
        (["-e", "A={{.No}}", "web"], "the environment variable A"),
    ],
)
async def test_own_errors_have_the_exit_code_125(pyswarm: PyswarmCli, cluster: MemoryCluster, jobs, arguments, message):
    refused = await pyswarm.run("stack", "run", *arguments)
    assert (refused.exit, refused.stdout) == (125, "")
    assert message in refused.stderr
    assert names(cluster) == ["shop_web"]


async def test_job_from_the_files_keeps_a_databases_image_as_a_deployment_does(pyswarm, engine, jobs, tmp_path):
    def publish(digit: str) -> None:
        engine.responses["/distribution/postgres:17/json"] = {"Descriptor": {"digest": f"sha256:{digit * 64}"}}

    (tmp_path / "shop/compose.yaml").write_text("services: {db: {image: 'postgres:17', pull_policy: missing}}")
    await pyswarm("update", "--release-policy=safe")
    publish("1")
    await pyswarm("stack", "deploy", "--detach")
    publish("2")
    await pyswarm("stack", "run", "-c", "compose.yaml", "db", "psql")
    assert [job.task.container.image[-1] for job in jobs] == ["1", "1"]
