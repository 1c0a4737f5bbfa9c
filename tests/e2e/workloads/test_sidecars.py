"""Sidecars on three managers. m2 has the native executor, and every test has groups on both kinds of node."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import psutil
import pytest

from tests.support.lab.cluster import PYSWARM, Cluster, end, fetch, ignoring_errors, new_hosts
from tests.support.lab.load import load_on
from tests.support.lab.native_hosts import leftovers
from tests.support.lab.stored_images import layer_of, push, runnable
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

NATIVE, DOCKER = "m2", "m3"
HOSTS = ("m1", NATIVE, DOCKER)
PORT = 8080
DOCKER_CLIENT = ("docker", "--host", "unix:///run/pyswarm/pyswarm.sock")
APP = "mkdir -p /www && hostname >/www/index.html && exec httpd -f -p 127.0.0.1:81 -h /www"
"""Only a process in the same network namespace can reach this server."""
PROXY = "test ! -e /broken && echo proxying && exec nc -ll -p 80 -e nc 127.0.0.1 81"
SLEEP = "exec sleep 1000"
Json = dict[str, Any]


class Pair(NamedTuple):
    host: str
    main: str
    sidecar: str
    """Like `main`, the id of a task."""


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    with new_hosts(3, 0, native=(NATIVE,)) as cluster:
        cluster.form()
        yield cluster


@pytest.fixture
def cluster(hosts: Cluster) -> Iterator[Cluster]:
    """Remove the test's stack afterwards, and check that nothing of it stays on the hosts."""
    yield hosts
    for name in HOSTS:
        hosts.host(name).poweron()
    hosts.start_daemons(*HOSTS)
    hosts.wait_ready(len(HOSTS))
    for name in HOSTS:
        hosts.pyswarm("m1", "node", "update", "--availability=active", name)
    hosts.pyswarm("m1", "stack", "rm", "shop")
    wait_for("all containers are removed", lambda: not any(hosts.containers(name, all=True) for name in HOSTS))
    wait_for("the networks are removed", lambda: "shop_" not in hosts.pyswarm("m1", "network", "ls"))
    wait_for("the native host is clean", lambda: not any("containers" in x for x in leftovers(hosts.host(NATIVE))))
    wait_for("no volume is left", lambda: not hosts.host(DOCKER).run("docker", "volume", "ls", "--quiet").stdout)


def service(script: str, deploy: Json | None = None, **keys: Any) -> Json:
    """Return a service of a compose file."""
    return {
        "image": "busybox",
        "command": ["sh", "-c", script.replace("$", "$$")],
        "stop_grace_period": "1s",
        "deploy": {"restart_policy": {"delay": "0s"}, **(deploy or {})},
        **keys,
    }


def web(deploy: Json | None = None, **keys: Any) -> Json:
    return service(APP, {"replicas": 3, **(deploy or {})}, ports=[f"{PORT}:80"], **keys)


def proxy(deploy: Json | None = None, **keys: Any) -> Json:
    return service(PROXY, deploy, network_mode="service:web", **keys)


