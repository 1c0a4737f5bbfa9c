"""Short texts about services and tasks, as Docker's lists show them."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from core.host_addresses import with_address
from pyswarm.common import api

STOP_PHASES = ("stopping", "stopped")


class PortRange(NamedTuple):
    """Consecutive published ports, whose targets are either all equal or consecutive."""

    protocol: str
    first: int
    last: int
    first_target: int
    last_target: int

    @property
    def published_text(self) -> str:
        return _span(self.first, self.last)

    @property
    def target_text(self) -> str:
        return _span(self.first_target, self.last_target)

    def continues_with(self, other: PortRange) -> bool:
        """Return whether the single port `other` extends this range."""
        if other.protocol != self.protocol or other.first != self.last + 1:
            return False
        step = other.first_target - self.last_target
        if self.first == self.last:
            return step in (0, 1)
        if self.first_target == self.last_target:
            return step == 0
        return step == 1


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
        on_address = [port for port in ingress if port.get("HostIP", "") == address]
        for item in ranges_of(on_address):
            yield f"{with_address(address, item.published_text, '*:')}->{item.target_text}/{item.protocol}"


def ranges_of(ports: Sequence[api.Port]) -> list[PortRange]:
    """Join consecutive ports to ranges, sorted by protocol and number. A missing number counts as 0."""
    ranges: list[PortRange] = []
    for port in sorted(map(_as_range, ports)):
        if ranges and ranges[-1].continues_with(port):
            ranges[-1] = ranges[-1]._replace(last=port.last, last_target=port.last_target)
        else:
            ranges.append(port)
    return ranges


def _as_range(port: api.Port) -> PortRange:
    published = port.get("PublishedPort", 0)
    target = port.get("TargetPort", 0)
    return PortRange(port["Protocol"], published, published, target, target)


def _span(first: int, last: int) -> str:
    return str(first) if first == last else f"{first}-{last}"


def task_name(task: api.BaseTask, service: str) -> str:
    """Return `web.1`, or `web.<node id>` for a global service."""
    return f"{service}.{task.get('Slot') or task.get('NodeID', '')}"
