"""The settings of a cluster with real managers, and their effects."""

import pytest

from core.clock import SECOND
from identity.root import issued_at
from tests.api.managers.served_nodes import ServedNode
from tests.support.saved_credentials import load_credentials

HOUR = 3600 * SECOND


@pytest.fixture
async def configured(nodes: list[ServedNode]) -> list[ServedNode]:
    """Return the leader, a follower and a worker of a cluster with changed settings."""
    leader, follower, worker = nodes
    await leader.init("--dispatcher-heartbeat", "2s", "--cert-expiry", "48h", "--task-history-limit", "3")
    await follower.join(leader, "manager")
    await worker.join(leader, "worker")
    return nodes


def certificate_hours(node: ServedNode) -> int:
    credentials = load_credentials(node.folder / "certificates")
    return (credentials.expires_at - issued_at(credentials.bundle.certificate)) // HOUR


@pytest.mark.programs("docker")
async def test_settings_given_to_init_are_shown(configured: list[ServedNode]) -> None:
    leader, follower, _ = configured
    spec = (await follower.get("/swarm"))["Spec"]
    assert spec["Dispatcher"]["HeartbeatPeriod"] == 2 * SECOND
    assert spec["CAConfig"]["NodeCertExpiry"] == 48 * HOUR
    assert spec["Orchestration"]["TaskHistoryRetentionLimit"] == 3
    for info in (await leader.pyswarm("info"), await leader.docker("info")):
        for line in ("Task History Retention Limit: 3", "Heartbeat Period: 2 seconds", "Expiry Duration: 2 days"):
            assert line in info.stdout


async def test_certificates_have_the_lifetime_that_was_set_when_they_were_issued(configured: list[ServedNode]) -> None:
    leader, follower, worker = configured
    assert [certificate_hours(node) for node in configured] == [48, 48, 48]
    await leader.pyswarm("update", "--cert-expiry", "24h", "--dispatcher-heartbeat", "500ms")
    await worker.pyswarm("leave")
    await worker.join(leader, "worker")
    assert [certificate_hours(node) for node in configured] == [48, 48, 24]
    assert (await follower.get("/swarm"))["Spec"]["Dispatcher"]["HeartbeatPeriod"] == SECOND // 2
    assert "Heartbeat Period: 500ms" in (await leader.pyswarm("info")).stdout


async def wait_for_states(manager: ServedNode, *states: str) -> None:
    await manager.wait_for_tasks(lambda statuses: sorted(status["State"] for status in statuses) == list(states))


async def test_task_history_is_limited_by_the_current_setting(configured: list[ServedNode]) -> None:
    leader, follower, _ = configured
    flags = ("--name", "old", "--no-resolve-image", "--update-monitor", "1ms")
    await leader.pyswarm("service", "create", *flags, "busybox")
    for _ in range(4):
        await leader.pyswarm("service", "update", "--force", "old")
    await wait_for_states(leader, "running", "shutdown", "shutdown")
    await follower.pyswarm("update", "--task-history-limit", "1")
    await wait_for_states(leader, "running")
