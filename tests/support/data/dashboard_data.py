"""Services, nodes, tasks and volumes in the JSON of the API, for tests of the dashboard's views."""

from collections.abc import Sequence
from typing import Any

from core.settings.labels import STACK
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.pages import read_page
from pyswarm.dashboard.views.problems import findings_path
from pyswarm.dashboard.views.tasks import is_running

Json = Any
NOW = 1_797_740_000.0
"""The present time of the views, in seconds since 1970."""
JUST_NOW, LONG_AGO = "2026-12-20T04:13:15Z", "2026-12-20T03:00:00Z"
RUNS = {"Every": 3600 * 10**9, "Running": False, "Error": "", "Overdue": False}
MOVE = {"Kind": "move", "Hostname": "w2", "Step": "copying", "Copied": 620, "Total": 1000}


def service(name: str, replicas: int = 1, **fields: Json) -> Json:
    spec = {
        "Name": name,
        "TaskTemplate": {"ContainerSpec": {"Image": "registry.example.com/shop/backend:1.4.2@sha256:0123"}},
        "Mode": {"Replicated": {"Replicas": replicas}},
    }
    return {"ID": f"id-{name}", "Version": {"Index": 7}, "Spec": spec, "UpdatedAt": LONG_AGO, **fields}


def node(name: str, state: str = "ready", **fields: Json) -> Json:
    spec = {"Role": "worker", "Availability": "active"}
    description = {"Hostname": name, "Resources": {"NanoCPUs": 4 * 10**9, "MemoryBytes": 8 << 30}}
    status = {"State": state}
    return {
        "ID": f"id-{name}",
        "UpdatedAt": JUST_NOW,
        "Spec": spec,
        "Description": description,
        "Status": status,
        **fields,
    }


def task(service_name: str, slot: int, state: str = "running", node_name: str = "w1", **fields: Json) -> Json:
    return {
        "ID": f"{service_name}-{slot}-{state}".ljust(25, "0"),
        "CreatedAt": LONG_AGO,
        "ServiceID": f"id-{service_name}",
        "Slot": slot,
        "NodeID": f"id-{node_name}",
        "Image": "registry.example.com/shop/backend:1.4.2",
        "Status": {"State": state, "Timestamp": LONG_AGO, "ContainerStatus": {"ContainerID": "c" * 64}},
        "DesiredState": "running",
        **fields,
    }


def volume(name: str, *services: str, node_name: str = "w1", **fields: Json) -> Json:
    place = {"NodeID": f"id-{node_name}", "Hostname": node_name, "NodeState": "ready"}
    state = {"Bound": True, "Size": 10 << 20, "Placement": "pin", "Labels": {}, "Removing": False}
    lists = {"Services": list(services), "Problems": [], "Snapshots": [], "Copies": []}
    return {"ID": f"id-{name}", "Name": name, "Generation": 1, **place, **state, **lists, **fields}


def cluster(services: list[Json], nodes: list[Json], tasks: list[Json], volumes: Sequence[Json] = ()) -> Cluster:
    found = Cluster(
        services={item["ID"]: item for item in services}, nodes={item["ID"]: item for item in nodes}, is_complete=True
    )
    found.volumes = {item["ID"]: item for item in volumes}
    found.put_tasks(tasks)
    for item in services:
        total = (item["Spec"]["Mode"].get("Replicated") or {}).get("Replicas", 0)
        running = sum(is_running(found, own) for own in found.tasks_of.get(item["ID"], {}).values())
        counts = {"Running": running, "Desired": total, "Completed": 0, "Done": running, "Total": total}
        found.statuses[item["ID"]] = {"Phase": "running" if running == total else "starting", **counts}
    return found


def finding(kind: str, name: str, message: str, severity: str = "error", **fields: Json) -> Json:
    """Return a finding about the subject with this type and name."""
    subject = {"Type": kind, "Name": name, "ID": f"id-{name}"}
    services = {"Services": [name]} if kind == "service" else {}
    return {"Code": kind, "Severity": severity, "Message": message, "Subject": subject, **services, **fields}


def with_findings(found: Cluster, address: str, *findings: Json) -> Cluster:
    """Give the page at `address` these findings."""
    found.responses[findings_path(read_page(address))] = list(findings)
    return found


def shop(state: str = "ready", **fields: Json) -> Cluster:
    """Return a cluster in which `db` of the stack `shop` has the volume `data` on w1. w2 has an unused volume."""
    db = service("db")
    db["Spec"]["Labels"] = {STACK: "shop"}
    db["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"] = [{"Type": "volume", "Source": "data"}]
    volumes = [volume("data", "db", **fields), volume("attic", node_name="w2")]
    return cluster([db], [node("w1", state), node("w2")], [task("db", 1)], volumes)