def deploy(cluster: Cluster, folder: Path, services: Json, with_docker: bool = False, **sections: Json) -> None:
    file = folder / "compose.yml"
    file.write_text(json.dumps({"services": services, **sections}))
    arguments = ("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), "shop")
    if with_docker:
        cluster.host("m1").run(*DOCKER_CLIENT, *arguments)
    else:
        cluster.pyswarm("m1", *arguments)


def pairs(cluster: Cluster, count: int = 3, sidecar: str = "proxy", via: str = "m1") -> set[Pair]:
    """Wait until `count` main tasks run, each with one sidecar. Fail at once if a pair is on two nodes."""
    names = {node["ID"]: name for name, node in wait_for("nodes", ignoring_errors(lambda: cluster.nodes(via))).items()}

    def complete() -> set[Pair]:
        mains = {task["ID"]: task for task in cluster.running("shop_web", via)}
        sidecars, found = cluster.running(f"shop_{sidecar}", via), set()
        for task in sidecars:
            if main := mains.get(task["MainTask"]["ID"]):
                assert (task["NodeID"], task.get("Slot")) == (main["NodeID"], main.get("Slot"))
                found.add(Pair(names[task["NodeID"]], main["ID"], task["ID"]))
        return found if len({pair.main for pair in found}) == len(mains) == len(sidecars) == count else set()

    return wait_for(f"{count} pairs run", ignoring_errors(complete))


def on_each_host(cluster: Cluster, sidecar: str = "proxy") -> dict[str, Pair]:
    found = {pair.host: pair for pair in pairs(cluster, sidecar=sidecar)}
    assert found.keys() == set(HOSTS)
    return found


def containers(cluster: Cluster, host: str, task: str) -> list[str]:
    """Ask the host itself for the task's running container."""
    return cluster.containers(host, label=[f"io.pyswarm.task={task}"])


def check_only_these_run(cluster: Cluster, found: set[Pair], hosts: tuple[str, ...] = HOSTS) -> None:
    for host in hosts:
        tasks = [task for pair in found if pair.host == host for task in (pair.main, pair.sidecar)]
        expected = {container for task in tasks for container in containers(cluster, host, task)}
        assert len(expected) == len(tasks)
        wait_for(f"{host} runs only its pairs", lambda h=host, e=expected: set(cluster.containers(h)) == e)


def run_in(cluster: Cluster, task: str, script: str) -> str:
    return cluster.pyswarm("m1", "exec", task, "sh", "-c", script).strip()


def check_connected(cluster: Cluster, found: set[Pair]) -> None:
    """Check that the published port leads through each proxy to its own main container."""
    names = {containers(cluster, pair.host, pair.main)[0][:12] for pair in found}
    assert cluster.answers(cluster.host("m1"), PORT, len(found)) == names


def kill(cluster: Cluster, host: str, task: str) -> None:
    (container,) = containers(cluster, host, task)
    for pid in psutil.pids():
        try:
            if container in Path(f"/proc/{pid}/cgroup").read_text():
                os.kill(pid, signal.SIGKILL)
        except FileNotFoundError, ProcessLookupError:
            continue


def state_of(cluster: Cluster, task: str) -> str:
    return cluster.api("m1").get(f"/tasks/{task}")["Status"]["State"]


def logs(cluster: Cluster, target: str) -> list[str]:
    return cluster.pyswarm("m1", "service", "logs", "--raw", target).splitlines()


def check_port_forward(cluster: Cluster, pair: Pair) -> None:
    m1 = cluster.host("m1")
    with subprocess.Popen(m1.command(PYSWARM, "port-forward", "--address", m1.address, pair.sidecar, "8099:81")) as run:
        try:
            name = wait_for("the forwarded port responds", lambda: fetch(m1.address, 8099, timeout=30))
        finally:
            end(run)
    assert containers(cluster, pair.host, pair.main)[0].startswith(name)


@pytest.mark.release
def test_pairs_from_compose_keys_talk_over_loopback(cluster: Cluster, tmp_path: Path) -> None:
    deploy(cluster, tmp_path, {"web": web(extra_hosts=["extra:10.9.8.7"]), "proxy": proxy()})
    found = on_each_host(cluster)
    check_connected(cluster, set(found.values()))
    for pair in (found[NATIVE], found[DOCKER]):
        script = "grep extra /etc/hosts; wget -qO- 127.0.0.1:81; wget -qO- web >/dev/null && echo resolved"
        name = containers(cluster, pair.host, pair.main)[0][:12]
        assert run_in(cluster, pair.sidecar, script).split() == ["10.9.8.7", "extra", name, "resolved"]
        assert logs(cluster, pair.sidecar) == ["proxying"]
        check_port_forward(cluster, pair)
    rows = cluster.pyswarm("m1", "stats", "--no-stream", "--format=json", "shop_proxy").splitlines()
    assert len(rows) == 3, rows
    assert all(any(host in row for row in rows) for host in HOSTS), rows


@pytest.mark.nightly
@pytest.mark.parametrize("first", ["web", "proxy"])
def test_labels_work_with_docker_in_either_order(cluster: Cluster, tmp_path: Path, first: str) -> None:
    labels = {"pyswarm.sidecar-of": "web", "pyswarm.sidecar-shares": "network"}
    services = {"web": web(), "proxy": service(PROXY, {"labels": labels})}
    deploy(cluster, tmp_path, {first: services[first]}, with_docker=True)
    if first == "web":
        cluster.wait_running("shop_web", 3)
    else:
        wait_for("explain names the main service", lambda: "shop_web" in explanation(cluster, "shop_proxy"))
    deploy(cluster, tmp_path, services, with_docker=True)
    found = pairs(cluster)
    assert NATIVE in {pair.host for pair in found} != {NATIVE}
    check_only_these_run(cluster, found)
    check_connected(cluster, found)


def explanation(cluster: Cluster, name: str) -> str:
    return " ".join(cluster.pyswarm("m1", "service", "explain", name, check=False).split())


@pytest.mark.nightly
def test_node_with_room_for_the_main_task_alone_gets_neither(cluster: Cluster, tmp_path: Path) -> None:
    cpus = cluster.nodes()[NATIVE]["Description"]["Resources"]["NanoCPUs"] / 1e9

    def reserving(amount: float) -> Json:
        return {"resources": {"reservations": {"cpus": str(amount)}}}

    deploy(cluster, tmp_path, {"web": web(reserving(cpus - 0.25)), "proxy": proxy(reserving(0.5))})
    wait_for("explain names the sum", lambda: f"{cpus + 0.25:g} CPU" in explanation(cluster, "shop_web"))
    assert not any(task.get("NodeID") for name in ("shop_web", "shop_proxy") for task in cluster.tasks(name))
    assert not any(cluster.containers(host, all=True) for host in HOSTS)
    deploy(cluster, tmp_path, {"web": web(reserving(cpus - 0.25)), "proxy": proxy(reserving(0.25))})
    on_each_host(cluster)


def wait_for_pairs_on(cluster: Cluster, hosts: set[str], count: int = 3) -> set[Pair]:
    def placed() -> set[Pair]:
        found = pairs(cluster, count)
        return found if {pair.host for pair in found} == hosts else set()

    return wait_for(f"the pairs are on {hosts}", placed, timeout=120)


@pytest.mark.nightly
def test_scaling_drain_rebalance_and_poweroff_keep_pairs_together(cluster: Cluster, tmp_path: Path) -> None:
    deploy(cluster, tmp_path, {"web": web(), "proxy": proxy()})
    on_each_host(cluster)
    for count in (6, 1, 3):
        cluster.pyswarm("m1", "service", "scale", "--detach", f"shop_web={count}")
        check_only_these_run(cluster, pairs(cluster, count))
    for host in (NATIVE, DOCKER):
        others = tuple(name for name in HOSTS if name != host)
        cluster.pyswarm("m1", "node", "update", "--availability=drain", "--detach", host)
        check_only_these_run(cluster, wait_for_pairs_on(cluster, set(others)))
        cluster.pyswarm("m1", "node", "update", "--availability=active", host)
        cluster.pyswarm("m1", "service", "rebalance", "--quiet", "shop_web")
        check_only_these_run(cluster, wait_for_pairs_on(cluster, set(HOSTS)))
        cluster.host(host).poweroff()
        found = wait_for_pairs_on(cluster, set(others))
        cluster.host(host).poweron()
        cluster.wait_ready(len(HOSTS))
        check_only_these_run(cluster, found)
        cluster.pyswarm("m1", "service", "rebalance", "--quiet", "shop_web")
        check_connected(cluster, wait_for_pairs_on(cluster, set(HOSTS)))


def after_end_of(cluster: Cluster, task: str) -> set[Pair]:
    wait_for("the task has ended", ignoring_errors(lambda: state_of(cluster, task) != "running"))
    return pairs(cluster)


@pytest.mark.nightly
def test_killed_sidecar_restarts_alone_and_killed_main_task_with_it(cluster: Cluster, tmp_path: Path) -> None:
    deploy(cluster, tmp_path, {"web": web(), "proxy": proxy(pid="service:web", ipc="service:web")})
    first = on_each_host(cluster)
    for host in (NATIVE, DOCKER):
        before = pairs(cluster)
        kill(cluster, host, first[host].sidecar)
        after = after_end_of(cluster, first[host].sidecar)
        (restarted,) = after - before
        assert (restarted.host, restarted.main) == (host, first[host].main)
        check_connected(cluster, after)
        kill(cluster, host, restarted.main)
        last = after_end_of(cluster, restarted.main)
        (new,) = last - after
        assert not {new.main, new.sidecar} & {restarted.main, restarted.sidecar}
        check_only_these_run(cluster, last)
        check_connected(cluster, last)


@pytest.fixture
def long_heartbeat(cluster: Cluster) -> Iterator[None]:
    """Keep a node ready during two restarts in a row. If it counted as down, its tasks would be replaced."""
    with cluster.long_heartbeat():
        yield


@pytest.mark.nightly
@pytest.mark.usefixtures("long_heartbeat")
def test_restarted_daemons_and_a_new_leader_replace_nothing(cluster: Cluster, tmp_path: Path) -> None:
    deploy(cluster, tmp_path, {"web": web(), "proxy": proxy()})
    found = on_each_host(cluster)
    before = set(found.values())
    for host in (NATIVE, DOCKER):
        cluster.stop_daemon(host)
        cluster.start_daemons(host)
        os.kill(cluster.daemon(host), signal.SIGKILL)
        wait_for("the daemon has ended", ignoring_errors(lambda host=host: not cluster.api(host).is_up()))
        cluster.start_daemons(host)
    leader = cluster.leader()
    cluster.stop_daemon(leader)
    wait_for("a new leader", lambda: cluster.leader() != leader)
    cluster.start_daemons(leader)
    cluster.wait_ready(len(HOSTS))
    for host in (NATIVE, DOCKER):
        check_port_forward(cluster, found[host])
    assert pairs(cluster) == before
    assert len(cluster.tasks("shop_web")) == len(cluster.tasks("shop_proxy")) == 3
    check_only_these_run(cluster, before)
    check_connected(cluster, before)


@pytest.mark.nightly
def test_sidecar_stops_with_its_main_task_without_a_leader(cluster: Cluster, tmp_path: Path) -> None:
    deploy(cluster, tmp_path, {"web": web(), "proxy": proxy()})
    found = on_each_host(cluster)
    try:
        for host in (NATIVE, DOCKER):
            cluster.host(host).cut()
        for host in (NATIVE, DOCKER):
            kill(cluster, host, found[host].main)
        for host in (NATIVE, DOCKER):
            wait_for(f"nothing runs on {host}", lambda host=host: not cluster.containers(host))
    finally:
        for host in (NATIVE, DOCKER):
            cluster.host(host).reconnect()
    for host in (NATIVE, DOCKER):
        last = after_end_of(cluster, found[host].main)
    check_only_these_run(cluster, last)


def image_of(cluster: Cluster, name: str) -> str:
    return cluster.api("m1").get(f"/services/{name}")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]


