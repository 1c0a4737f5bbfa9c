"""The names that a relay resolves for the containers of its node. The daemon sends changes of these names to the relay.

The relay process also imports this module. To save memory in the relay, import no large modules here.
"""

from collections.abc import Mapping
from ipaddress import ip_address
from typing import Any, NamedTuple

from core.errors import InvalidArgument
from core.model.dns import DNSClient, DNSZone
from ingress.control import parse_text


class DNSTable(NamedTuple):
    """All data that a relay needs to resolve names."""

    zones: Mapping[str, DNSZone]
    """The keys are the zones' IDs."""
    clients: Mapping[str, DNSClient]
    """The containers that may ask for names. The keys are the containers' addresses."""


EMPTY_TABLE = DNSTable({}, {})


class DNSChange(NamedTuple):
    """The difference of two tables, as sent to the relay. A complete table is sent as the difference to EMPTY_TABLE."""

    zones: tuple[DNSZone, ...]
    """New and changed zones, with only their new and changed records."""
    removed_records: Mapping[str, tuple[str, ...]]
    """The names that were removed from each remaining zone. The keys are the zones' IDs."""
    removed_zones: tuple[str, ...]
    clients: tuple[DNSClient, ...]
    """New and changed clients."""
    removed_clients: tuple[str, ...]


def dns_table(zones: tuple[DNSZone, ...], clients: tuple[DNSClient, ...]) -> DNSTable:
    return DNSTable({zone.id: zone for zone in zones}, {client.address: client for client in clients})


def dns_difference(old: DNSTable, new: DNSTable) -> DNSChange:
    """Return the change that turns `old` into `new`."""
    zones = []
    removed_records = {}
    for zone_id, zone in new.zones.items():
        before = old.zones.get(zone_id, DNSZone(zone_id))
        if before == zone:
            continue
        records = {name: found for name, found in zone.records.items() if before.records.get(name) != found}
        zones.append(DNSZone(zone_id, zone.gateway, frozendict(records)))
        if removed := tuple(sorted(before.records.keys() - zone.records.keys())):
            removed_records[zone_id] = removed
    return DNSChange(
        zones=tuple(zones),
        removed_records=removed_records,
        removed_zones=tuple(sorted(old.zones.keys() - new.zones.keys())),
        clients=tuple(client for address, client in new.clients.items() if old.clients.get(address) != client),
        removed_clients=tuple(sorted(old.clients.keys() - new.clients.keys())),
    )


def dns_change_to_json(change: DNSChange) -> dict[str, Any]:
    """Return `change` as JSON values, for `dns_change_from_json`."""
    return {
        "zones": [[zone.id, zone.gateway, dict(zone.records)] for zone in change.zones],
        "removed_records": dict(change.removed_records),
        "removed_zones": change.removed_zones,
        "askers": [[client.address, client.zone_ids, client.nameservers] for client in change.clients],
        "removed_askers": change.removed_clients,
    }


def dns_change_from_json(data: Any) -> DNSChange:
    """Return the change that `dns_change_to_json` encoded. Raises InvalidArgument if `data` is malformed."""
    try:
        return DNSChange(
            zones=tuple(
                DNSZone(
                    parse_text(zone),
                    "" if gateway == "" else _address(gateway),
                    frozendict({parse_text(name): _values(found) for name, found in records.items()}),
                )
                for zone, gateway, records in data["zones"]
            ),
            removed_records={parse_text(zone): _texts(names) for zone, names in data["removed_records"].items()},
            removed_zones=_texts(data["removed_zones"]),
            clients=tuple(
                DNSClient(_address(address), _texts(zones), None if nameservers is None else _addresses(nameservers))
                for address, zones, nameservers in data["askers"]
            ),
            removed_clients=_texts(data["removed_askers"]),
        )
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise InvalidArgument(f"malformed names: {error!r}") from error


def _texts(values: Any) -> tuple[str, ...]:
    return tuple(parse_text(value) for value in values)


def _address(value: Any) -> str:
    return str(ip_address(parse_text(value)))


def _values(values: Any) -> tuple[str, ...]:
    """Return the values of a record: addresses, or a name that ends with a dot."""
    return tuple(value if parse_text(value).endswith(".") else _address(value) for value in values)


def _addresses(values: Any) -> tuple[str, ...]:
    return tuple(_address(value) for value in values)
