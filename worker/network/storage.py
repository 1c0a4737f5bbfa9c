"""Stores a node's networks in the agent's database: one record for each network, container and service."""

from typing import Any

from core import codec
from core.errors import InvalidArgument
from core.logs import logger
from core.model import NetworkChange, NetworkPeer, NetworkService, NetworkSettings, NetworkUpdate
from worker.database import Database
from worker.network.state import KnownNetwork, Networks, merged

_KINDS: dict[str, type[Any]] = {
    "settings": NetworkSettings,
    "peer": NetworkPeer,
    "service": NetworkService,
}

log = logger("worker.network")


def load(database: Database) -> Networks:
    """Return the stored networks. Delete damaged records."""
    changes = []
    for key, data in sorted(database.records().items(), key=lambda record: "/settings/" not in record[0]):
        try:
            network_id, kind, _ = key.split("/")
            value = codec.load(_KINDS[kind], data)
        except InvalidArgument, KeyError, ValueError:
            log.warning("damaged record of a network skipped until the leader sends it again", key=key)
            database.put_record(key, None)
            continue
        match value:
            case NetworkSettings():
                changes.append(NetworkChange(network_id, settings=value))
            case NetworkPeer():
                changes.append(NetworkChange(network_id, peers=(value,)))
            case NetworkService():
                changes.append(NetworkChange(network_id, services=(value,)))
    return merged({}, NetworkUpdate(complete=True, changes=tuple(changes)))


def save(database: Database, old: Networks, new: Networks) -> None:
    """Store the difference between `old` and `new`."""
    before, after = _values(old), _values(new)
    for key in before.keys() - after.keys():
        database.put_record(key, None)
    for key, value in after.items():
        if before.get(key) is not value:
            database.put_record(key, codec.dump(value))


def _values(networks: Networks) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for network in networks.values():
        found |= _network_values(network)
    return found


def _network_values(network: KnownNetwork) -> dict[str, Any]:
    found: dict[str, Any] = {f"{network.id}/settings/": network.settings}
    found |= {f"{network.id}/peer/{key}": peer for key, peer in network.peers.items()}
    found |= {f"{network.id}/service/{key}": service for key, service in network.services.items()}
    return found
