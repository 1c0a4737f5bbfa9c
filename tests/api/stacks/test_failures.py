"""`stack deploy` for a stack that cannot work: the messages name the service and the reason."""

from dataclasses import replace
from pathlib import Path

import pytest

from core.model import LogLine, TaskState, UpdateState, UpdateStatus
from manager.orchestrator.update_details import early_end, with_message
from manager.state.store import Transaction
from pyswarm.cli.stack.plan import CHANGES
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import START, MemoryCluster


async def test_deploy_names_the_service_and_the_reason_of_a_failed_update(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
):
    file = tmp_path / "shop.yml"
    file.write_text("services: {web: {image: nginx, deploy: {update_config: {monitor: 1h}}}}")

    def fail(tx: Transaction) -> None:
        (task,), (service,) = tx.tasks(), tx.services()
        task = tx.change(task, status=replace(task.status, state=TaskState.FAILED, err="task: non-zero exit (127)"))
        tx.change(
            service, update_status=with_message(UpdateStatus(UpdateState.PAUSED), "update paused", early_end(task))
        )

    deploy = ("stack", "deploy", "--detach=false", "--resolve-image=never", "-c", str(file), "shop")
    async with pyswarm.on_a_terminal(*deploy) as terminal:
        await terminal.shows("waiting to verify")
        (task,) = cluster.store.tasks()
        cluster.lines = [LogLine(task.service_id, task.node_id, task.id, START, True, b"sh: serve: not found\n")]
        await cluster.write(fail)
        assert await terminal.ended() == 1
        assert (
            "\n    | sh: serve: not found\n    read the tasks' output: pyswarm service logs shop_web\n" in terminal.text
        )
        assert terminal.text.count("sh: serve: not found") == 1
        assert "shop_web: task shop_web.1 on vm failed: task: non-zero exit (127)" in terminal.text


async def test_port_of_another_service_is_refused_before_anything_is_created(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
):
    file = tmp_path / "shop.yml"
    arguments = ("--resolve-image=never", "-c", str(file))
    file.write_text(
        "services: {old: {image: nginx, ports: ['80:80', '53:53/udp', {target: 1, published: 1, mode: host}]}}"
    )
    assert (await pyswarm.run("stack", "deploy", *arguments, "shop")).exit == 0

    file.write_text("services: {a: {image: nginx, ports: ['82:80']}, b: {image: nginx, ports: ['82:80']}}")
    refused = await pyswarm.run("stack", "deploy", *arguments, "shop")
    assert "services.b.ports[0]: port 82 is already in use by service shop_a: publish another port" in refused.stderr

    file.write_text("services:\n  web:\n    image: nginx\n    ports:\n      - 81:81\n      - 80:8080\n")
    refusal = f"{file}:6: services.web.ports[1]: port 80 is already in use by service shop_old: publish another port"
    for command in (("plan", "-c", str(file)), ("deploy", *arguments)):
        refused = await pyswarm.run("stack", *command, "shop")
        assert (refused.exit, refused.stdout) == (1, "")
        assert refusal in refused.stderr
    assert [service.spec.name for service in cluster.store.services()] == ["shop_old"]
    assert (await pyswarm.run("stack", "plan", "--prune", "-c", str(file), "shop")).exit == CHANGES

    file.write_text("services: {web: {image: nginx, ports: ['53:53', {target: 1, published: 1, mode: host}]}}")
    assert (await pyswarm.run("stack", "plan", "-c", str(file), "other")).exit == CHANGES


@pytest.mark.parametrize("kind", ["network", "secret", "config"])
async def test_missing_external_object_is_named_with_its_line(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path, kind: str
):
    file = tmp_path / "shop.yml"
    file.write_text(f"services: {{web: {{image: nginx, {kind}s: [a]}}}}\n{kind}s:\n  a:\n    external: true\n")
    refused = await pyswarm.run("stack", "plan", "-c", str(file), "shop")
    assert f"{file}:4: {kind}s.a.external: {kind} " in refused.stderr
    assert "is declared as external, but could not be found" in refused.stderr


@pytest.mark.parametrize(
    ("changed", "message"),
    [
        (
            "{image: nginx, deploy: {placement: {constraints: [nonsense]}}}",
            "shop.yml:3: services.web.deploy.placement.constraints[0]: invalid constraint",
        ),
        (
            "{image: nginx, deploy: {mode: global}}",
            "services.web.deploy: the mode of service shop_web cannot be changed; remove it first: pyswarm service rm",
        ),
        ("{image: nginx, secrets: [empty]}", "secrets.empty: the data has 0 bytes: it needs at least 1"),
    ],
)
async def test_deploy_changes_nothing_if_the_managers_would_refuse_a_service(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path, changed: str, message: str
):
    file = tmp_path / "shop.yml"
    deploy = ("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), "shop")
    file.write_text("services: {web: {image: nginx}}")
    await pyswarm(*deploy)
    (tmp_path / "empty").touch()
    secret = "secrets: {empty: {file: ./empty}}" if "empty" in changed else ""
    file.write_text(
        f"services:\n  api: {{image: nginx, networks: [new]}}\n  web: {changed}\nnetworks: {{new: {{}}}}\n{secret}"
    )
    refused = await pyswarm.run(*deploy)
    assert (refused.exit, refused.stdout) == (1, "")
    assert message in refused.stderr
    assert [service.spec.name for service in cluster.store.services()] == ["shop_web"]