def wait_for_update(cluster: Cluster, state: str) -> None:
    def current() -> str:
        return cluster.api("m1").get("/services/shop_web").get("UpdateStatus", {}).get("State", "")

    wait_for(f"the update is {state}", lambda: current() == state, timeout=180)


@pytest.mark.nightly
def test_updates_lose_no_request_and_a_broken_sidecar_rolls_both_back(cluster: Cluster, tmp_path: Path) -> None:
    one, two, broken = (push(cluster, name, runnable(layer_of(name, b""))) for name in ("one", "two", "broken"))
    order = {"order": "start-first", "monitor": "3s"}
    settings = {"update_config": order | {"failure_action": "rollback"}, "rollback_config": order}
    check = {"test": ["CMD", "wget", "-qO-", "127.0.0.1"], "interval": "1s", "timeout": "20s", "start_period": "30s"}

    def release(main: str, sidecar: str) -> None:
        deploy(cluster, tmp_path, {"web": web(settings, image=main), "proxy": proxy(image=sidecar, healthcheck=check)})

    release(one, one)
    found = set(on_each_host(cluster).values())
    for host in HOSTS:
        cluster.answers(cluster.host(host), PORT, 3)
    with load_on([(cluster.host(host).address, PORT) for host in HOSTS]) as load:
        for images in ((two, one), (two, two)):
            release(*images)
            for pair in found:
                wait_for("the pair is replaced", lambda pair=pair: state_of(cluster, pair.sidecar) == "shutdown", 180)
            wait_for_update(cluster, "completed")
            found = pairs(cluster)
            assert NATIVE in {pair.host for pair in found} != {NATIVE}
        good = image_of(cluster, "shop_web"), image_of(cluster, "shop_proxy")
        release(one, broken)
        wait_for_update(cluster, "rollback_completed")
    assert load.seen.failures == []
    assert len(load.seen.responses) >= 9
    assert (image_of(cluster, "shop_web"), image_of(cluster, "shop_proxy")) == good
    tried = {task["Slot"] for task in cluster.tasks("shop_proxy") if "broken" in task["Spec"]["ContainerSpec"]["Image"]}
    assert len(tried) == 1
    after = pairs(cluster)
    assert len(found & after) >= 2
    check_only_these_run(cluster, after)
    for pair in after:
        assert run_in(cluster, pair.main, "ls /two") == run_in(cluster, pair.sidecar, "ls /two") == "/two"


