"""A node with the resources that its tasks use."""

from collections import Counter
from collections.abc import Collection, Iterable
from typing import NamedTuple

from core.host_addresses import PortHolders
from core.model import (
    GenericResource,
    Node,
    NodeDescription,
    Resources,
)
from core.settings.engine_needs import is_native
from core.settings.run_options import CDI_LIST, device_of
from manager.rules.nodes import is_usable
from manager.rules.platforms import platform_of
from manager.scheduler.requirements import Requirements, units

_UNDESCRIBED = NodeDescription()


class Claim(NamedTuple):
    """The resources that one task reserves on its node."""

    service_id: str
    requirements: Requirements
    generic: tuple[GenericResource, ...]
    counts: bool
    """Whether the task counts as load. A task that is being stopped does not."""
    is_on_trial: bool = False
    replaces: str = ""
    """See `Task.replaces`."""

    @property
    def group(self) -> Group:
        return self.service_id, self.is_on_trial


Group = tuple[str, bool]
"""A service's id, and whether the tasks are on trial. These are spread by themselves, because they will remain."""


class NodeInfo:
    """Only the scheduler's index (class `Nodes`) changes this object."""

    __slots__ = (
        "_shared",
        "_successors",
        "claims",
        "engine_features",
        "generic",
        "host_ports",
        "id",
        "is_native",
        "load",
        "memory_bytes",
        "nano_cpus",
        "network_features",
        "node",
        "platform",
        "plugins",
        "suspect",
        "usable",
    )

    def __init__(self, node: Node) -> None:
        self.id = node.id
        self.claims: dict[str, Claim] = {}
        self._successors: dict[str, str] = {}
        """Maps the ids of tasks to those of the tasks that await their stop."""
        self._shared = (0, 0)
        """The CPU time and the memory that such pairs reserve twice, but need only once."""
        self.load = 0
        """The number of tasks that are not being stopped."""
        self.host_ports = PortHolders[str]()
        """The holders are task ids."""
        self.nano_cpus = 0
        """Free CPU time; negative if the node now has less than its tasks reserve."""
        self.memory_bytes = 0
        self.generic: dict[str, int] = {}
        """Free units of each kind; can be negative."""
        self.suspect = False
        """Whether the node's connection is broken."""
        self.update(node)

    @property
    def resources(self) -> Resources:
        """All resources of the node, free or not."""
        return (self.node.description or _UNDESCRIBED).resources

    def update(self, node: Node) -> None:
        self.node = node
        self.usable = is_usable(node)
        description = node.description or _UNDESCRIBED
        self.is_native = is_native(description)
        self.engine_features = frozenset(description.engine_features)
        self.network_features = frozenset(description.network_features)
        self.platform = platform_of(node)
        self.plugins: dict[str, set[str]] = {}
        for plugin in description.plugins:
            self.plugins.setdefault(plugin.type, set()).add(plugin.name)
        self.nano_cpus, self.memory_bytes = description.resources.nano_cpus, description.resources.memory_bytes
        self.generic = dict(_numbers(description.resources.generic))
        for claim in self.claims.values():
            self._take(claim)
        self._shared = (0, 0)
        self._share()

    def hold(self, task_id: str, claim: Claim) -> None:
        self.claims[task_id] = claim
        self._take(claim)
        for port in claim.requirements.host_ports:
            self.host_ports.add(port, task_id)
        if claim.replaces:
            self._successors[claim.replaces] = task_id
        if self._successors:
            self._share()

    def release(self, task_id: str) -> Claim:
        claim = self.claims.pop(task_id)
        held = claim.requirements
        self.nano_cpus += held.nano_cpus
        self.memory_bytes += held.memory_bytes
        for kind, number in _numbers(claim.generic):
            self.generic[kind] += number
        for port in held.host_ports:
            self.host_ports.remove(port, task_id)
        if self._successors:
            self._successors = {old: new for old, new in self._successors.items() if task_id not in (old, new)}
            self._share()
        return claim

    def without(self, task_ids: Collection[str]) -> NodeInfo:
        """Return a copy of the node as it will be when these tasks have stopped. It is in no index."""
        copy = NodeInfo(self.node)
        copy.suspect = self.suspect
        for task_id, claim in self.claims.items():
            if task_id not in task_ids:
                copy.hold(task_id, claim)
        return copy

    def tasks_of(self, service_id: str) -> int:
        """Return the number of the service's tasks on this node. Tasks that are being stopped do not count."""
        return sum(claim.counts and claim.service_id == service_id for claim in self.claims.values())

    def has_units(self, kind: str, number: int) -> bool:
        """Return whether this many units are free. For 0, the node only has to have the kind."""
        if number:
            return number <= self.generic.get(kind, 0)
        return any(item.kind == kind for item in self.resources.generic)

    def lacks_features(self, wanted: Iterable[str]) -> list[str]:
        """Return the missing engine features. An engine that cannot list its CDI devices may have any."""
        missing = (feature for feature in wanted if feature not in self.engine_features)
        return [feature for feature in missing if CDI_LIST in self.engine_features or not device_of(feature)]

    def assign_generic_resources(self, wanted: Iterable[tuple[str, int]]) -> tuple[GenericResource, ...]:
        """Return generic resources for a task that fits on this node.

        Use free named resources first, and unnamed units for the rest. For 0, give all named ones, to be shared.
        """
        held = {resource for claim in self.claims.values() for resource in claim.generic}
        given: list[GenericResource] = []
        for kind, number in wanted:
            named = [one for one in self.resources.generic if one.kind == kind and one.id]
            free = [one for one in named if one not in held]
            given += free[:number] if number else named
            if number > len(free):
                given.append(GenericResource(kind, value=number - len(free)))
        return tuple(given)

    def _share(self) -> None:
        """Count only the larger reservation of a task and its waiting successor, because they never run together."""
        nano_cpus = 0
        memory_bytes = 0
        for old_id, new_id in self._successors.items():
            if old_id in self.claims:
                old, new = self.claims[old_id].requirements, self.claims[new_id].requirements
                nano_cpus += min(old.nano_cpus, new.nano_cpus)
                memory_bytes += min(old.memory_bytes, new.memory_bytes)
        self.nano_cpus += nano_cpus - self._shared[0]
        self.memory_bytes += memory_bytes - self._shared[1]
        self._shared = (nano_cpus, memory_bytes)

    def _take(self, claim: Claim) -> None:
        self.nano_cpus -= claim.requirements.nano_cpus
        self.memory_bytes -= claim.requirements.memory_bytes
        for kind, number in _numbers(claim.generic):
            self.generic[kind] = self.generic.get(kind, 0) - number


def _numbers(resources: Iterable[GenericResource]) -> Iterable[tuple[str, int]]:
    if not resources:
        return ()
    numbers: Counter[str] = Counter()
    for resource in resources:
        numbers[resource.kind] += units(resource)
    return numbers.items()
