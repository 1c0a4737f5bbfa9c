"""An error in any background task of a daemon is shown, and ends no other part. The task's work starts again."""

import json
import re
import time
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.faulty import Faulty
from tests.support.lab.routes import compose_backend, wait_for_status
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]
OF_THE_SESSION = {"worker.session.session:Session._write", "manager.dispatcher.servicer:_read"}
"""The functions whose tasks are replaced when a node reports a fault, because it registers again to do so."""
FINITE = {"manager.streams.node_streams:_AbortableCall.read"}
"""The functions whose tasks wait for long, but end with a stream's message."""


def deploy(cluster: Cluster, file: Path, version: str) -> None:
    """Deploy a stack that gives work to the router, the volumes, the health checks and the autoscaler."""
    web = compose_backend({"host": "shop.test", "port": 80}, version=version)
    web |= {"ports": ["8000:80"], "x-autoscale": "2-3 cpu=8", "stop_grace_period": "1s"}
    store = {"image": "busybox", "command": "sleep 1d", "volumes": ["data:/data"], "stop_grace_period": "0s"}
    file.write_text(json.dumps({"services": {"web": web, "store": store}, "volumes": {"data": {}}}))
    cluster.host("m1").run("pyswarm", "stack", "deploy", "--resolve-image=never", f"-c={file}", "shop", timeout=300)
    for host in cluster.hosts:
        assert version in str(wait_for_status(host, "https://shop.test/").body)


def fail_and_recover(daemon: Faulty, function: str, lasting: set[tuple[str, str]]) -> None:
    """Raise an error in the function's task, and wait until all work runs again."""
    before = wait_for(f"{function} waits", lambda: function in functions(found := daemon.raise_in(function)) and found)
    time.sleep(0.3)  # for the error to spread
    expected = functions(before) & functions(lasting)
    wait_for(f"all work runs again after an error in {function}", lambda: expected <= functions(daemon.tasks()))


def functions(tasks: set[tuple[str, str]]) -> set[str]:
    return {function for function, _ in tasks}


def logged(log: str) -> set[str]:
    return set(re.findall(r"InjectedError\W+([\w.]+:[\w.<>]+)", log))


def lasting_tasks(daemon: Faulty) -> set[tuple[str, str]]:
    tasks = {task for task in daemon.tasks() if task[0] not in FINITE}
    time.sleep(2)
    return tasks & daemon.tasks()


def wait_for_warning(cluster: Cluster, name: str) -> None:
    def info() -> str:
        done = cluster.host(name).run("pyswarm", "info")
        return (done.stdout + done.stderr).decode()

    wait_for("info shows the fault", ignoring_errors(lambda: "internal error (InjectedError" in info()))


def test_error_in_the_router_ends_no_other_part(tmp_path: Path) -> None:
    with new_hosts(1, 0) as cluster:
        daemon = Faulty(cluster, "m1")
        cluster.form()
        deploy(cluster, tmp_path / "stack.yml", "first")
        lasting = lasting_tasks(daemon)
        others = {task for task in lasting if "router" not in task[0]}
        of_router = functions(lasting - others)
        assert of_router
        for function in sorted(of_router):
            fail_and_recover(daemon, function, lasting)
        wait_for_warning(cluster, "m1")
        wait_for(
            "the node has reported the fault",
            lambda: "InjectedError" in cluster.nodes()["m1"]["Status"].get("Message", ""),
        )
        # The list lacks a task that has just been woken. One that was replaced never returns with its name.
        for task in others - daemon.tasks():
            if task[0] not in OF_THE_SESSION:
                wait_for(f"{task} still runs", lambda task=task: task in daemon.tasks())
        deploy(cluster, tmp_path / "stack.yml", "second")


def test_each_task_of_a_manager_and_of_a_native_worker_starts_again(tmp_path: Path) -> None:
    with new_hosts(1, 1, native=("w1",)) as cluster:
        daemons = {name: Faulty(cluster, name) for name in ("m1", "w1")}
        cluster.form()
        deploy(cluster, tmp_path / "stack.yml", "first")
        for name, daemon in daemons.items():
            lasting = lasting_tasks(daemon)
            assert len(functions(lasting)) > 30
            for function in sorted(functions(lasting)):
                fail_and_recover(daemon, function, lasting)
            log = cluster.host(name).run("cat", "/var/log/pyswarm.log").stdout.decode()
            assert [function for function in functions(lasting) if function not in logged(log)] == []
            wait_for_warning(cluster, name)
        cluster.wait_ready(2)
        deploy(cluster, tmp_path / "stack.yml", "second")
