"""The dashboard for Grafana."""

from collections.abc import Sequence
from typing import NamedTuple

_COLUMNS = 24
"""The width of a dashboard in Grafana's units."""
_SOURCE = {"type": "prometheus", "uid": "${source}"}
_SERVICE = "container_label_com_docker_swarm_service_name"
_CHOSEN = f'{_SERVICE}=~"$service",instance=~"$node"'
_NODES = "max by (node_id, node_name) (swarm_node_up)"
"""With `max`, nothing counts twice while Prometheus still has the values of the previous leader."""
_RATE = "[$__rate_interval]"


class Panel(NamedTuple):
    title: str
    unit: str
    """Grafana's name of the unit."""
    queries: Sequence[tuple[str, str]]
    """Expressions for Prometheus, each with the text of its legend."""
    kind: str = "timeseries"
    width: int = 12
    height: int = 8
    maximum: float | None = None


def _number(title: str, query: str, width: int = 3) -> Panel:
    return Panel(title, "none", [(query, "")], "stat", width=width, height=4)


def _replicas(kind: str) -> str:
    return _of_leader(f"service_replicas_{kind}")


def _of_leader(metric: str) -> str:
    return f'max by (service_name) (swarm_{metric}{{service_name=~"$service"}})'


def _of_services(metric: str, labels: str = "") -> str:
    return f"sum by ({_SERVICE}) (rate({metric}{{{_CHOSEN}{labels}}}{_RATE}))"


def _of_routes(name: str) -> str:
    return f'sum by (route) (rate(swarm_route_{name}_total{{service_name=~"$service"}}{_RATE}))'


def _per_request(title: str, unit: str, name: str) -> Panel:
    query = f"topk(20, {_of_routes(name)} / ({_of_routes('requests')} > 0))"
    return Panel(title, unit, [(query, "{{route}}")], width=8)


PANELS: Sequence[Panel] = (
    _number("Nodes up", f"sum({_NODES})"),
    _number("Nodes down", f"sum(1 - {_NODES})"),
    _number("Managers", "count(swarm_node_manager == 1)"),
    _number("Services", f"count({_replicas('desired')})"),
    _number("Services with missing tasks", f"sum({_replicas('running')} < bool {_replicas('desired')})", width=5),
    _number("Tasks running", f"sum({_replicas('running')})"),
    _number("Tasks that wait for a node", f"sum({_replicas('pending')})", width=4),
    Panel(
        "Missing tasks, by service",
        "none",
        [(f"topk(20, clamp_min({_replicas('desired')} - {_replicas('running')}, 0))", "{{service_name}}")],
        width=8,
    ),
    Panel("Running tasks, by service", "none", [(f"topk(20, {_replicas('running')})", "{{service_name}}")], width=8),
    Panel("Nodes that are down", "none", [(f"topk(20, 1 - {_NODES})", "{{node_name}}")], width=8, maximum=1),
    Panel("Requests, by route", "reqps", [(f"topk(20, {_of_routes('requests')})", "{{route}}")], width=8),
    _per_request("Responses with 5xx, by route", "percentunit", "server_errors"),
    _per_request("Mean response time, by route", "s", "response_seconds"),
    Panel("CPUs by service", "none", [(_of_services("container_cpu_usage_seconds_total"), f"{{{{{_SERVICE}}}}}")]),
    Panel(
        "Memory by service",
        "bytes",
        [(f"sum by ({_SERVICE}) (container_memory_working_set_bytes{{{_CHOSEN}}})", f"{{{{{_SERVICE}}}}}")],
    ),
    Panel(
        "Network by service",
        "Bps",
        [
            (_of_services("container_network_receive_bytes_total"), f"{{{{{_SERVICE}}}}} received"),
            (_of_services("container_network_transmit_bytes_total"), f"{{{{{_SERVICE}}}}} sent"),
        ],
    ),
    Panel(
        "Disk by service",
        "Bps",
        [
            (_of_services("container_fs_reads_bytes_total"), f"{{{{{_SERVICE}}}}} read"),
            (_of_services("container_fs_writes_bytes_total"), f"{{{{{_SERVICE}}}}} written"),
        ],
    ),
    Panel(
        "CPUs of the 20 busiest tasks",
        "none",
        [(f"topk(20, rate(container_cpu_usage_seconds_total{{{_CHOSEN}}}{_RATE}))", "{{name}}")],
    ),
    Panel(
        "Memory of tasks, as a share of their limits",
        "percentunit",
        [
            (
                f"topk(20, container_memory_working_set_bytes{{{_CHOSEN}}}"
                f" / (container_spec_memory_limit_bytes{{{_CHOSEN}}} > 0))",
                "{{name}}",
            )
        ],
        maximum=1,
    ),
    Panel(
        "CPU of nodes",
        "percentunit",
        [
            (
                f'rate(container_cpu_usage_seconds_total{{id="/",instance=~"$node"}}{_RATE})'
                " / on (instance) machine_cpu_cores",
                "{{instance}}",
            )
        ],
        maximum=1,
    ),
    Panel(
        "Memory of nodes",
        "percentunit",
        [
            (
                'container_memory_working_set_bytes{id="/",instance=~"$node"} / on (instance) machine_memory_bytes',
                "{{instance}}",
            )
        ],
        maximum=1,
    ),
    Panel(
        "Time since the last success, by cron job",
        "s",
        [(f"topk(20, time() - ({_of_leader('cron_last_success_timestamp_seconds')} > 0))", "{{service_name}}")],
    ),
    Panel(
        "Cron jobs that have failed or are overdue",
        "none",
        [
            (_of_leader(f"cron_{name}"), f"{{{{service_name}}}} {word}")
            for name, word in (("last_run_failed", "failed"), ("overdue", "overdue"))
        ],
        maximum=1,
    ),
    Panel(
        "Load of autoscaled services, as a share of the target",
        "percentunit",
        [
            (
                "max by (service_name, metric) "
                '(swarm_autoscale_load{service_name=~"$service"} / swarm_autoscale_target)',
                "{{service_name}} {{metric}}",
            )
        ],
    ),
    Panel(
        "Replicas of autoscaled services",
        "none",
        [
            (_of_leader("autoscale_replicas"), "{{service_name}}"),
            (_of_leader("autoscale_max_replicas"), "{{service_name}} maximum"),
        ],
    ),
    Panel("Size of volumes", "bytes", [("max by (volume) (swarm_volume_size_bytes)", "{{volume}}")]),
    Panel(
        "Age of backups and standby copies",
        "s",
        [
            (f"time() - max by (volume) (swarm_volume_{kind}_data_timestamp_seconds > 0)", f"{{{{volume}}}} {kind}")
            for kind in ("backup", "standby")
        ],
    ),
    Panel("Size of stored images", "bytes", [("max by (image) (swarm_image_size_bytes)", "{{image}}")]),
)


