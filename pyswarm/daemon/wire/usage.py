"""The resource usage of nodes, services and tasks, and the traffic of routes, in JSON. Docker's API lacks both."""

from collections.abc import Iterable, Mapping

from core.clock import SECOND
from core.model import Service
from core.model.traffic import RouteCounts, RoutingStatus
from core.settings.service import settings_of
from proto.usage_pb2 import NodeUsage, ServiceUsage, TaskUsage, Usage, UsagePoint, UsageReport
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.wire.json_types import show_time
from worker.usage.report import total


def show_usage(
    now: int, hostnames: Mapping[str, str], reports: Mapping[str, UsageReport], missing: Mapping[str, str]
) -> api.Stats:
    """Return the resource usage in `reports` as JSON for the API.

    The keys of all mappings are ids of nodes. `missing` contains the reasons why other nodes have no report.
    """
    parts: dict[str, list[ServiceUsage]] = {}
    for report in reports.values():
        for service in report.services:
            parts.setdefault(service.id, []).append(service)
    return {
        "Time": show_time(now),
        "Services": [_show_service(found) for found in parts.values()],
        "Tasks": [_show_task(node_id, task) for node_id, report in reports.items() for task in report.tasks],
        "Nodes": [_show_node(node_id, hostnames[node_id], report.node) for node_id, report in reports.items()],
        "Missing": [
            {"NodeID": node_id, "Hostname": hostnames[node_id], "Reason": reason} for node_id, reason in missing.items()
        ],
    }


def _show_service(parts: list[ServiceUsage]) -> api.ServiceUsage:
    usage = total([part.usage for part in parts])
    return {"ID": parts[0].id, "Name": parts[0].name, "Tasks": sum(part.tasks for part in parts), **_show(usage)}


def _show_task(node_id: str, task: TaskUsage) -> api.TaskUsage:
    return {
        "ID": task.id,
        "Name": task.name,
        "ServiceID": task.service_id,
        "NodeID": node_id,
        "ContainerID": task.container_id,
        **_show(task.usage),
    }


def _show(usage: Usage) -> api.Usage:
    return {
        "CPU": round(usage.cpus, 4),
        "Memory": usage.memory,
        "MemoryLimit": usage.memory_limit,
        "NetworkReceived": usage.received,
        "NetworkSent": usage.sent,
        "DiskRead": usage.disk_read,
        "DiskWritten": usage.disk_written,
        "Processes": usage.processes,
    }


def _show_node(node_id: str, hostname: str, node: NodeUsage) -> api.NodeUsage:
    return {
        "ID": node_id,
        "Hostname": hostname,
        "Tasks": node.tasks,
        "CPU": round(node.cpus, 4),
        "CPUs": node.total_cpus,
        "CPUReserved": node.reserved_cpus,
        "Memory": node.memory,
        "MemoryTotal": node.total_memory,
        "MemoryReserved": node.reserved_memory,
        **omit_zero(Disks={disk: round(share, 4) for disk, share in node.disks.items()}),
    }


def show_history(points: Mapping[int, UsagePoint]) -> api.UsageHistory:
    """Return the points, which are keyed by their minutes, and their marks. Two leaders may have set the same mark."""
    marks = {(mark.at, mark.is_alert, mark.text) for point in points.values() for mark in point.marks}
    return {
        "Points": [_show_point(minute, points[minute]) for minute in sorted(points)],
        "Marks": [{"Time": show_time(at), "Alert": is_alert, "Text": text} for at, is_alert, text in sorted(marks)],
    }


def _show_point(minute: int, point: UsagePoint) -> api.UsagePoint:
    shown: api.UsagePoint = {"Time": show_time(minute * 60 * SECOND)}
    if point.HasField("cpus"):
        shown["CPU"] = round(point.cpus, 4)
        shown["Memory"] = int(point.memory)
    if point.HasField("requests"):
        shown["Requests"] = round(point.requests, 4)
        shown["Errors"] = round(point.errors, 4)
    if point.HasField("latency"):
        shown["Latency"] = round(point.latency, 4)
    if point.disks:
        shown["Disks"] = {disk: round(share, 4) for disk, share in point.disks.items()}
    return shown


def show_route_traffic(services: Iterable[Service], routing: RoutingStatus) -> list[api.RouteTraffic]:
    recent = {(item.service_id, item.route_key): item.recent for item in routing.routes}
    return [
        {
            "Route": route.key,
            "ServiceID": service.id,
            "ServiceName": service.spec.name,
            **_show_counts(recent.get((service.id, route.key), RouteCounts())),
        }
        for service in services
        for route in settings_of(service.spec).routes
    ]


def _show_counts(counts: RouteCounts) -> api.Traffic:
    return {
        "Requests": counts.requests,
        "ClientErrors": counts.client_errors,
        "ServerErrors": counts.server_errors,
        "FailedConnections": counts.failed_connections,
        "Latency": round(counts.seconds / counts.requests, 6) if counts.requests else 0,
    }
