"""A setting in a compose file that restricts something has its effect, or the user is told."""

from dataclasses import replace
from pathlib import Path

import pytest

from core.model.tunnels import WIREGUARD
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster


async def deploy(pyswarm: PyswarmCli, folder: Path, service: str, network: str = "") -> Result:
    file = folder / "s.yml"
    file.write_text(f"services: {{web: {{image: nginx, {service}}}}}\nnetworks: {{default: {{{network}}}}}")
    return await pyswarm.run("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), "s")


@pytest.mark.parametrize(
    ("service", "network", "refusal"),
    [
        ("volumes: ['/a:/b:readonly']", "", "invalid option 'readonly'"),
        ("volumes: ['/a:/b:z, ro']", "", "invalid option ' ro'"),
        ("volumes: ['/a:/b:ro,noexec']", "", "invalid option 'noexec'"),
        ("volumes: [{type: bind, source: /a, target: /b, bind: {recursive: readonly}}]", "", "bind.recursive"),
        ("", "enable_ipv4: false", "networks.default.enable_ipv4"),
        ("", "driver_opts: {encrypted: 'true'}", ":2: networks.default: no node of the cluster supports encrypted"),
        ("", "driver: bridge, driver_opts: {encrypted: ''}", "no node of the cluster supports encrypted"),
        ("", "ipam: {config: [{subnet: 10.9.0.1/24}]}", ":2: networks.default: invalid subnet"),
    ],
)
async def test_unsupported_restriction_is_refused(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path, service: str, network: str, refusal: str
):
    await cluster.remove_wireguard()
    result = await deploy(pyswarm, tmp_path, service, network)
    assert result.exit == 1
    assert refusal in result.stderr
    assert not list(cluster.store.services())


async def test_changed_settings_of_an_existing_network_are_reported(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
):
    for _ in range(2):
        assert (await deploy(pyswarm, tmp_path, "", "attachable: true")).stderr == ""
    warned = await deploy(pyswarm, tmp_path, "")
    assert warned.exit == 0
    assert "networks.default: the existing network differs in attachable" in warned.stderr
    for network in ("internal: true", "internal: true, external: true, name: s_default"):
        refused = await deploy(pyswarm, tmp_path, "", network)
        assert refused.exit == 1
        assert "network s_default exists and is not internal" in refused.stderr
    refused = await deploy(pyswarm, tmp_path, "", "attachable: true, driver_opts: {encrypted: ''}")
    assert (refused.exit, "network s_default exists and is not encrypted" in refused.stderr) == (1, True)
    assert (await deploy(pyswarm, tmp_path, "", "attachable: true, driver_opts: {encrypted: 'false'}")).stderr == ""


async def test_plan_and_list_say_whether_a_network_is_encrypted(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
):
    node = await cluster.add_node("w1")
    description = replace(node.description, network_features=(WIREGUARD,))
    await cluster.write(lambda tx: tx.update(replace(node, description=description)))
    file = tmp_path / "s.yml"
    networks = "a: {driver_opts: {encrypted: ''}}, b: {driver_opts: {encrypted: 'false'}}, c: {}"
    file.write_text(f"services: {{web: {{image: nginx, networks: [a, b, c]}}}}\nnetworks: {{{networks}}}")
    result = await pyswarm.run("stack", "plan", "--resolve-image=never", "-c", str(file), "s")
    assert result.stdout.startswith(
        "+ network s_a\n    encrypted between nodes\n+ network s_b\n    not encrypted between nodes\n+ network s_c\n+ "
    )
    assert "ENCRYPTED" not in (await pyswarm.run("network", "ls")).stdout
    await pyswarm.run("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), "s")
    listed = await pyswarm.run("network", "ls", "--filter=name=s_")
    assert [line.split()[-1] for line in listed.lines] == ["ENCRYPTED", "true", "false", "false"]


async def test_plan_says_that_a_new_constraint_can_stop_tasks(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
):
    await deploy(pyswarm, tmp_path, "deploy: {placement: {constraints: [node.role==manager]}}")
    file = tmp_path / "s.yml"
    for constraints, effect in (("", "restarts no task"), ("node.id==x", "stops the tasks on nodes that its new")):
        file.write_text(f"services: {{web: {{image: nginx, deploy: {{placement: {{constraints: [{constraints}]}}}}}}}}")
        result = await pyswarm.run("stack", "plan", "--resolve-image=never", "-c", str(file), "s")
        assert result.stdout.startswith(f"~ service s_web: {effect}")


async def test_no_new_privileges_applies_and_other_security_options_are_named_as_rights(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
):
    assert (await deploy(pyswarm, tmp_path, "security_opt: ['no-new-privileges:true']")).stderr == ""
    (service,) = cluster.store.services()
    assert service.spec.task.container.privileges.no_new_privileges
    assert (
        "security_opt: apparmor=strict" in (await deploy(pyswarm, tmp_path, "security_opt: ['apparmor:strict']")).stderr
    )


async def test_fixed_address_outside_a_subnet_gets_a_warning(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
):
    result = await deploy(pyswarm, tmp_path, "networks: {default: {ipv4_address: 10.0.0.9}}")
    assert "services.web.networks.default.ipv4_address: ignored" in result.stderr
