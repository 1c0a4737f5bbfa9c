"""Autolock and the root certificate, with the docker command, the pyswarm command and plain HTTP.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from core.clock import SECOND
from core.model import NodeState, NodeStatus
from identity.certificates import load_certificate, signed_by
from identity.keys import key_pem, new_key
from identity.root import create_root
from identity.unlock import unlock_key_text
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import START, MemoryCluster

BASE = "http://docker/v1.44"
DAY = 24 * 3600 * SECOND
UNLOCK_INSTRUCTIONS = """\
To unlock a swarm manager after it restarts, run the `{program} unlock`
command and provide the following key:

    {key}

Remember to store this key in a password manager, since without it you
will not be able to restart the manager.
"""


@pytest.fixture(params=["docker", "pyswarm"])
def command(request: pytest.FixtureRequest, docker: DockerCli, socket_path: Path) -> Any:
    return docker if request.param == "docker" else PyswarmCli(socket_path)


def unlock_instructions(command: Any, node: FakeNode) -> str:
    program = "docker swarm" if isinstance(command, DockerCli) else "pyswarm"
    return UNLOCK_INSTRUCTIONS.format(program=program, key=key_of(node))


def key_of(node: FakeNode) -> str:
    return unlock_key_text(cluster_of(node).cluster.unlock_key)


def cluster_of(node: FakeNode) -> MemoryCluster:
    assert node.cluster is not None
    return node.cluster


async def test_CA_08_init_with_autolock_shows_the_unlock_key(command: Any, node: FakeNode) -> None:
    shown = await command("swarm", "init", "--autolock")
    assert shown.stdout.rstrip().endswith(unlock_instructions(command, node).rstrip())
    assert cluster_of(node).cluster.spec.auto_lock
    assert (await command("info", "--format", "{{.Swarm.Cluster.Spec.EncryptionConfig.AutoLockManagers}}")).lines == [
        "true"
    ]


async def test_CA_08_autolock_is_turned_on_and_off(command: Any, node: FakeNode) -> None:
    await command("swarm", "init")
    refused = await command.run("swarm", "unlock-key")
    assert (refused.exit, "no unlock key is set" in refused.stderr) == (1, True)
    refused = await command.run("swarm", "unlock-key", "--rotate")
    assert (refused.exit, "cannot rotate because autolock is not turned on" in refused.stderr) == (1, True)
    on = await command("swarm", "update", "--autolock")
    assert on.stdout.rstrip() == "Swarm updated.\n" + unlock_instructions(command, node).rstrip()
    key = key_of(node)
    await command("swarm", "update", "--autolock=true", "--task-history-limit", "3")
    assert key_of(node) == key
    await command("swarm", "update", "--autolock=false")
    assert cluster_of(node).cluster.unlock_key == b""


async def test_CA_08_the_unlock_key_is_shown_and_rotated(command: Any, node: FakeNode) -> None:
    await command("swarm", "init", "--autolock")
    before = key_of(node)
    assert (await command("swarm", "unlock-key")).stdout.rstrip() == unlock_instructions(command, node).rstrip()
    assert (await command("swarm", "unlock-key", "-q")).lines == [before]
    rotated = await command("swarm", "unlock-key", "--rotate")
    assert rotated.lines[0] == "Successfully rotated manager unlock key."
    assert rotated.stdout.rstrip().endswith(unlock_instructions(command, node).rstrip())
    assert key_of(node) != before
    quiet = await command("swarm", "unlock-key", "--rotate", "-q")
    assert quiet.lines == [key_of(node)]


async def test_CA_08_locked_manager_needs_the_right_key(command: Any, node: FakeNode) -> None:
    refused = await command.run("swarm", "unlock", stdin="x\n")
    assert (refused.exit, refused.stderr) == (1, "Error: This node is not part of a swarm\n")
    await command("swarm", "init", "--autolock")
    refused = await command.run("swarm", "unlock", stdin="x\n")
    assert (refused.exit, refused.stderr) == (1, "Error: swarm is not locked\n")
    key = key_of(node)
    node.restart()
    assert (await command("info", "--format", "{{.Swarm.LocalNodeState}}")).lines == ["locked"]
    for arguments in (["node", "ls"], ["service", "ls"], ["swarm", "update", "--autolock=false"]):
        refused = await command.run(*arguments)
        assert (refused.exit, "Swarm is encrypted and needs to be unlocked" in refused.stderr) == (1, True)
    for wrong in (unlock_key_text(b"k" * 32), "SWMKEY-1-short", key[:-1]):
        refused = await command.run("swarm", "unlock", stdin=f"{wrong}\n")
        assert (refused.exit, "invalid" in refused.stderr, wrong in refused.stderr) == (1, True, False)
    await command("swarm", "unlock", stdin=f"{key}\n")
    assert len((await command("node", "ls", "-q")).lines) == 1


async def test_CA_08_only_the_request_for_the_unlock_key_returns_it(
    docker: DockerCli, node: FakeNode, session: aiohttp.ClientSession
) -> None:
    await docker("swarm", "init", "--autolock")
    key = key_of(node)
    for path in ("/swarm", "/info", "/nodes"):
        async with session.get(f"{BASE}{path}") as response:
            text = await response.text()
        assert response.status == 200
        assert key.removeprefix("SWMKEY-1-")[:20] not in text
        assert "PRIVATE KEY" not in text
    async with session.get(f"{BASE}/swarm/unlockkey") as response:
        assert await response.json() == {"UnlockKey": key}
    async with session.post(f"{BASE}/swarm/unlock", json={"UnlockKey": key}) as response:
        assert (response.status, await response.json()) == (409, {"message": "swarm is not locked"})


async def test_CA_06_root_certificate_is_shown_and_rotated(command: Any, node: FakeNode) -> None:
    await command("swarm", "init")
    await cluster_of(node).add_node("vm2")
    old = cluster_of(node).cluster.root_ca
    assert (await command("swarm", "ca")).stdout.strip() == old.cert.decode().strip()
    rotated = await command("swarm", "ca", "--rotate")
    new = cluster_of(node).cluster.root_ca
    assert new.rotation is None
    assert new.cert != old.cert
    assert new.worker_token != old.worker_token
    assert rotated.stdout.strip().endswith(new.cert.decode().strip())
    assert cluster_of(node).cluster.spec.force_rotate == 1
    assert (await command("node", "ls", "--format", "{{.TLSStatus}}")).lines == ["Ready", "Ready"]
    quiet = await command("swarm", "ca", "--rotate", "--quiet")
    assert quiet.stdout == ""
    assert cluster_of(node).cluster.root_ca.cert != new.cert


async def test_CA_06_ca_command_changes_the_expiry_only_with_a_rotation(command: Any, node: FakeNode) -> None:
    await command("swarm", "init")
    assert (await command("swarm", "ca", "--rotate", "-d", "--cert-expiry", "2000h")).stdout == ""
    assert cluster_of(node).cluster.spec.node_cert_expiry == 2000 * 3600 * SECOND
    refused = await command.run("swarm", "ca", "--cert-expiry", "1000h")
    assert (refused.exit, "requires the `--rotate` flag" in refused.stderr) == (1, True)


async def test_CA_06_rotation_uses_the_given_root_certificate(command: Any, node: FakeNode, tmp_path: Path) -> None:
    await command("swarm", "init")
    cert, key = create_root(START - DAY)
    cert_file, key_file = tmp_path / "root.pem", tmp_path / "root.key"
    cert_file.write_bytes(cert)
    key_file.write_bytes(key)
    await command("swarm", "ca", "--rotate", "--ca-cert", str(cert_file), "--ca-key", str(key_file), "-q")
    assert cluster_of(node).cluster.root_ca.cert == cert
    await command("swarm", "update", "--task-history-limit", "4")
    assert cluster_of(node).cluster.root_ca.cert == cert
    key_file.write_bytes(key_pem(new_key()))
    refused = await command.run("swarm", "ca", "--rotate", "--ca-cert", str(cert_file), "--ca-key", str(key_file))
    assert (refused.exit, "does not match the root certificate" in refused.stderr) == (1, True)
    assert "PRIVATE KEY" not in refused.stderr


@pytest.mark.parametrize(
    ("config", "reason"),
    [
        ({"ExternalCAs": [{"Protocol": "cfssl", "URL": "https://ca"}]}, "sign certificates themselves"),
        ({"SigningCAKey": "key"}, "without its certificate"),
        ({"SigningCACert": create_root(START)[0].decode()}, "without its key"),
        ({"SigningCACert": "x", "SigningCAKey": "y"}, "cannot be read"),
        ({"ForceRotate": -1}, "ForceRotate cannot be negative"),
    ],
)
async def test_CA_06_invalid_ca_settings_are_refused_with_the_reason(
    docker: DockerCli, node: FakeNode, session: aiohttp.ClientSession, config: dict[str, Any], reason: str
) -> None:
    await docker("swarm", "init")
    before = cluster_of(node).cluster
    async with session.post(
        f"{BASE}/swarm/update?version={before.meta.version}", json={"CAConfig": config}
    ) as response:
        assert response.status == 400
        assert reason in (await response.json())["message"]
    assert cluster_of(node).cluster == before
    async with session.post(f"{BASE}/swarm/leave?force=1"):
        pass
    async with session.post(f"{BASE}/swarm/init", json={"Spec": {"CAConfig": config}}) as response:
        assert response.status == 400


async def test_CA_06_node_list_shows_the_root_certificate_of_each_node_during_a_rotation(
    docker: DockerCli, node: FakeNode, session: aiohttp.ClientSession
) -> None:
    await docker("swarm", "init")
    cluster = cluster_of(node)
    cluster.agents.away = {(await cluster.add_node("vm2")).id}
    old = cluster.cluster.root_ca.cert
    await docker("swarm", "ca", "--rotate", "--detach")
    async with session.get(f"{BASE}/swarm") as response:
        shown = await response.json()
    assert shown["RootRotationInProgress"]
    assert shown["TLSInfo"]["TrustRoot"] == old.decode()
    async with session.get(f"{BASE}/nodes") as response:
        tls = {each["Description"]["Hostname"]: each["Description"]["TLSInfo"] for each in await response.json()}
    assert tls["vm"]["CertIssuerPublicKey"] == shown["TLSInfo"]["CertIssuerPublicKey"]
    assert tls["vm2"]["CertIssuerPublicKey"] != shown["TLSInfo"]["CertIssuerPublicKey"]
    both = cluster.cluster.root_ca
    assert both.rotation is not None
    assert tls["vm"]["TrustRoot"] == (old + both.rotation.cert).decode()
    assert tls["vm2"]["TrustRoot"] == old.decode()
    assert sorted((await docker("node", "ls", "--format", "{{.TLSStatus}}")).lines) == ["Needs Rotation"] * 2
    assert signed_by(load_certificate(both.rotation.cross_signed), load_certificate(old))


async def test_rotation_names_the_nodes_that_delay_it(docker: DockerCli, node: FakeNode, socket_path: Path) -> None:
    await docker("swarm", "init")
    cluster, pyswarm = cluster_of(node), PyswarmCli(socket_path)
    lost = await cluster.add_node("vm2")
    cluster.agents.away = {lost.id}
    await cluster.write(lambda tx: tx.update(replace(tx.node(lost.id), status=NodeStatus(NodeState.DOWN))))
    assert "waits" not in (await pyswarm("node", "ls")).stderr
    expected = "nodes that are down: vm2. Start them, or remove them with `pyswarm node rm`"
    async with pyswarm.on_a_terminal("ca", "--rotate", columns=80) as terminal:
        await terminal.shows(f"/2 nodes\n  waiting for {expected}\n")
        for command in (["node", "ls"], ["info"]):
            shown = await pyswarm(*command)
            assert f"WARNING: the rotation of the root certificate waits for {expected}.\n" in shown.stderr
            assert "waits" not in shown.stdout
        cluster.agents.away = set()
        await cluster.write(lambda tx: tx.update(replace(tx.node(lost.id), status=NodeStatus(NodeState.READY))))
        assert await terminal.ended() == 0
        assert "\x1b[6A\x1b[J" in terminal.text, "the first and the last of the four lines take two rows each"
    assert "waits" not in (await pyswarm("node", "ls")).stderr


async def test_interrupted_command_says_that_the_rotation_continues(
    docker: DockerCli, node: FakeNode, socket_path: Path
) -> None:
    await docker("swarm", "init")
    cluster_of(node).agents.away = {(await cluster_of(node).add_node("vm2")).id}
    async with PyswarmCli(socket_path).on_a_terminal("ca", "--rotate") as terminal:
        await terminal.shows("rotated TLS certificates:  1/2 nodes\n")
        terminal.press(b"\x03")
        assert await terminal.ended() == 0
        assert "The rotation continues." in terminal.text
