"""What every backend derives from a task for its container: labels, variables and host-mode ports."""

from datetime import UTC, datetime

from core.clock import SECOND
from core.model import PortConfig, PublishMode, Task
from core.settings.labels import COMPOSE_PROJECT, COMPOSE_SERVICE, STACK

CLUSTER_LABEL = "io.pyswarm.cluster"
NODE_LABEL = "io.pyswarm.node"
TASK_LABEL = "io.pyswarm.task"
"""pyswarm finds its containers by these three labels. The com.docker.swarm labels are only for other tools."""

_RESOURCE_VARIABLE = "DOCKER_RESOURCE"


def task_labels(task: Task, cluster_id: str, node_id: str) -> dict[str, str]:
    """Return the labels that the container gets in addition to those of its spec."""
    return _compose_labels(task) | {
        "com.docker.swarm.task": "",
        "com.docker.swarm.task.id": task.id,
        "com.docker.swarm.task.name": task.name,
        "com.docker.swarm.node.id": node_id,
        "com.docker.swarm.service.id": task.service_id,
        "com.docker.swarm.service.name": task.service_name,
        CLUSTER_LABEL: cluster_id,
        NODE_LABEL: node_id,
        TASK_LABEL: task.id,
    }


def _compose_labels(task: Task) -> dict[str, str]:
    """Return Compose's labels for a task of a stack, unless its spec has them. In specs they would restart tasks."""
    own = task.spec.container.labels
    if not (stack := own.get(STACK)):
        return {}
    found = {COMPOSE_PROJECT: stack, COMPOSE_SERVICE: task.service_name.removeprefix(f"{stack}_")}
    return {label: value for label, value in found.items() if label not in own}


def task_variables(task: Task) -> list[str]:
    """Return the variables that the container gets in addition to those of its spec."""
    variables = _resource_variables(task)
    if task.scheduled_at:
        time = datetime.fromtimestamp(task.scheduled_at // SECOND, UTC)
        variables.append(f"PYSWARM_SCHEDULED_AT={time:%Y-%m-%dT%H:%M:%SZ}")
    return variables


def _resource_variables(task: Task) -> list[str]:
    """Return Docker's variables for the task's generic resources, such as DOCKER_RESOURCE_GPU=UUID1,UUID2."""
    by_kind: dict[str, list[str]] = {}
    for resource in task.generic:
        by_kind.setdefault(resource.kind, []).append(resource.id or str(resource.value))
    return [f"{_RESOURCE_VARIABLE}_{kind.upper()}={','.join(values)}" for kind, values in by_kind.items()]


def host_ports(task: Task) -> list[PortConfig]:
    return [port for port in task.ports if port.publish_mode == PublishMode.HOST]
