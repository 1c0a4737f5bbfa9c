"""Test cases with Prometheus, which discovers the services, tasks and nodes of a cluster."""

import json
import os
import subprocess
import time
import urllib.request

import pytest

SERVICE = "found-by-prometheus"
ROLES = ("services", "tasks", "nodes")
MAIN = os.environ["DOCKER_HOST"]
SOCKETS = {"main": MAIN}
if MAIN.endswith("/pyswarm.sock"):
    SOCKETS["discovery"] = MAIN.replace("/pyswarm.sock", "/discovery.sock")


@pytest.fixture(scope="module")
def service():
    create = ["docker", "service", "create", "--name", SERVICE, "--publish", "18081:80", "--detach=false", "-q"]
    subprocess.run([*create, "busybox", "sleep", "600"], check=True, timeout=120)
    yield SERVICE
    subprocess.run(["docker", "service", "rm", SERVICE], check=True)


@pytest.fixture(scope="module")
def targets(service, tmp_path_factory):
    """Run Prometheus. Return a function that returns the labels of all targets with a given role and socket."""
    folder = tmp_path_factory.mktemp("prometheus")
    jobs = [
        {
            "job_name": f"{socket}-{role}",
            "dockerswarm_sd_configs": [{"host": host, "role": role, "refresh_interval": "1s"}],
        }
        for role in ROLES
        for socket, host in SOCKETS.items()
    ]
    (folder / "prometheus.yml").write_text(json.dumps({"scrape_configs": jobs}))
    options = [f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}", "--web.listen-address=:19090"]
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(["prometheus", *options], stdout=log, stderr=log)

    def ask(role, socket="main"):
        job = f"{socket}-{role}"
        end = time.monotonic() + 30
        while time.monotonic() < end:
            try:
                with urllib.request.urlopen("http://127.0.0.1:19090/api/v1/targets", timeout=10) as response:
                    active = json.load(response)["data"]["activeTargets"]
            except OSError:
                active = []
            if found := [target["discoveredLabels"] for target in active if target["scrapePool"] == job]:
                return found
            time.sleep(0.5)
        raise AssertionError(f"no target of the job {job}: " + (folder / "log").read_text()[-800:])

    yield ask
    process.terminate()
    process.wait()


def test_services_are_found(targets, service):
    assert service in {labels["__meta_dockerswarm_service_name"] for labels in targets("services")}


def test_tasks_are_found(targets, service):
    assert service in {labels["__meta_dockerswarm_service_name"] for labels in targets("tasks")}


def test_nodes_are_found(targets):
    assert {labels["__meta_dockerswarm_node_role"] for labels in targets("nodes")} == {"manager"}


@pytest.mark.skipif("discovery" not in SOCKETS, reason="Docker has no discovery socket")
@pytest.mark.parametrize("role", ROLES)
def test_discovery_socket_gives_the_same_labels(targets, role):
    def found(socket):
        return sorted(sorted((labels | {"job": ""}).items()) for labels in targets(role, socket))

    assert found("discovery") == found("main")
