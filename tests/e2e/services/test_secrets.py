"""Tests secrets and configs on simulated hosts with real daemons: in containers, on disks, and during updates.

Ids in test names refer to docs/internals/swarm-behaviour.md.
"""

import os
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import HOST_NETWORK, Cluster, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

HIDDEN = "correct-horse-battery-staple"
NEWER = "second-horse-battery-staple"
SETTINGS = "threads = a-number-nobody-else-writes"
STATE = "/var/lib/pyswarm"
MOUNTS = f"{STATE}/mounts"


@pytest.fixture(scope="module")
def app(cluster: Cluster) -> Cluster:
    """Run the service `app` on w1 with the secret `password` and the config `settings`."""
    cluster.pyswarm("m1", "secret", "create", "--label", "a=b", "password", "-", input=HIDDEN.encode())
    cluster.pyswarm("m1", "config", "create", "settings", "-", input=SETTINGS.encode())
    create(cluster, "app", "w1", "--secret", "password", "--config", "source=settings,target=/etc/app.conf,mode=0400")
    return cluster


def create(cluster: Cluster, name: str, host: str, *flags: str) -> None:
    script = ("sh", "-c", "trap 'exit 0' TERM; while :; do sleep 0.1; done")
    where = ("--constraint", f"node.hostname=={host}", "--restart-delay", "0s")
    cluster.pyswarm("m1", "service", "create", "--name", name, *HOST_NETWORK, *where, *flags, "busybox", *script)


def container_of(cluster: Cluster, service: str) -> str:
    (task,) = cluster.wait_running(service, 1)
    return str(task["Status"]["ContainerStatus"]["ContainerID"])


def in_container(cluster: Cluster, host: str, service: str, *command: str) -> str:
    container = container_of(cluster, service)
    return cluster.host(host).run("docker", "exec", container, *command, check=False).stdout.decode()


def mounts(cluster: Cluster, host: str) -> list[str]:
    table = cluster.host(host).run("cat", "/proc/mounts").stdout.decode()
    return [line for line in table.splitlines() if f" {MOUNTS}/" in line]


def has_mounts(cluster: Cluster, host: str, count: int = 0) -> Callable[[], bool]:
    """Return a function that tells whether the host has `count` folders for secrets, and each is a mount."""

    def check() -> bool:
        folders = cluster.host(host).run("ls", MOUNTS, check=False).stdout.split()
        return len(mounts(cluster, host)) == len(folders) == count

    return check


def test_files_of_secrets_and_configs_are_in_memory_and_read_only(app: Cluster) -> None:
    assert in_container(app, "w1", "app", "cat", "/run/secrets/password") == HIDDEN
    assert in_container(app, "w1", "app", "cat", "/etc/app.conf") == SETTINGS
    shown = in_container(app, "w1", "app", "stat", "-c", "%n %a %u %g", "/run/secrets/password", "/etc/app.conf")
    assert shown.splitlines() == ["/run/secrets/password 444 0 0", "/etc/app.conf 400 0 0"]
    kinds = in_container(app, "w1", "app", "grep", "-E", "/run/secrets/password|/etc/app.conf", "/proc/mounts")
    assert [line.split()[2] for line in kinds.splitlines()] == ["tmpfs", "tmpfs"]
    assert all("ro" in line.split()[3].split(",") for line in kinds.splitlines())
    denied = in_container(app, "w1", "app", "sh", "-c", "echo x > /run/secrets/password || echo denied")
    assert denied == "denied\n"


def test_owner_mode_and_target_of_a_file_can_be_set(app: Cluster) -> None:
    app.pyswarm("m1", "config", "create", "script", "-", input=b"#!/bin/sh\necho it ran\n")
    odd = ("--secret", "source=password,target=/a/b/c,uid=1000,gid=50,mode=0440", "--config", "source=script,mode=0555")
    create(app, "odd", "w1", *odd, "--read-only", "--user", "1000")
    shown = in_container(app, "w1", "odd", "stat", "-c", "%a %u %g", "/a/b/c")
    assert shown == "440 1000 50\n"
    assert in_container(app, "w1", "odd", "cat", "/a/b/c") == HIDDEN
    assert in_container(app, "w1", "odd", "/script") == "it ran\n"
    app.pyswarm("m1", "service", "rm", "odd")


