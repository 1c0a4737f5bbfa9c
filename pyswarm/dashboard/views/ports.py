"""Published ports as texts and links."""

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address

from core.known_software import NOT_FOR_BROWSERS
from pyswarm.client.texts.services import PortRange, ranges_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import Cell, View, cell
from pyswarm.dashboard.views.tasks import is_running

_Address = IPv4Address | IPv6Address
_HTTPS = {443, 8443}
_WEB = {80, 8080, *_HTTPS}


def service_ports(cluster: Cluster, service: api.Service) -> Cell:
    """Return the cell with the service's ports.

    A port of the routing mesh links to the dashboard's node, because the browser may know that node only as the end of
    a tunnel. A port in host mode links to the node of a running task.
    """
    ports = (service.get("Endpoint") or {}).get("Ports") or ()
    items = list(_items([port for port in ports if not _is_on_host(port)], _address(cluster, cluster.own_id)))
    if on_host := [port for port in ports if _is_on_host(port)]:
        tasks = (task for task in cluster.tasks_of.get(service["ID"], {}).values() if is_running(cluster, task))
        items += _items(on_host, _address(cluster, next((task["NodeID"] for task in tasks), "")))
    return {"items": items} if items else ""


def task_ports(cluster: Cluster, task: api.ShortTask) -> Cell:
    """Return the cell with the ports that a running task has on its node."""
    ports = (task["Status"].get("PortStatus") or {}).get("Ports")
    if not ports or not is_running(cluster, task):
        return ""
    return {"items": list(_items(ports, _address(cluster, task["NodeID"])))}


def ports_text(ports: Sequence[api.Port]) -> str:
    """Return a text such as `8080 → 80, 127.0.0.1:53 → 53/udp (host)`."""
    return ", ".join(str(item["text"]) for item in _items(ports, None))


def _items(ports: Sequence[api.Port], node: _Address | None) -> Iterator[View]:
    """Yield a cell for each port or range of ports. If the address of a `node` is given, web ports are links."""
    groups: dict[tuple[bool, str], list[api.Port]] = {}
    for port in ports:
        groups.setdefault((_is_on_host(port), port.get("HostIP", "")), []).append(port)
    for (is_on_host, host_ip), group in groups.items():
        for item in ranges_of(group):
            yield cell(_text(item, host_ip, is_on_host), href=_url(item, host_ip, node))


def _text(ports: PortRange, host_ip: str, is_on_host: bool) -> str:
    published = ports.published_text if ports.first else "any"
    text = f"{published} → {ports.target_text}"
    if host_ip:
        text = f"{_host(ip_address(host_ip))}:{text}"
    if ports.protocol != "tcp":
        text += f"/{ports.protocol}"
    if is_on_host:
        text += " (host)"
    return text


def _url(ports: PortRange, host_ip: str, node: _Address | None) -> str | None:
    """Return the URL of the first port, if a browser can open it."""
    if ports.protocol != "tcp" or not ports.first or _has_other_protocol(ports):
        return None
    address = _reachable(host_ip, node)
    if address is None:
        return None
    has_one_target = ports.first_target == ports.last_target
    is_https = ports.first in _HTTPS or (has_one_target and ports.first_target in _HTTPS)
    scheme = "https" if is_https else "http"
    return f"{scheme}://{_host(address)}:{ports.first}/"


def _has_other_protocol(ports: PortRange) -> bool:
    """Return whether the first port is known for another protocol than HTTP, in the task or on the nodes."""
    if ports.first_target in _WEB:
        return False
    return not NOT_FOR_BROWSERS.isdisjoint((ports.first, ports.first_target))


def _reachable(host_ip: str, node: _Address | None) -> _Address | None:
    """Return the address at which a browser reaches a port of the node, or None if no such address is known."""
    if node is None or not host_ip:
        return node
    own = ip_address(host_ip)
    if own.is_unspecified:
        return node if node.version == own.version else None
    return None if own.is_loopback else own


def _address(cluster: Cluster, node_id: str) -> _Address | None:
    try:
        address = ip_address(cluster.nodes[node_id]["Status"]["Addr"])
    except KeyError, ValueError:
        return None
    return None if address.is_unspecified else address


def _host(address: _Address) -> str:
    return f"[{address}]" if address.version == 6 else str(address)


def _is_on_host(port: api.Port) -> bool:
    return port.get("PublishMode") == "host"
