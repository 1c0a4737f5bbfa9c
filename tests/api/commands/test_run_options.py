"""The options of `docker run` in the commands `pyswarm` and `docker`, and in stacks."""

from dataclasses import replace
from pathlib import Path

from core.clock import SECOND
from core.model import ContainerSpec, Hook, Platform, RunOptions, TaskState
from manager.state.store import Transaction
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import START, MemoryCluster
from tests.support.waiting import eventually

CREATE = ("service", "create", "--detach", "--no-resolve-image", "--name", "web")
UPDATE = ("service", "update", "--detach", "web")


def container(cluster: MemoryCluster) -> ContainerSpec:
    (service,) = cluster.store.services()
    return service.spec.task.container


async def describe_nodes(cluster: MemoryCluster, **fields: object) -> None:
    def describe(tx: Transaction) -> None:
        for node in list(tx.nodes()):
            tx.update(replace(node, description=replace(node.description, **fields)))

    await cluster.write(describe)


async def test_options_survive_dockers_command_and_pyswarm_removes_them(
    pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster
):
    flags = ("--privileged", "--pid=host", "--shm-size=1g", "--tmpfs=/a:exec", "--security-opt=apparmor:one")
    await pyswarm(*CREATE, *flags, "--device=/dev/a:/dev/b", "--post-start", "echo 'a b'", "--no-entrypoint", "nginx")
    created = RunOptions(
        privileged=True,
        pid="host",
        shm_size=1 << 30,
        tmpfs=("/a:exec",),
        security_opt=("apparmor=one",),
        devices=("/dev/a:/dev/b",),
        post_start=(Hook(("echo", "a b")),),
    )
    for command in (
        (*UPDATE, "--env-add=A=1"),
        ("service", "scale", "--detach", "web=2"),
        ("service", "rollback", "--detach", "web"),
    ):
        await docker(*command)
        assert (container(cluster).run_options, container(cluster).command) == (created, ("",))
    pretty = (await pyswarm("service", "inspect", "--pretty", "web")).stdout
    assert "RunOptions:\n Privileged: true\n Devices: /dev/a:/dev/b\n" in pretty
    assert " ShmSize: 1GiB\n PostStart: echo 'a b'\n" in pretty

    await pyswarm(*UPDATE, "--privileged=false", "--tmpfs-add=/a:size=5%", "--security-opt-add=apparmor=two")
    changed = replace(created, privileged=False, tmpfs=("/a:size=5%",), security_opt=("apparmor=two",))
    assert container(cluster).run_options == changed
    assert (
        "RunOptions.Privileged: true -> (none)"
        in (await pyswarm("service", "history", "--since", str(START // SECOND), "web")).stdout
    )
    removals = ("--tmpfs-rm=/a", "--security-opt-rm=apparmor", "--device-rm=/dev/a", '--post-start-rm=echo "a b"')
    done = await pyswarm(*UPDATE, "--pid=", "--shm-size=0", *removals, "--device-rm=/dev/other")
    assert container(cluster).run_options is None
    assert done.stderr == "--device-rm /dev/other removed nothing: the service does not have it\n"


async def test_api_refuses_unknown_and_invalid_options(session, cluster: MemoryCluster):
    for options, error in (
        ({"Priviledged": True}, "RunOptions.Priviledged is not a key"),
        ({"Pid": "container:a"}, "invalid value 'container:a' for pid: write it like host"),
        ({"SecurityOpt": ["seccomp=/etc/shadow"]}, "invalid value"),
        ({"SecurityOpt": ["seccomp={a}"]}, "not valid JSON"),
        ({"PreStop": [{"Command": []}]}, "a pre_stop hook needs a command"),
    ):
        body = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web", "RunOptions": options}}}
        async with session.post("http://host/services/create", json=body) as response:
            assert (response.status, error in (await response.json())["message"]) == (400, True), options


async def test_task_waits_for_a_node_with_all_that_it_needs(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await describe_nodes(cluster, platform=Platform("x86_64", "linux"))
    await pyswarm(*CREATE, "--runtime=runsc", "--gpus=all", "--platform=linux/arm64/v8", "nginx")
    for reason, remedy in (
        ("the image is for linux/arm64", {"platform": Platform("aarch64", "linux")}),
        ("its engine offers no GPUs", {"engine_features": ("gpu",)}),
        ("its engine has no runtime runsc", {"engine_features": ("gpu", "runtime runsc")}),
    ):
        assert reason in " ".join((await pyswarm.run("service", "explain", "web")).stdout.split())
        assert not any(task.node_id for task in cluster.store.tasks())
        await describe_nodes(cluster, **remedy)
    await eventually("it is assigned", lambda: any(t.status.state >= TaskState.ASSIGNED for t in cluster.store.tasks()))


async def test_plan_and_deploy_name_new_rights(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path):
    file = tmp_path / "compose.yml"
    flags = ("--resolve-image=never", "-c", str(file), "s")
    for keys, gained in (("pid: host", "pid: host"), ("pid: host, privileged: true", "privileged: true"), ("", "")):
        file.write_text(f"services: {{web: {{image: nginx, {keys}}}}}")
        planned = (await pyswarm.run("stack", "plan", *flags)).stdout.splitlines()
        assert [line for line in planned if "!" in line] == [f"  ! gains access to its nodes: {gained}"] * bool(gained)
        warnings = (await pyswarm("stack", "deploy", "--detach", *flags)).stderr.splitlines()
        assert [line for line in warnings if "s_web" in line] == [f"!   s_web: {gained}"] * bool(gained)
        assert (await pyswarm("stack", "plan", *flags)).stdout == "No changes.\n"
    assert container(cluster).run_options is None


async def test_no_new_privileges_survives_a_client_that_does_not_know_it(session, cluster: MemoryCluster):
    def body(**privileges: object) -> object:
        return {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web", "Privileges": privileges}}}

    async with session.post("http://host/services/create", json=body(NoNewPrivileges=True)):
        pass
    for sent, is_set in ((body(SELinuxContext=None), True), (body(NoNewPrivileges=False), False)):
        (service,) = cluster.store.services()
        async with session.post(f"http://host/services/web/update?version={service.meta.version}", json=sent) as done:
            assert done.status == 200
        assert container(cluster).privileges.no_new_privileges is is_set


async def test_history_hides_the_environment_of_hooks(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path):
    file = tmp_path / "compose.yml"
    for keys in ("", "pre_stop: [{command: a, environment: {KEY: hidden}}]"):
        file.write_text(f"services: {{web: {{image: nginx, {keys}}}}}")
        await pyswarm("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), "s")
    history = (await pyswarm("service", "history", "--since", str(START // SECOND), "s_web")).stdout
    assert "RunOptions.PreStop added" in history
    assert "hidden" not in history
    assert (await pyswarm("stack", "plan", "--resolve-image=never", "-c", str(file), "s")).stdout == "No changes.\n"