def files_with(cluster: Cluster, host: str, folder: str, text: str) -> list[str]:
    """Return the files below `folder` that contain `text`. Other file systems are not searched."""
    search = ("find", folder, "-xdev", "-type", "f", "-exec", "grep", "-lF", text, "{}", "+")
    return cluster.host(host).run(*search, check=False, timeout=120).stdout.decode().split()


def test_RFT_08_disks_contain_no_plain_text_of_secrets_or_configs(app: Cluster) -> None:
    assert [path for path in files_with(app, "w1", STATE, "password") if "worker.db" in path], (
        "the search must find the secret's name, which is stored in plain text"
    )
    for text in (HIDDEN, SETTINGS):
        for host in app.hosts:
            assert files_with(app, host.name, STATE, text) == []
        assert files_with(app, "w1", "/var/lib/docker", text) == []


def test_secrets_are_only_on_nodes_whose_tasks_use_them(app: Cluster) -> None:
    wait_for("w1 has one mount", has_mounts(app, "w1", 1))
    assert mounts(app, "w2") == []
    assert mounts(app, "m1") == []


def test_data_of_a_secret_is_not_in_logs_or_output_or_arguments(app: Cluster) -> None:
    shown = app.pyswarm("m1", "secret", "inspect", "password") + app.pyswarm("m1", "service", "inspect", "app")
    inspected = app.host("w1").run("docker", "inspect", container_of(app, "app")).stdout.decode()
    logs = "".join(host.run("sh", "-c", "cat /var/log/pyswarm.log", check=False).stdout.decode() for host in app.hosts)
    for text in (shown, inspected, logs):
        assert text
        assert HIDDEN not in text
    processes = app.host("w1").run("ps", "axww", "-o", "args").stdout.decode()
    assert HIDDEN not in processes


@pytest.mark.nightly
def test_container_keeps_its_files_if_the_agent_restarts_while_the_managers_are_unreachable(app: Cluster) -> None:
    before = container_of(app, "app")
    app.host("w1").cut()
    os.kill(app.daemon("w1"), signal.SIGKILL)
    app.host("w1").start_daemon()
    wait_for("the daemon answers", lambda: app.host("w1").run("pyswarm", "info", check=False).returncode == 0)
    read = app.host("w1").run("docker", "exec", before, "cat", "/run/secrets/password").stdout.decode()
    assert read == HIDDEN
    assert before in app.containers("w1")
    assert len(mounts(app, "w1")) == 1
    app.host("w1").reconnect()
    app.wait_ready(5)
    # After the reconnect, the agent must receive the data again, because the next task needs it.
    app.pyswarm("m1", "service", "update", "--force", "app")
    assert container_of(app, "app") != before
    assert in_container(app, "w1", "app", "cat", "/run/secrets/password") == HIDDEN
    wait_for("only the new task's mount is left", has_mounts(app, "w1", 1))


def test_template_is_expanded_on_the_tasks_node(app: Cluster) -> None:
    app.pyswarm("m1", "secret", "create", "changed", "-", input=HIDDEN.encode())
    app.pyswarm("m1", "secret", "update", "changed", "-", input=NEWER.encode())
    text = b'{{.Node.Hostname}} {{env "MODE"}} {{secret "changed"}}'
    app.pyswarm("m1", "config", "create", "--template-driver", "golang", "greeting", "-", input=text)
    create(app, "tmpl", "w2", "--secret", "changed", "--config", "greeting", "--env", "MODE=fast")
    assert in_container(app, "w2", "tmpl", "cat", "/greeting") == f"w2 fast {NEWER}"
    app.pyswarm("m1", "service", "rm", "tmpl")
    wait_for("w2 has no mount", has_mounts(app, "w2"))
    app.pyswarm("m1", "secret", "rm", "changed")


