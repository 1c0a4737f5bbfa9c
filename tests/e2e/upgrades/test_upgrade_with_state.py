"""A cluster of version 0.3.0 that uses all features is upgraded node by node, and its backup is restored."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.lab.routes import compose_backend, wait_for_status
from tests.support.lab.stored_images import layer_of, push, runnable
from tests.support.lab.volumes import volumes
from tests.support.servers.versions import RELEASE_0_3, unpack
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]
URL = "https://shop.test/"
PASSPHRASE = b"correct horse battery staple"
LONG_RUNNING = ("shop_web", "shop_store", "shop_side")
SHOW = "cat /stored /project/file; test -e /data/row || echo $$RANDOM$$RANDOM >/data/row; cat /data/row"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    source = unpack(RELEASE_0_3, tmp_path / "released")
    with new_hosts(managers=1, workers=2) as hosts:
        for name in ("m1", "w1"):
            hosts.start_daemon_from(source, name)
        hosts.form(*LONG_HEARTBEAT, hosts=hosts.hosts[:2])
        yield hosts


def write_project(folder: Path, image: str) -> None:
    quick = {"image": image, "stop_grace_period": "0s"}
    services = {
        "web": compose_backend({"host": "shop.test", "port": 80}) | {"stop_grace_period": "1s"},
        "store": quick
        | {
            "command": ["sh", "-c", f"{SHOW}; exec sleep 1d"],
            "volumes": ["data:/data", "./project:/project:ro"],
            "deploy": {"placement": {"constraints": ["node.role==worker"]}},
        },
        "side": quick | {"command": "sleep 1d", "network_mode": "service:store"},
        "report": quick | {"command": "true", "x-cron": "*/5 * * * * *"},
    }
    (folder / "project").mkdir(parents=True)
    (folder / "project/file").write_text("from the project\n")
    data = {"labels": {"pyswarm.volume.backup": "nas"}}
    (folder / "compose.yml").write_text(json.dumps({"services": services, "volumes": {"data": data}}))


def stored_state(cluster: Cluster, manager: str) -> dict[str, Any]:
    api = cluster.api(manager)
    return {
        "services": {service["ID"]: service["Spec"] for service in api.get("/services") if _is_of_stack(service)},
        "certificates": {each["ID"]: each["NotAfter"] for each in api.get("/pyswarm/certificates")},
        "images": sorted(image["Reference"] for image in api.get("/pyswarm/images") if "app" in image["Reference"]),
        "targets": [target["Spec"] for target in api.get("/pyswarm/backup-targets")],
        "volumes": {name: (volume["ID"], volume["Labels"]) for name, volume in volumes(cluster, manager).items()},
    }


def _is_of_stack(service: Any) -> bool:
    return bool(service["Spec"]["Name"].startswith("shop_"))


def running(cluster: Cluster) -> set[str]:
    return {task["ID"] for service in LONG_RUNNING for task in cluster.wait_running(service, 1)}


def output_of_store(cluster: Cluster) -> list[str]:
    (task,) = cluster.wait_running("shop_store", 1)

    def lines() -> list[str]:
        return cluster.pyswarm("m1", "service", "logs", "--raw", task["ID"]).splitlines()

    wait_for("the task has printed its files", ignoring_errors(lambda: len(lines()) == 3))
    return lines()


def wait_for_next_run(cluster: Cluster, manager: str = "m1") -> None:
    earlier = {task["ID"] for task in cluster.tasks("shop_report", manager)}

    def has_run() -> bool:
        tasks = cluster.tasks("shop_report", manager)
        return any(task["Status"]["State"] == "complete" and task["ID"] not in earlier for task in tasks)

    wait_for("the cron job has run", ignoring_errors(has_run))


def test_state_and_backup_of_0_3_work_after_the_upgrade(cluster: Cluster, tmp_path: Path) -> None:
    released = ("env", f"PYTHONPATH={tmp_path / 'released'}", "pyswarm")
    write_project(tmp_path / "shop", push(cluster, "app", runnable(layer_of("stored", b"from the image\n"))))
    cluster.pyswarm("m1", "secret", "create", "keys", "-", input=b"RESTIC_PASSWORD=x\n")
    cluster.pyswarm("m1", "volume", "target", "create", "nas", str(tmp_path / "backups"), "--secret", "keys")
    deploy = ("stack", "deploy", "--resolve-image=never", "--project-paths=copy", f"-c={tmp_path}/shop/compose.yml")
    cluster.host("m1").run(*released, *deploy, "shop", timeout=300)
    wait_for_status(cluster.host("m1"), URL)
    output = output_of_store(cluster)
    assert output[:2] == ["from the image", "from the project"]
    cluster.host("m1").run(*released, "volume", "backup", "shop_data", timeout=120)
    backup = ("--passphrase-file", "-", str(tmp_path / "cluster.backup"))
    cluster.host("m1").run(*released, "backup", "--with-images", *backup, input=PASSPHRASE, timeout=120)
    state, tasks = stored_state(cluster, "m1"), running(cluster)
    assert all(state.values())

    for name in ("m1", "w1"):  # in between, the versions are mixed
        cluster.stop_daemon(name)
        cluster.start_daemons(name)
        cluster.wait_ready(2)
        wait_for_next_run(cluster)
        for host in cluster.hosts[:2]:
            wait_for_status(host, URL)
        assert (stored_state(cluster, "m1"), running(cluster)) == (state, tasks)
    cluster.host("m1").run("pyswarm", *deploy, "shop", timeout=300)
    assert running(cluster) == tasks, "the same file must restart no task"

    cluster.host("m1").run("pyswarm", "exec", "shop_store", "rm", "/data/row")
    cluster.host("m1").run("pyswarm", "volume", "restore", "shop_data", timeout=300)
    assert output_of_store(cluster) == output
    assert running(cluster) != tasks

    cluster.start_daemons("w2")
    restore = ("pyswarm", "restore", "--advertise-addr", cluster.host("w2").address, *backup)
    cluster.host("w2").run(*restore, input=PASSPHRASE, timeout=120)
    assert stored_state(cluster, "w2") == state
    wait_for_next_run(cluster, "w2")
