"""Helpers for tests of rolling updates."""

from core.model import (
    Service,
    Task,
    UpdateState,
)
from tests.support.memory.small_cluster import SmallCluster


def new_tasks(cluster: SmallCluster, service: Service) -> list[Task]:
    """Return the live tasks that an update to the image `other` has created."""
    return [task for task in cluster.live(service.id) if task.spec.container.image == "other"]


def status(cluster: SmallCluster, service: Service) -> tuple[UpdateState, str]:
    found = cluster.service(service.id).update_status
    assert found is not None
    return found.state, found.message