STACK = """
services:
  web:
    image: busybox
    command: [sh, -c, "%s"]
    secrets: [word]
    deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 1s}}
secrets: {word: {file: ./word}}
"""
RUN = "trap 'exit 0' TERM; while :; do sleep 0.1; done"


@pytest.mark.nightly
def test_failed_deployment_restores_the_earlier_secret_and_a_removed_stack_can_be_deployed_again(
    cluster: Cluster, tmp_path: Path
) -> None:
    def deploy(command: str, word: str, *flags: str) -> str:
        (tmp_path / "stack.yml").write_text(STACK % command)
        (tmp_path / "word").write_text(word)
        file = ("--resolve-image=never", "-c", str(tmp_path / "stack.yml"))
        return cluster.pyswarm("m1", "stack", "deploy", *file, "--timeout=2m", *flags, "shop", check=not flags)

    deploy(RUN, "first")
    failed = deploy("cat /run/secrets/word; exit 1", "second", "--rollback-on-failure")
    assert "    | second\n" in failed
    assert failed.endswith("shop was not deployed: its earlier state is back\n")
    (task,) = cluster.wait_running("shop_web", 1)
    host = next(name for name, node in cluster.nodes().items() if node["ID"] == task["NodeID"])
    assert in_container(cluster, host, "shop_web", "cat", "/run/secrets/word") == "first"
    cluster.pyswarm("m1", "stack", "rm", "shop")
    assert task["Status"]["ContainerStatus"]["ContainerID"] not in cluster.containers(host)
    deploy(RUN, "third")
    cluster.pyswarm("m1", "stack", "rm", "shop")


def test_node_has_no_secrets_after_it_has_left(app: Cluster) -> None:
    app.pyswarm("m1", "secret", "create", "last", "-", input=HIDDEN.encode())
    create(app, "last", "w2", "--secret", "last")
    assert len(mounts(app, "w2")) == 1
    app.pyswarm("w2", "leave")
    assert has_mounts(app, "w2")()
    app.pyswarm("m1", "service", "rm", "last")
    app.pyswarm("m1", "secret", "rm", "last")
    app.pyswarm("m1", "node", "rm", "--force", "w2")
    app.join("w2", "worker")
    app.wait_ready(5)


@spoils_fixtures
def test_secret_is_updated_and_rolled_back_and_its_removed_service_leaves_nothing(app: Cluster) -> None:
    update_and_roll_back(app)
    remove_service_and_files(app)


def update_and_roll_back(app: Cluster) -> None:
    first = container_of(app, "app")
    app.pyswarm("m1", "secret", "update", "password", "-", input=NEWER.encode())

    def reads(data: str) -> Callable[[], bool]:
        return ignoring_errors(lambda: in_container(app, "w1", "app", "cat", "/run/secrets/password") == data)

    wait_for("the container has the new data", reads(NEWER))
    assert container_of(app, "app") != first
    wait_for("w1 has one mount", has_mounts(app, "w1", 1))
    assert app.api("m1").get("/secrets/password")["Revision"] == 2
    app.pyswarm("m1", "service", "rollback", "app")
    wait_for("the container has the old data", reads(HIDDEN))
    refused = app.pyswarm("m1", "secret", "rm", "password", check=False)
    assert "in use by the following service: app" in refused


def remove_service_and_files(app: Cluster) -> None:
    container = container_of(app, "app")
    app.pyswarm("m1", "service", "rm", "app")
    wait_for("w1 has no mount", has_mounts(app, "w1"))
    wait_for("the container is removed", lambda: container not in app.containers("w1"))
    app.pyswarm("m1", "secret", "rm", "password")
    app.pyswarm("m1", "config", "rm", "settings")
    assert app.api("m1").get("/secrets") == []
