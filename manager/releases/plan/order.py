"""Decides which services of a release wait for which."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from graphlib import TopologicalSorter
from itertools import product

from core.errors import InvalidArgument
from core.model import ReleasedService, ServiceSpec
from core.settings.releases import Action
from core.settings.service import settings_of
from manager.state.store import View
from manager.transactions.services import port_holders


def in_order(
    view: View, changed: Sequence[ReleasedService], specs: Mapping[str, ServiceSpec], is_safe: bool
) -> list[ReleasedService]:
    """Return the services with their prerequisites, each after these. Removals come first or last.

    `specs` has all services of the stack. Raise InvalidArgument if ports or one-shot services allow no order. Other
    prerequisites are left out if they would close a cycle.
    """
    members = {member.name: member for member in changed if member.action != Action.REMOVE}
    dependencies = Dependencies(specs)
    graph = _Graph(members)
    one_shots = {name for name, member in members.items() if member.is_one_shot}
    for name in members:
        for other in dependencies.nearest(name, one_shots):
            if not graph.add(graph.awaits, name, other):
                raise InvalidArgument(
                    f"services {name} and {other} wait for each other: remove one of the dependencies"
                )
    for name in members:
        for holder, _ in port_holders(view, specs[name]):
            if holder.spec.name in members and not graph.add(graph.after, name, holder.spec.name):
                raise InvalidArgument(
                    f"service {name} needs a port of {holder.spec.name}, which itself waits for {name}: first deploy "
                    f"{holder.spec.name} without this port"
                )
    for name in members:
        main = dependencies.mains[name]
        if main in members:
            graph.add(graph.after, main, name)  # otherwise new main tasks would start without the sidecar
    for name, member in members.items():
        for other in dependencies.nearest(name, members):
            must_be_ready = is_safe or members[other].was_stopped
            graph.add(graph.awaits if must_be_ready else graph.after, name, other)
        for other in sorted(members.keys() & set(member.after)):
            graph.add(graph.after, name, other)
    cron_jobs = [name for name in members if is_safe and settings_of(specs[name]).cron]
    tests = [name for name, member in members.items() if member.smoke_test]
    for name, other in product(tests, members):
        if not members[other].smoke_test and not settings_of(specs.get(dependencies.mains[other], specs[other])).cron:
            graph.add(graph.awaits, name, other)
    for name, other in product(cron_jobs, sorted(one_shots)):
        graph.add(graph.awaits, name, other)  # otherwise a run could have the new code before its migration
    removals = [member for member in changed if member.action == Action.REMOVE]
    return [
        *(member for member in removals if not member.is_removed_last),
        *(graph.with_prerequisites(members[name]) for name in graph.in_order()),
        *(member for member in removals if member.is_removed_last),
    ]


class Dependencies:
    """The `depends_on` of a stack. A group is replaced as a whole, so each of its services has those of all."""

    def __init__(self, specs: Mapping[str, ServiceSpec]) -> None:
        self.mains: dict[str, str] = {}
        """Maps each service to the main service of its group."""
        for name, spec in specs.items():
            sidecar = settings_of(spec).sidecar
            self.mains[name] = sidecar.main if sidecar else name
        self._of_groups: dict[str, set[str]] = {main: set() for main in self.mains.values()}
        for name, spec in specs.items():
            main = self.mains[name]
            self._of_groups[main] |= {item.service for item in spec.depends_on if self.mains.get(item.service) != main}

    def nearest(self, name: str, wanted: Collection[str]) -> list[str]:
        return sorted(_nearest(name, self._direct, wanted))

    def reached(self, name: str, through: Collection[str]) -> set[str]:
        """Return the services on which `name` depends, directly or `through` these, each with its whole group."""
        mains = [self.mains[name]]
        for main in mains:
            if main == mains[0] or main in through:
                mains += {self.mains[other] for other in self._direct(main) if other in self.mains}.difference(mains)
        found = set(mains[1:])
        return {other for other, main in self.mains.items() if main in found}

    def _direct(self, name: str) -> Collection[str]:
        return self._of_groups.get(self.mains.get(name, ""), ())


class _Graph:
    """The prerequisites of a release's services, as in `ReleasedService`. It has no cycles."""

    def __init__(self, names: Collection[str]) -> None:
        self.after: dict[str, set[str]] = {name: set() for name in names}
        self.awaits: dict[str, set[str]] = {name: set() for name in names}

    def add(self, edges: dict[str, set[str]], name: str, other: str) -> bool:
        """Let `name` wait for `other`, unless this would close a cycle. Return whether it waits now."""
        if other == name or any(_nearest(other, self._prerequisites, (name,))):
            return False
        edges[name].add(other)
        return True

    def in_order(self) -> list[str]:
        return list(TopologicalSorter({name: sorted(self._prerequisites(name)) for name in self.after}).static_order())

    def with_prerequisites(self, member: ReleasedService) -> ReleasedService:
        awaits = self.awaits[member.name]
        return replace(member, after=tuple(sorted(self.after[member.name] - awaits)), awaits=tuple(sorted(awaits)))

    def _prerequisites(self, name: str) -> set[str]:
        return self.after[name] | self.awaits[name]


def _nearest(start: str, edges: Callable[[str], Collection[str]], wanted: Collection[str]) -> Iterator[str]:
    """Yield the `wanted` names that can be reached from `start` without passing another wanted name."""
    seen = {start}
    queue = [start]
    while queue:
        for name in set(edges(queue.pop())) - seen:
            seen.add(name)
            if name in wanted:
                yield name
            else:
                queue.append(name)