def dashboard() -> dict[str, object]:
    """Return the dashboard as JSON for Grafana's import."""
    return {
        "title": "pyswarm",
        "uid": "pyswarm",
        "tags": ["pyswarm"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "10s",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {
            "list": [
                {"name": "source", "label": "Prometheus", "type": "datasource", "query": "prometheus"},
                _choice("service", "Service", "label_values(swarm_service_replicas_desired, service_name)"),
                _choice("node", "Node", "label_values(machine_cpu_cores, instance)"),
            ]
        },
        "panels": _placed(PANELS),
    }


def _choice(name: str, label: str, query: str) -> dict[str, object]:
    """Return a variable whose values the user chooses from the result of `query`."""
    return {
        "name": name,
        "label": label,
        "type": "query",
        "datasource": _SOURCE,
        "query": {"query": query, "refId": name},
        "refresh": 2,  # load the values again when the time range changes
        "sort": 1,
        "multi": True,
        "includeAll": True,
        "allValue": ".+",  # ".*" also matches the series of whole nodes, which have no service
        "current": {"text": ["All"], "value": ["$__all"]},
    }


def _placed(panels: Sequence[Panel]) -> list[dict[str, object]]:
    """Return the panels in rows, from left to right."""
    placed: list[dict[str, object]] = []
    x = y = 0
    for number, panel in enumerate(panels, 1):
        placed.append(_panel(number, panel) | {"gridPos": {"x": x, "y": y, "w": panel.width, "h": panel.height}})
        x += panel.width
        if x == _COLUMNS:
            x, y = 0, y + panel.height
    return placed


def _panel(number: int, panel: Panel) -> dict[str, object]:
    limits = {"min": 0} | ({"max": panel.maximum} if panel.maximum is not None else {})
    return {
        "id": number,
        "title": panel.title,
        "type": panel.kind,
        "datasource": _SOURCE,
        "fieldConfig": {"defaults": {"unit": panel.unit, **limits}, "overrides": []},
        "targets": [
            {"refId": chr(ord("A") + index), "datasource": _SOURCE, "expr": query, "legendFormat": legend}
            for index, (query, legend) in enumerate(panel.queries)
        ],
    }
