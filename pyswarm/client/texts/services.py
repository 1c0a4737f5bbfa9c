"""Short texts about services and tasks, as Docker's lists show them."""

from collections.abc import Iterator, Sequence

from core.host_addresses import with_address
from pyswarm.common import api


def task_counts(service: api.Service) -> tuple[int, int, int]:
    """Return the numbers of running, desired and completed tasks in Docker's field `ServiceStatus`."""
    counts = service.get("ServiceStatus") or {}
    return counts.get("RunningTasks", 0), counts.get("DesiredTasks", 0), counts.get("CompletedTasks", 0)


def mode_and_replicas(found: api.Service) -> tuple[str, str]:
    """Return the columns MODE and REPLICAS, such as `replicated` and `2/3 (max 1 per node)`."""
    mode = found["Spec"]["Mode"]
    running, desired, completed = task_counts(found)
    count = f"{running}/{desired}"
    if "ReplicatedJob" in mode:
        return "replicated job", f"{count} ({completed}/{mode['ReplicatedJob']['TotalCompletions']} completed)"
    if "GlobalJob" in mode:
        return "global job", f"{count} ({completed}/{desired + completed} completed)"
    if "Global" in mode:
        return "global", count
    max_per_node = (found["Spec"]["TaskTemplate"].get("Placement") or {}).get("MaxReplicas")
    return "replicated", f"{count} (max {max_per_node} per node)" if max_per_node else count


def port_ranges(ports: Sequence[api.Port]) -> Iterator[str]:
    """Yield the ingress ports, with consecutive ports as a range: `*:8080-8081->80-81/tcp`, `*:9000-9001->80/tcp`."""
    ingress = [port for port in ports if port.get("PublishMode", "ingress") == "ingress"]
    for address in sorted({port.get("HostIP", "") for port in ingress}):
        yield from _ranges_on(address, [port for port in ingress if port.get("HostIP", "") == address])


def _ranges_on(address: str, ports: Sequence[api.Port]) -> Iterator[str]:
    runs: list[list[tuple[str, int, int]]] = []
    for protocol, published, target in sorted((p["Protocol"], p["PublishedPort"], p["TargetPort"]) for p in ports):
        if runs and _extends(runs[-1], protocol, published, target):
            runs[-1].append((protocol, published, target))
        else:
            runs.append([(protocol, published, target)])
    for run in runs:
        (protocol, first, first_target), (_, last, last_target) = run[0], run[-1]
        yield f"{with_address(address, _span(first, last), '*:')}->{_span(first_target, last_target)}/{protocol}"


def _extends(run: Sequence[tuple[str, int, int]], protocol: str, published: int, target: int) -> bool:
    """Return whether a port extends the range `run`, whose targets are either all equal or consecutive."""
    step = run[-1][2] - run[0][2] if len(run) > 1 else target - run[0][2]
    wanted = 0 if step == 0 else 1
    last_protocol, last, last_target = run[-1]
    return (last_protocol, last + 1, last_target + wanted) == (protocol, published, target)


def _span(first: int, last: int) -> str:
    return str(first) if first == last else f"{first}-{last}"


def task_name(task: api.BaseTask, service: str) -> str:
    """Return `web.1`, or `web.<node id>` for a global service."""
    return f"{service}.{task.get('Slot') or task.get('NodeID', '')}"