@pytest.mark.nightly
def test_sidecars_read_the_last_line_and_see_processes_but_no_secrets(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "word").write_text("hidden")
    waiting = "echo up; while :; do sleep 0.2; done"
    writer = f"trap 'sleep 1; echo last line >>/logs/app; exit' TERM; echo first line >/logs/app; {waiting}"
    patient = {"stop_grace_period": "60s"}
    services = {
        "web": service(writer, {"replicas": 3}, volumes=["/logs"], secrets=["word"], **patient),
        "log": service(f"trap 'cat /logs/app; exit' TERM; {waiting}", volumes_from=["web:ro"], **patient),
        "debug": service(SLEEP, pid="service:web"),
    }
    deploy(cluster, tmp_path, services, secrets={"word": {"file": str(tmp_path / "word")}})
    readers, debuggers = on_each_host(cluster, "log"), on_each_host(cluster, "debug")
    for host in (NATIVE, DOCKER):
        assert run_in(cluster, readers[host].main, "cat /run/secrets/word") == "hidden"
        assert run_in(cluster, readers[host].sidecar, "ls /logs; test -e /run/secrets/word || echo none") == "app\nnone"
        assert "first line" in run_in(cluster, debuggers[host].sidecar, "cat /proc/1/cmdline")
        assert "first line" not in run_in(cluster, readers[host].sidecar, "cat /proc/1/cmdline")
    cluster.pyswarm("m1", "service", "update", "--quiet", "--force", "--update-parallelism=0", "shop_web")
    for host in (NATIVE, DOCKER):
        wait_for("the sidecar has ended", lambda host=host: state_of(cluster, readers[host].sidecar) == "shutdown")
        assert logs(cluster, readers[host].sidecar) == ["up", "first line", "last line"]


