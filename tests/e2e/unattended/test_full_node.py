"""Good deployments succeed while the disk of one node is full, and a node names the cause of its pressure."""

import subprocess
from pathlib import Path

import pytest

from tests.support.lab.cluster import PYSWARM, Cluster, fetch, ignoring_errors, new_hosts
from tests.support.lab.cluster_actions import status
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1200)]

COMPOSE = """
services:
  migrate:
    image: busybox
    command: [echo, "{version}"]
    restart: "no"
  web:
    image: busybox
    init: true
    command: [sh, -c, "mkdir /www && echo {version} >/www/index.html && exec httpd -f -p 80 -h /www"]
    ports: ["8080:80"]
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    deploy: {{replicas: 3, update_config: {{monitor: 3s}}}}
"""


def deploy(cluster: Cluster, file: Path, version: int) -> None:
    file.write_text(COMPOSE.format(version=version))
    flags = ("--resolve-image", "never", "-c", str(file))
    m1 = cluster.host("m1")
    print(m1.run(PYSWARM, "stack", "deploy", *flags, "shop", timeout=300).stdout.decode())
    wait_for(f"version {version} serves", ignoring_errors(lambda: fetch(m1.address, 8080).strip() == str(version)))


def fill(file: Path) -> None:
    done = subprocess.run(["dd", "if=/dev/zero", f"of={file}", "bs=64k"], capture_output=True, check=False)
    assert b"No space left" in done.stderr, done.stderr


@pytest.mark.parametrize("native", [(), ("w2",)], ids=["docker", "native"])
def test_releases_avoid_the_node_with_a_full_disk(tmp_path: Path, native: tuple[str, ...]) -> None:
    file = tmp_path / "compose.yml"
    with new_hosts(managers=1, workers=2, native=native, disk_size=256 << 20) as cluster:
        cluster.form()
        deploy(cluster, file, 1)
        full = cluster.nodes()["w2"]["ID"]
        assert full in {task["NodeID"] for task in cluster.running("shop_web")}

        filler = cluster.host("w2").path("/var/lib/pyswarm/filler")
        fill(filler)  # the next release usually begins before the node reports this
        for version in range(2, 6):
            deploy(cluster, file, version)
            assert full not in {task["NodeID"] for task in cluster.wait_running("shop_web", 3)}

        (finding,) = (item for item in status(cluster)[1]["Findings"] if item["Code"] == "pressure")
        assert finding["Message"] == "node lacks disk space, so it gets new tasks last"
        assert "lacks disk space" in cluster.pyswarm("m1", "service", "explain", "shop_web", check=False)

        filler.unlink()
        wait_for("the pressure ends", lambda: "Shortages" not in cluster.nodes()["w2"]["Description"], 240)
        deploy(cluster, file, 6)
        assert full in {task["NodeID"] for task in cluster.wait_running("shop_web", 3)}


def test_native_node_names_the_service_that_takes_its_process_ids() -> None:
    with new_hosts(managers=1, workers=0, native=("m1",)) as cluster:
        cluster.form()
        flags = ("--detach", "--no-resolve-image")
        cluster.pyswarm("m1", "service", "create", *flags, "--name", "quiet", "busybox", "sleep", "3600")
        cluster.wait_running("quiet", 1)
        group = cluster.host("m1").cgroup.engine_parent
        limits = (Path(f"/sys/fs/cgroup{hierarchy}{group}/pids.max") for hierarchy in ("/pids", ""))
        next(filter(Path.exists, limits)).write_text("200")
        script = "for i in $(seq 192); do sleep 3600 & done; wait"
        cluster.pyswarm("m1", "service", "create", *flags, "--name", "hungry", "busybox", "sh", "-c", script)

        def pressure() -> list[dict[str, str]]:
            return [item for item in status(cluster)[1]["Findings"] if item["Code"] == "pressure"]

        wait_for("the node reports its pressure", pressure, 90)
        (finding,) = pressure()
        print(finding)
        assert finding["Message"].startswith("node lacks process ids, so it gets new tasks last; hungry has taken 9")
        assert finding["Remedy"].endswith("pyswarm service update --limit-pids NUMBER hungry")
