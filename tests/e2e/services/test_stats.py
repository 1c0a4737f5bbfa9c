"""Tests how `pyswarm stats`, `docker stats` and Prometheus show the resource usage of services, tasks and nodes."""

import json
import subprocess
from collections.abc import Iterator
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import HOST_NETWORK, SERVE, Cluster, new_hosts
from tests.support.lab.routes import curl
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(600)]
BUSY = "while :; do :; done"
LIMITS = ("--limit-cpu", "0.05", "--limit-memory", "50M", "--reserve-memory", "30M", "--reserve-cpu", "0.1")
SERVICE_LABEL = "container_label_com_docker_swarm_service_name"
SWARMPROM = (
    f'sum(irate(container_cpu_usage_seconds_total{{id=~"/docker/.*"}}[1m])) by ({SERVICE_LABEL}) * 100',
    f'sum(container_memory_usage_bytes{{id=~"/docker/.*"}}) by ({SERVICE_LABEL})',
)
"""Queries of dashboards that people use with cAdvisor."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Return a manager and a worker. Each runs one task of the service `busy`."""
    with new_hosts(managers=1, workers=1) as hosts:
        hosts.form()
        hosts.pyswarm(
            "m1", "service", "create", "--name", "busy", "--mode", "global", *LIMITS, "busybox", "sh", "-c", BUSY
        )
        yield hosts


def stats(cluster: Cluster, *arguments: str) -> list[dict[str, Any]]:
    output = cluster.pyswarm("m1", "stats", "--no-stream", "--format", "json", *arguments)
    return [json.loads(line) for line in output.splitlines()]


def test_stats_show_services_tasks_and_nodes_of_the_whole_cluster(cluster: Cluster) -> None:
    (service,) = stats(cluster)
    assert (service["Name"], service["Tasks"]) == ("busy", 2)
    assert service["MemUsage"].endswith(" / 100MiB")
    tasks = stats(cluster, "busy")
    assert {task["Node"] for task in tasks} == {"m1", "w1"}
    assert all(0 < float(task["CPUPerc"].rstrip("%")) < 15 for task in tasks)
    nodes = stats(cluster, "--nodes")
    assert [(node["Hostname"], node["MemReserved"]) for node in nodes] == [("m1", "30MiB"), ("w1", "30MiB")]
    table = cluster.pyswarm("m1", "stats", "--no-stream")
    assert table.split()[:2] == ["SERVICE", "TASKS"]
    assert "service nothing not found" in cluster.pyswarm("m1", "stats", "--no-stream", "nothing", check=False)


def test_docker_stats_shows_a_container_of_another_node(cluster: Cluster) -> None:
    (task,) = [task for task in stats(cluster, "busy") if task["Node"] == "w1"]
    docker = ("docker", "--host", "unix:///run/pyswarm/pyswarm.sock", "stats", "--no-stream", "--format", "json")
    shown = json.loads(cluster.host("m1").run(*docker, task["Container"]).stdout)
    assert (shown["PIDs"], shown["MemUsage"].split()[-1]) == (task["PIDs"], task["MemUsage"].split()[-1])


@pytest.fixture(scope="module")
def prometheus(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Run Prometheus on m1, with the alert rules. It scrapes m1. Return the address of its API."""
    folder = tmp_path_factory.mktemp("prometheus")
    (folder / "alerts.yml").write_text(cluster.pyswarm("m1", "metrics", "alerts"))
    settings = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(folder / "alerts.yml")],
        "scrape_configs": [{"job_name": "nodes", "static_configs": [{"targets": ["127.0.0.1:9377"]}]}],
    }
    (folder / "prometheus.yml").write_text(json.dumps(settings))
    flags = [f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data"]
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(cluster.host("m1").command("prometheus", *flags), stdout=log, stderr=log)
    yield f"http://{cluster.host('m1').address}:9090/api/v1"
    process.terminate()
    process.wait()


def ask(api: str, path: str, **query: str) -> Any:
    """Return the data of a response; an empty dict if Prometheus does not answer."""
    try:
        with urlopen(f"{api}/{path}?{urlencode(query)}", timeout=30) as response:
            return json.load(response)["data"]
    except HTTPError as error:
        if error.code == HTTPStatus.SERVICE_UNAVAILABLE:  # Prometheus is still starting
            return {}
        pytest.fail(f"{query}: {error.read().decode()}")
    except URLError:
        return {}


def add_volume_with_copies(cluster: Cluster, target: Path) -> None:
    """Run a service whose volume has a backup and a standby copy."""
    cluster.pyswarm("m1", "secret", "create", "keys", "-", input=b"RESTIC_PASSWORD=x\n")
    cluster.pyswarm("m1", "volume", "target", "create", "nas", str(target), "--secret", "keys")
    mount = "source=data,target=/data,volume-label=pyswarm.volume.backup=nas,volume-label=pyswarm.volume.standby=1h"
    cluster.pyswarm("m1", "service", "create", "-d", "--mount", mount, *HOST_NETWORK, "busybox", "sleep", "10000")


@pytest.mark.nightly
@spoils_fixtures
def test_prometheus_answers_all_queries_of_dashboards_and_loads_the_alert_rules(
    cluster: Cluster, prometheus: str, tmp_path: Path
) -> None:
    create = partial(cluster.pyswarm, "m1", "service", "create", "-d", *HOST_NETWORK)
    create("--autoscale", "1-2", "--autoscale-cpu", "0.5", "busybox", "sleep", "10000")
    create("--cron", "*/10 * * * * *", "busybox", "true")
    add_volume_with_copies(cluster, tmp_path / "backups")
    cluster.host("m1").run("pyswarm", "image", "push", "busybox")
    cluster.pyswarm("m1", "service", "create", "-d", "--route", "a.test:80", "busybox", "sh", "-c", SERVE)

    def result_of(query: str) -> Any:
        curl(cluster.host("m1"), "https://a.test")  # the panels of routes are empty without requests
        return (ask(prometheus, "query", query=query) or {}).get("result")

    board = json.loads(cluster.pyswarm("m1", "metrics", "grafana"))
    queries = [target["expr"] for panel in board["panels"] for target in panel["targets"]]
    assert len(queries) > len(board["panels"])
    for query in (*queries, *SWARMPROM):
        written = query.replace("$__rate_interval", "1m").replace("$service", ".+").replace("$node", ".+")
        wait_for(f"a result of {written}", partial(result_of, written), timeout=150)  # a task's load counts after 75 s

    def loaded() -> list[Any]:
        groups = ask(prometheus, "rules").get("groups", [])
        rules = [rule for group in groups for rule in group["rules"]]
        return rules if all(rule["health"] != "unknown" for rule in rules) else []

    rules = wait_for("the alert rules are evaluated", loaded)
    assert {rule["health"] for rule in rules} == {"ok"}, [rule.get("lastError") for rule in rules]


@spoils_fixtures
def test_a_stopped_node_is_named_and_the_others_are_shown(cluster: Cluster) -> None:
    cluster.stop_daemon("w1")
    output = cluster.pyswarm("m1", "stats", "--no-stream")
    assert "busy" in output
    assert "w1 is not included: " in output
    m1, w1 = cluster.pyswarm("m1", "node", "ls", "--usage", "--format", "{{.Hostname}} {{.Memory}}").splitlines()
    assert " (30MiB) of " in m1
    assert w1 == "w1 -"
