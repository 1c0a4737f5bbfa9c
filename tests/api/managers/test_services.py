"""What a follower shows of a service, and which services real managers refuse or cannot place."""

import pytest

from tests.api.managers.served_nodes import ServedNode

CREATE = ("service", "create", "--no-resolve-image", "--update-monitor", "1ms")


@pytest.fixture
async def follower(nodes: list[ServedNode]) -> ServedNode:
    """Return the second manager of three nodes, which run the service `web`."""
    leader, follower, worker = nodes
    await leader.init()
    await follower.join(leader, "manager")
    await worker.join(leader, "worker")
    await leader.pyswarm(*CREATE, "--name", "web", "--replicas", "3", "--publish", "8080:80", "busybox")
    return follower


@pytest.mark.programs("docker")
async def test_commands_show_mode_replicas_ports_and_nodes(follower: ServedNode) -> None:
    pyswarm = follower.pyswarm
    assert "web" in (await pyswarm("service", "ls")).stdout
    listed = await pyswarm("service", "ls", "--format", "{{.Name}} {{.Mode}} {{.Replicas}} {{.Ports}}")
    assert listed.stdout == "web replicated 3/3 *:8080->80/tcp\n"
    assert (await pyswarm("service", "ps", "-q", "web")).stdout.count("\n") == 3
    assert "Replicas:\t3" in (await pyswarm("service", "inspect", "--pretty", "web")).stdout
    assert (await follower.docker("service", "ls", "--format", "{{.Name}} {{.Replicas}}")).stdout == "web 3/3\n"
    assert (await follower.docker("node", "ls", "--format", "{{.Hostname}}")).stdout.split() == ["fake"] * 3


async def test_task_that_fits_on_no_node_has_an_error(follower: ServedNode) -> None:
    await follower.pyswarm(*CREATE, "--detach", "--name", "big", "--reserve-memory", "900G", "busybox")
    reason = "no suitable node (insufficient resources on 3 nodes)"
    await follower.wait_for_tasks(lambda statuses: any(reason in status.get("Err", "") for status in statuses))


async def test_invalid_services_are_refused(follower: ServedNode) -> None:
    errors = {
        "--name=bad --publish=8080:80": "already in use",
        "--name=bad --constraint=node.role=~worker": "constraint",
        "--name=bad --reserve-memory=1m": "4",
        "--name=web": "conflict",
    }
    for flags, error in errors.items():
        assert error in (await follower.pyswarm.run(*CREATE, "--detach", *flags.split(), "busybox")).stderr
        assert [service["Spec"]["Name"] for service in await follower.get("/services")] == ["web"]
