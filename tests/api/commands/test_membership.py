"""`pyswarm init`, `join`, `leave`, `join-token`, `info`, and warnings about the quorum."""

from dataclasses import replace

import pytest

from core.errors import NoQuorum
from core.model import Availability, Role
from core.progress import describe_snapshot
from pyswarm.daemon.node_api import LocalNode
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.waiting import eventually

TOKEN = "SWMTKN-1-a-b"


@pytest.fixture
def pyswarm(session, socket_path) -> PyswarmCli:
    return PyswarmCli(socket_path)


@pytest.mark.parametrize("noun", [[], ["swarm"]], ids=["pyswarm", "pyswarm swarm"])
async def test_init_applies_its_flags_and_prints_how_to_join(pyswarm, node, noun):
    settings = ["--cert-expiry", "2000h", "--dispatcher-heartbeat=6s", "--task-history-limit=-1"]
    flags = ["--advertise-addr", "eth0", "--listen-addr", "0.0.0.0:2400", "--availability=drain", *settings]
    first = await pyswarm(*noun, "init", *flags)
    token = node.cluster.cluster.root_ca.worker_token
    assert first.stdout == (
        f"Swarm initialized: current node ({node.local.node_id}) is now a manager.\n\n"
        "To add a worker to this swarm, run the following command:\n\n"
        f"    pyswarm join --token {token} 10.231.0.1:2377\n\n"
        "To add a manager to this swarm, run 'pyswarm join-token manager' and follow the instructions.\n"
    )
    (asked,) = node.asked
    assert (asked.advertise_addr, asked.listen_addr) == ("eth0", "0.0.0.0:2400")
    assert asked.availability is Availability.DRAIN
    spec = node.cluster.cluster.spec
    assert (spec.node_cert_expiry, spec.heartbeat_period) == (2000 * 3600 * 10**9, 6 * 10**9)
    assert spec.task_history_limit == -1
    assert (await pyswarm(*noun, "update", "--dispatcher-heartbeat", "3s")).lines == ["Swarm updated."]
    assert node.cluster.cluster.spec.heartbeat_period == 3 * 10**9
    assert (await pyswarm(*noun, "update")).stdout.startswith("Usage: ")


@pytest.mark.parametrize("variable", ["CI", "TF_BUILD"])
async def test_in_ci_only_join_token_prints_a_token(pyswarm, node, variable: str):
    first = await pyswarm.run("init", environment={variable: "true"})
    assert (first.exit, "SWMTKN" in first.stdout + first.stderr) == (0, False)
    assert "pyswarm join-token worker" in first.stdout
    asked = await pyswarm.run("join-token", "worker", environment={variable: "true"})
    assert node.cluster.cluster.root_ca.worker_token in asked.stdout


async def test_join_token_is_rotated_and_printed(pyswarm, node):
    await pyswarm("init")
    before = node.cluster.cluster.root_ca.manager_token
    rotated = await pyswarm("join-token", "--rotate", "manager")
    after = node.cluster.cluster.root_ca.manager_token
    assert before != after
    assert rotated.lines[0] == "Successfully rotated manager join token."
    assert f"pyswarm join --token {after} 10.231.0.1:2377" in rotated.lines
    assert (await pyswarm("join-token", "-q", "manager")).lines == [after]
    quiet = await pyswarm("join-token", "-q", "--rotate", "worker")
    assert quiet.lines == [node.cluster.cluster.root_ca.worker_token]


