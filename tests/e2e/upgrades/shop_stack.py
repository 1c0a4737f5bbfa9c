"""The stack `shop`, with a route, a stored image, project files, a volume with backups, a sidecar and a cron job."""

import json
from pathlib import Path
from typing import Any

from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.lab.installations import Command
from tests.support.lab.routes import compose_backend, wait_for_status
from tests.support.lab.stored_images import layer_of, push, runnable
from tests.support.lab.volumes import volumes
from tests.support.waiting import wait_for

URL = "https://shop.test/"
LONG_RUNNING = ("shop_web", "shop_store", "shop_side")
SHOW = "cat /stored /project/file; test -e /data/row || echo $$RANDOM$$RANDOM >/data/row; cat /data/row"


class ShopStack:
    """Deploys the stack with the command `released`, and backs its volume up to the target `nas`.

    The checks compare the stack with its state at that time.
    """

    def __init__(self, cluster: Cluster, released: Command, folder: Path) -> None:
        self._cluster = cluster
        self._folder = folder
        image = push(cluster, "app", runnable(layer_of("stored", b"from the image\n")))
        _write_project(folder, image)
        self._deploy(released)
        wait_for_status(cluster.host("m1"), URL)
        self._output = _output_of_store(cluster)
        assert self._output[:2] == ["from the image", "from the project"]
        released.run("volume", "backup", "shop_data")
        self._tasks = _running_tasks(cluster)
        self._state = _stored_state(cluster, "m1")
        assert all(self._state.values())

    def check_runs_unchanged(self) -> None:
        self.check_state("m1")
        for name in self._cluster.nodes():
            wait_for_status(self._cluster.host(name), URL)
        assert _running_tasks(self._cluster) == self._tasks

    def check_state(self, manager: str) -> None:
        """Check that the cron job runs, and that the stored objects are unchanged."""
        _wait_for_next_run(self._cluster, manager)
        assert _stored_state(self._cluster, manager) == self._state

    def check_files(self, manager: str) -> None:
        """Check that the running task has started with the files of the image, the project and the volume."""
        assert _output_of_store(self._cluster, manager) == self._output

    def check_same_file_restarts_no_task(self, command: Command) -> None:
        self._deploy(command)
        assert _running_tasks(self._cluster) == self._tasks

    def _deploy(self, command: Command) -> None:
        file = self._folder / "compose.yml"
        command.run("stack", "deploy", "--resolve-image=never", "--project-paths=copy", f"-c={file}", "shop")


def _write_project(folder: Path, image: str) -> None:
    quick = {"image": image, "stop_grace_period": "0s"}
    services = {
        "web": compose_backend({"host": "shop.test", "port": 80}) | {"stop_grace_period": "1s"},
        "store": quick
        | {
            "command": ["sh", "-c", f"{SHOW}; exec sleep 1d"],
            "volumes": ["data:/data", "./project:/project:ro"],
            "deploy": {"placement": {"constraints": ["node.hostname!=m1"]}},
        },
        "side": quick | {"command": "sleep 1d", "network_mode": "service:store"},
        "report": quick | {"command": "true", "x-cron": "*/5 * * * * *"},
    }
    (folder / "project").mkdir(parents=True)
    (folder / "project/file").write_text("from the project\n")
    data = {"labels": {"pyswarm.volume.backup": "nas"}}
    (folder / "compose.yml").write_text(json.dumps({"services": services, "volumes": {"data": data}}))


def _stored_state(cluster: Cluster, manager: str) -> dict[str, Any]:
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


def _running_tasks(cluster: Cluster) -> set[str]:
    return {task["ID"] for service in LONG_RUNNING for task in cluster.wait_running(service, 1)}


def _output_of_store(cluster: Cluster, manager: str = "m1") -> list[str]:
    (task,) = cluster.wait_running("shop_store", 1, manager)

    def lines() -> list[str]:
        return cluster.pyswarm(manager, "service", "logs", "--raw", task["ID"]).splitlines()

    wait_for("the task has printed its files", ignoring_errors(lambda: len(lines()) == 3))
    return lines()


def _wait_for_next_run(cluster: Cluster, manager: str = "m1") -> None:
    earlier = {task["ID"] for task in cluster.tasks("shop_report", manager)}

    def has_run() -> bool:
        tasks = cluster.tasks("shop_report", manager)
        return any(task["Status"]["State"] == "complete" and task["ID"] not in earlier for task in tasks)

    wait_for("the cron job has run", ignoring_errors(has_run))
