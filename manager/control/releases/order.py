"""Decides which services of a release wait for which."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from graphlib import TopologicalSorter

from core.errors import InvalidArgument
from core.model import ReleasedService, ServiceSpec
from core.settings.releases import Action
from core.settings.service import settings_of
from manager.control.services import port_holders
from manager.state.store import View


def in_order(
    view: View, changed: Sequence[ReleasedService], specs: Mapping[str, ServiceSpec], is_ordered: bool
) -> list[ReleasedService]:
    """Return the services with their prerequisites, each after these. Services to remove come first.

    `specs` has all services of the stack. Raise InvalidArgument if ports or one-shot services allow no order. Other
    prerequisites are left out if they would close a cycle.
    """
    members = {member.name: member for member in changed if member.action != Action.REMOVE}
    one_shots = {name for name, member in members.items() if member.is_one_shot}
    mains = {name: sidecar.main if (sidecar := settings_of(spec).sidecar) else name for name, spec in specs.items()}
    # A group is replaced as a whole, so each of its services has the dependencies of all.
    needs: dict[str, set[str]] = {main: set() for main in mains.values()}
    for name, spec in specs.items():
        needs[mains[name]] |= {item.service for item in spec.depends_on if mains.get(item.service) != mains[name]}
    after: dict[str, set[str]] = {name: set() for name in members}
    awaits: dict[str, set[str]] = {name: set() for name in members}

    def nearest(name: str, wanted: Collection[str]) -> list[str]:
        return sorted(_nearest(name, lambda item: needs.get(mains.get(item, ""), ()), wanted))

    def add(edges: dict[str, set[str]], name: str, other: str) -> bool:
        if other == name or any(_nearest(other, lambda item: after[item] | awaits[item], (name,))):
            return False
        edges[name].add(other)
        return True

    for name in members:
        for other in nearest(name, one_shots):
            if not add(awaits, name, other):
                raise InvalidArgument(
                    f"services {name} and {other} wait for each other: remove one of the dependencies"
                )
    for name in members:
        for holder, _ in port_holders(view, specs[name]):
            if holder.spec.name in members and not add(after, name, holder.spec.name):
                raise InvalidArgument(
                    f"service {name} needs a port of {holder.spec.name}, which itself waits for {name}: first deploy "
                    f"{holder.spec.name} without this port"
                )
    for name in members:
        if mains[name] in members:
            add(after, mains[name], name)  # otherwise new main tasks would start without the sidecar
    for name, member in members.items():
        for other in nearest(name, members):
            add(awaits if is_ordered else after, name, other)
        for other in sorted(members.keys() & member.after):
            add(after, name, other)
    order = TopologicalSorter({name: sorted(after[name] | awaits[name]) for name in members}).static_order()
    return [
        *(member for member in changed if member.action == Action.REMOVE),
        *(
            replace(members[name], after=tuple(sorted(after[name] - awaits[name])), awaits=tuple(sorted(awaits[name])))
            for name in order
        ),
    ]


def _nearest(start: str, edges: Callable[[str], Collection[str]], wanted: Collection[str]) -> Iterator[str]:
    """Yield the `wanted` names that can be reached from `start` without passing another wanted name."""
    seen, queue = {start}, [start]
    while queue:
        for name in set(edges(queue.pop())) - seen:
            seen.add(name)
            if name in wanted:
                yield name
            else:
                queue.append(name)