async def test_join_shows_the_transfer_of_the_clusters_state(pyswarm, node, monkeypatch):
    real_join, real_status, calls = node.join, node.status, []

    def status():
        calls.append(node.local)
        return real_status()

    async def join(request):
        line = describe_snapshot(10**6, 3 * 10**6, 0)
        node.local = replace(node.local, warnings=("another warning", line), join_progress=line)
        calls.clear()
        # Each GET /info calls `status` twice, so the third call belongs to the second request.
        await eventually("the second request", lambda: len(calls) > 2)
        node.local = LocalNode()
        await real_join(request)

    monkeypatch.setattr(node, "status", status)
    monkeypatch.setattr(node, "join", join)
    joined = await pyswarm("join", "--token", TOKEN, "10.231.0.1:2377")
    # Ignore the warnings, which depend on the machine that runs the tests.
    progress = joined.stderr.partition("\nThe `docker` command")[0]
    shown = [line for line in progress.splitlines() if not line.startswith("WARNING: ")]
    assert shown == ["joining the managers: received 1.0 MB of 3.0 MB of the cluster's state"]
    assert "another warning" not in joined.stderr
    assert joined.lines == ["This node joined a swarm as a worker."]


@pytest.mark.parametrize(("token", "stdin"), [(TOKEN, ""), ("-", f"{TOKEN}\n")], ids=["flag", "standard input"])
async def test_join_takes_the_token_from_a_flag_or_standard_input(pyswarm, node, token, stdin):
    joined = await pyswarm("join", "--token", token, "--availability", "pause", "10.231.0.1:2377", stdin=stdin)
    assert joined.lines == ["This node joined a swarm as a worker."]
    (asked,) = node.asked
    assert (asked.remote_addrs, asked.join_token) == (("10.231.0.1:2377",), TOKEN)
    assert asked.availability is Availability.PAUSE
    assert (await pyswarm("leave")).lines == ["Node left the swarm."]


async def test_join_needs_a_token(pyswarm, node):
    assert (await pyswarm.run("join", "10.231.0.1:2377")).stderr.startswith("--token is required")
    empty = await pyswarm.run("join", "--token", "-", "10.231.0.1:2377", stdin="")
    assert (empty.exit, empty.stderr) == (1, "no token on standard input: write it there as one line\n")
    assert node.asked == []


async def test_last_manager_leaves_only_with_force(pyswarm, node):
    await pyswarm("init")
    refused = await pyswarm.run("leave")
    assert refused.exit == 1
    assert "Use `--force` to suppress this message" in refused.stderr
    assert (await pyswarm("leave", "-f")).lines == ["Node left the swarm."]
    assert node.cluster is None


@pytest.mark.parametrize("noun", ["node", "service", "secret", "config"])
async def test_pyswarm_and_docker_suggest_their_own_commands_outside_a_cluster(pyswarm, docker, noun):
    refused = await pyswarm.run(noun, "ls")
    assert refused.exit == 1
    advice = 'Use "pyswarm init" or "pyswarm join" to connect this node to swarm and try again.\n'
    assert refused.stderr == f"Error response from daemon: This node is not a swarm manager. {advice}"
    assert 'Use "docker swarm init" or "docker swarm join"' in (await docker.run(noun, "ls")).stderr


async def test_pyswarm_and_docker_suggest_their_own_leave_command_after_a_second_init(pyswarm, docker):
    await pyswarm("init")
    assert 'Use "pyswarm leave" to leave this swarm' in (await pyswarm.run("init")).stderr
    assert 'Use "docker swarm leave" to leave this swarm' in (await docker.run("swarm", "init")).stderr


async def test_info_of_a_locked_manager_recommends_pyswarm_unlock(pyswarm, node):
    await pyswarm("init", "--autolock")
    node.restart()
    assert 'use "pyswarm unlock"' in (await pyswarm("info")).stdout


async def test_info_and_version_are_printed(pyswarm):
    await pyswarm("init")
    shown = (await pyswarm("info")).stdout.splitlines()
    assert "Swarm: active" in shown
    assert " Manager Addresses:" in shown
    assert (await pyswarm("info", "-f", "{{.Swarm.LocalNodeState}}")).lines == ["active"]
    assert (await pyswarm("version")).lines[0] == "Client:"