@pytest.mark.nightly
@pytest.mark.parametrize("host", [NATIVE, DOCKER])
def test_cron_job_completes_although_its_sidecar_never_exits(cluster: Cluster, tmp_path: Path, host: str) -> None:
    job = {
        "mode": "replicated-job",
        "labels": {"pyswarm.cron": "*/10 * * * * *"},
        "placement": {"constraints": [f"node.hostname=={host}"]},
    }
    script = "until wget -qO- 127.0.0.1:81 >/dev/null 2>&1; do sleep 0.2; done; echo $PYSWARM_SCHEDULED_AT"
    deploy(cluster, tmp_path, {"web": service(script, job), "server": service(APP, network_mode="service:web")})

    def completed() -> list[Json]:
        found = [task for task in cluster.tasks("shop_web") if task["Status"]["State"] == "complete"]
        return found if len(found) >= 2 else []

    runs = wait_for("two runs are complete", completed, timeout=120)
    times = {line for task in runs for line in logs(cluster, task["ID"])}
    assert len(times) == len(runs)
    assert all(time.endswith("0Z") for time in times), times
    sidecars = [task for task in cluster.tasks("shop_server") if task["MainTask"]["ID"] in {run["ID"] for run in runs}]
    assert len(sidecars) == len(runs)
    for task in sidecars:
        wait_for("the sidecar has stopped", lambda task=task: state_of(cluster, task["ID"]) == "shutdown")
        assert not containers(cluster, host, task["ID"])
