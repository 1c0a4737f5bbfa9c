"""Warnings about DNS names that belong to several services or containers."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from core.model import NetworkReference, Service, ServiceSpec
from core.settings.labels import STACK
from core.settings.teams import is_own
from core.words import pluralize, shortened
from manager.rules.teams import shared_networks, team_of
from manager.state.store import View

_MAX_WARNINGS = 5
"""For each service."""
_LONGEST_LIST = 200
"""In bytes."""


class _Owner(NamedTuple):
    name: str
    stack: str = ""
    is_service: bool = True


_Owners = Mapping[str, Collection[_Owner]]
"""The keys are the names of one network, or the networks of one name."""


def of_service(view: View, service: Service) -> list[str]:
    """Return a warning for each ambiguous name that the service has or can look up."""
    return of_specs(view, [service.spec])


def of_specs(view: View, specs: Sequence[ServiceSpec]) -> list[str]:
    """Return the warnings for the state in which the services have these specs. Their networks need not exist yet."""
    if not any(spec.task.networks for spec in specs):
        return []

    shared_names = _shared_names(view, specs)
    warnings = []
    for spec in specs:
        team = team_of(view, spec.name)
        by_name: dict[str, dict[str, Collection[_Owner]]] = {}
        for network in sorted(_network_name(view, reference) for reference in spec.task.networks):
            for name, owners in shared_names[network].items():
                # A team does not learn the names of others.
                if known := {owner for owner in owners if team is None or is_own(team.spec, owner.name)}:
                    by_name.setdefault(name, {})[network] = known
        found = [text for name in sorted(by_name) for text in _warnings(_owner(spec), name, by_name[name])]
        warnings += found[:_MAX_WARNINGS]
        if more := len(found[_MAX_WARNINGS:]):
            warnings.append(f"the networks of {spec.name} have {more} more ambiguous {pluralize(more, 'name')}")
    return list(dict.fromkeys(warnings))


def _shared_names(view: View, specs: Sequence[ServiceSpec]) -> dict[str, _Owners]:
    """Return the owners of names, for each network of the specs.

    A name with a single owner in all these networks is left out. Otherwise each spec would examine all other specs.
    """
    networks = {_network_name(view, reference) for spec in specs for reference in spec.task.networks}
    in_network: dict[str, dict[str, set[_Owner]]] = {network: {} for network in networks}
    anywhere: dict[str, set[_Owner]] = {}
    for network in networks:
        for owner, names in _members(view, specs, network):
            for name in filter(None, names):
                in_network[network].setdefault(name.lower(), set()).add(owner)
                anywhere.setdefault(name.lower(), set()).add(owner)
    return {
        network: {name: owners for name, owners in found.items() if len(anywhere[name]) > 1}
        for network, found in in_network.items()
    }


def _warnings(client: _Owner, name: str, by_network: _Owners) -> Iterator[str]:
    """Yield the warnings about a name that `client` shares, or for which it can get the wrong response."""
    of_stack = {
        network: own
        for network, owners in by_network.items()
        if (own := {owner for owner in owners if client.stack and owner.stack == client.stack})
    }
    found = of_stack or by_network
    for network, owners in by_network.items():
        is_concerned = client in owners or len(found.get(network, ())) > 1
        if is_concerned and len(owners) > 1 and any(owner.is_service for owner in owners):
            stacks = [owner.stack for owner in owners if owner.stack]
            who = (
                "A stack finds its own service first; other clients" if 0 < len(stacks) == len({*stacks}) else "Clients"
            )
            yield (
                f"the name {name} is ambiguous in network {network}: it belongs to {_listed(owners)}. {who} reach any "
                "of them. Use a name that only one of them has, or separate networks"
            )
    if len({frozenset(owners) for owners in found.values()}) > 1:
        places = "; ".join(f"{_listed(owners)} in network {network}" for network, owners in found.items())
        yield (
            f"the name {name} is ambiguous for {client.name}: it belongs to {shortened(places, _LONGEST_LIST)}. Only "
            f"one network answers. Add the network to the name, as in {name}.{next(iter(found))}"
        )


def _members(view: View, specs: Sequence[ServiceSpec], network: str) -> Iterator[tuple[_Owner, Iterable[str]]]:
    """Yield the services and containers in the network with this name, each with its names."""
    stored = view.network_by_name(network)
    services = view.find(Service, "network", stored.id) if stored is not None else ()
    for spec in {spec.name: spec for spec in (*(service.spec for service in services), *specs)}.values():
        hostname = spec.task.container.hostname
        for reference in spec.task.networks:
            if _network_name(view, reference) != network:
                continue
            if stored is not None and shared_networks(view, spec.name, [stored.id]):
                yield _owner(spec), (spec.name,)  # its other names are private
            else:
                yield _owner(spec), (spec.name, *reference.aliases, "" if "{{" in hostname else hostname)
    for container in view.attached_containers():
        for reference in container.networks:
            if stored is not None and reference.network_id == stored.id and not container.stopped:
                yield _Owner(f"container {container.name}", is_service=False), (container.name, *reference.aliases)


def _owner(spec: ServiceSpec) -> _Owner:
    return _Owner(spec.name, spec.labels.get(STACK, ""))


def _network_name(view: View, reference: NetworkReference) -> str:
    """Return the network's name. In a spec that is not stored yet, the reference can be a name."""
    network = view.network(reference.network_id)
    return network.spec.name if network is not None else reference.network_id


def _listed(owners: Iterable[_Owner]) -> str:
    return shortened(", ".join(sorted(owner.name for owner in owners)), _LONGEST_LIST)