@pytest.mark.parametrize("reference", ["", "..", "../info", "a/b"])
async def test_service_name_cannot_change_the_path_of_the_request(pyswarm, reference):
    await pyswarm("init")
    refused = await pyswarm.run("service", "inspect", reference)
    assert refused.exit == 1
    assert reference in refused.stderr


async def test_host_flag_accepts_only_the_path_of_a_unix_socket(pyswarm):
    refused = await pyswarm.run("-H", "tcp://10.0.0.1:2375", "service", "ls")
    assert refused.exit == 1
    assert "write it like unix:///run/pyswarm/pyswarm.sock" in refused.stderr
    for path in ("/etc/passwd/x", f"/{'x' * 200}"):
        refused = await pyswarm.run("-H", f"unix://{path}", "service", "ls")
        assert (refused.exit, refused.stderr.startswith("cannot use host ")) == (1, True)


async def test_node_ls_and_info_warn_if_the_quorum_is_at_risk(pyswarm, node):
    await pyswarm("init")
    assert (await pyswarm.run("node", "ls")).stderr == ""
    lost = await node.cluster.add_node("lost", Role.MANAGER)
    await node.cluster.add_node("other", Role.MANAGER)
    node.cluster.unreachable.add(lost.id)
    listed, shown = await pyswarm.run("node", "ls"), await pyswarm.run("info")
    assert "Unreachable" in listed.stdout
    assert listed.stderr == shown.stderr
    assert listed.stderr.count("one more failure stops all changes") == 1
    assert (await pyswarm.run("node", "ls", "-q")).stderr == ""


async def test_node_ls_and_info_show_the_remedy_for_a_lost_quorum(pyswarm, node):
    await pyswarm("init")
    node.cluster.error = NoQuorum(1, 3)
    listed, shown = await pyswarm.run("node", "ls"), await pyswarm.run("info")
    assert listed.exit == 1
    assert "1 of 3 managers can be reached and 2 are needed" in listed.stderr
    assert "Start or reconnect the missing managers" in listed.stderr
    assert "`pyswarm init --force-new-cluster`" in listed.stderr
    assert " Error: the cluster has lost its quorum: 1 of 3 managers can be reached" in shown.stdout


async def test_docker_command_shows_quorum_warnings_and_can_force_a_new_cluster(docker, node):
    await docker("swarm", "init")
    await node.cluster.add_node("other", Role.MANAGER)
    assert "two managers tolerate no failure" in (await docker.run("info")).stderr
    node.cluster.error = NoQuorum(1, 2)
    shown, listed = await docker.run("info"), await docker.run("node", "ls")
    assert "Error: the cluster has lost its quorum: 1 of 2 managers can be reached" in shown.stdout
    assert "`pyswarm init --force-new-cluster`" in listed.stderr
    node.cluster.error = None
    forced = await docker("swarm", "init", "--force-new-cluster")
    assert forced.lines[0] == f"Swarm initialized: current node ({node.local.node_id}) is now a manager."
    assert node.asked[-1].force_new_cluster


async def test_pyswarm_info_and_docker_info_show_the_default_address_pools(pyswarm, docker):
    await pyswarm("init", "--default-addr-pool", "10.1.0.0/16,10.2.0.0/16", "--default-addr-pool-mask-length", "26")
    expected = ["Default Address Pool: 10.1.0.0/16 10.2.0.0/16", "SubnetSize: 26", "Data Path Port: 4789"]
    for command in (pyswarm, docker):
        lines = (await command("info")).lines
        assert [line for line in lines if line in expected] == expected


async def test_init_recognises_docker_swarm_whatever_the_warning_says(node, pyswarm, monkeypatch):
    node.engine = {"Swarm": {"LocalNodeState": "active"}}
    monkeypatch.setattr("core.docker.engine_swarm.WARNING", "reworded")
    result = await pyswarm.run("init", "--advertise-addr", "10.231.0.1")
    assert "Docker Swarm keeps running on this machine" in result.stderr
