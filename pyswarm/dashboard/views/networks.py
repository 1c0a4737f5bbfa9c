"""The list of the cluster's networks, and the page of a network with the services that use it."""

from core.settings.network_options import is_encrypted
from pyswarm.client.formatting import natural_sort_key
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import Column, Context, View, cell, facts, link, missing, table
from pyswarm.dashboard.views.services import services_table

_KINDS = {"Ingress": "published ports", "Internal": "internal", "Attachable": "attachable"}


def networks_page(context: Context) -> View:
    cluster = context.cluster
    columns: list[Column[api.Network]] = [
        Column("Network", lambda item: cell(item["Name"], to=link("network", item["Name"])), lambda n: _order(n)),
        Column("Subnets", _subnets),
        Column("Kind", _kind, _kind, is_minor=True),
        Column(
            "Services", lambda item: str(len(_users(cluster, item))), lambda n: len(_users(cluster, n)), is_number=True
        ),
        Column("Error", lambda item: cell(item["Error"], tone="bad") if item.get("Error") else "", is_minor=True),
    ]
    rows = sorted(cluster.networks.values(), key=_order)
    part = table(context.page, columns, rows, lambda item: item["Id"], title="Networks")
    return {"title": "Networks", "area": "networks", "parts": [part]}


def network_page(context: Context) -> View:
    cluster, name = context.cluster, context.page.path[1]
    network = next((item for item in cluster.networks.values() if name in (item["Name"], item["Id"])), None)
    if network is None:
        return {**missing("network", name), "area": "networks"}
    error = network.get("Error", "")
    shown = facts(Subnets=_subnets(network), Kind=_kind(network), Driver=network["Driver"])
    return {
        "title": name,
        "area": "networks",
        "heading": {"facts": shown},
        "parts": [
            *([{"kind": "text", "text": error, "tone": "bad"}] if error else []),
            services_table(context, _users(cluster, network), empty="No service uses this network."),
        ],
    }


def _users(cluster: Cluster, network: api.Network) -> list[api.Service]:
    """Return the services in the network. Services with published ports are in the ingress network."""
    return [service for service in cluster.services.values() if network["Id"] in _networks_of(service)]


def _networks_of(service: api.Service) -> set[str]:
    virtual = {item["NetworkID"] for item in (service.get("Endpoint") or {}).get("VirtualIPs") or ()}
    spec = service["Spec"]
    return virtual | {item["Target"] for item in spec["TaskTemplate"].get("Networks") or spec.get("Networks") or ()}


def _subnets(network: api.Network) -> str:
    return ", ".join(item["Subnet"] for item in network["IPAM"]["Config"] or () if item.get("Subnet"))


def _kind(network: api.Network) -> str:
    kinds = [text for key, text in _KINDS.items() if network.get(key)]
    return ", ".join([*kinds, "encrypted"] if is_encrypted(network.get("Options") or {}) else kinds)


def _order(network: api.Network) -> tuple[tuple[str, int], ...]:
    return natural_sort_key(network["Name"])
