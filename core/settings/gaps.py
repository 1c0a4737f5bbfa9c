"""Finds the outages that come from routes, ports and networks which change their services, or close."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from core.settings import ready
from core.settings.routes import valid_routes
from core.words import pluralize, shortened


class Exposure(NamedTuple):
    """Says how clients reach a service."""

    labels: Mapping[str, str]
    published: frozenset[int]
    networks: frozenset[str]
    """Their names."""
    has_dependents: bool
    is_on_host_network: bool


Exposures = Mapping[str, Exposure]
"""By the names of a stack's services."""


def sites_of(labels: Mapping[str, str]) -> list[str]:
    """Return the hosts and paths of a service's routes, such as `shop.test/api`."""
    return list(dict.fromkeys(route.key.removesuffix("/") for route in valid_routes(labels)))


def gaps_between(current: Exposures, desired: Exposures) -> list[str]:
    """Return a sentence for each outage. Only services that stay in the stack count."""
    return [*_of_moves(current, desired), *_of_closed_ports(current, desired), *_of_networks(current, desired)]


def _of_moves(current: Exposures, desired: Exposures) -> Iterator[str]:
    for giver in sorted(current.keys() & desired.keys()):
        given = _addresses(current[giver]) - _addresses(desired[giver])
        for taker, exposure in desired.items() if given else ():
            for address in sorted(given & _addresses(exposure)):
                has_routes = taker in current and sites_of(current[taker].labels)
                if address in _ports(exposure):
                    yield f"{address} is down until {taker} is ready, because {giver} must give it up first"
                elif not has_routes:
                    yield (
                        f"{address} is down until {taker} is ready, because {giver} gives it up first. To avoid "
                        f"this, first deploy {taker} with another route"
                    )


def _of_closed_ports(current: Exposures, desired: Exposures) -> Iterator[str]:
    kept = {number for exposure in desired.values() for number in exposure.published}
    for name in sorted(current.keys() & desired.keys()):
        closed = sorted(current[name].published - kept)
        if not closed:
            continue
        ports = f"{pluralize(len(closed), 'port')} {shortened(', '.join(map(str, closed)), 100)}"
        if desired[name].is_on_host_network:
            yield f"{name} leaves its published {ports} at once for the network `host`, where all its ports are open"
        else:
            yield f"{name} closes its published {ports} at once, before the new version has proved itself"


def _of_networks(current: Exposures, desired: Exposures) -> Iterator[str]:
    staying = sorted(current.keys() & desired.keys())
    for name in staying:
        old, new = current[name], desired[name]
        if old.networks <= new.networks or not (ready.valid_settings(new.labels).ports or old.has_dependents):
            continue
        for client in staying:
            common = old.networks & current[client].networks
            stays_connected = desired[client].networks & new.networks
            if client != name and common and not common & new.networks and stays_connected:
                yield (
                    f"{client} cannot reach {name} until both have restarted, because {name} leaves the network "
                    f"{min(common)}. To avoid this, first deploy both with the old and the new network"
                )


def _addresses(exposure: Exposure) -> set[str]:
    return {*sites_of(exposure.labels), *_ports(exposure)}


def _ports(exposure: Exposure) -> set[str]:
    return {f"port {number}" for number in exposure.published}
