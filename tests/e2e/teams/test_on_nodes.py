"""A team's tasks get its constraints, its default limits and private names, on both executors."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, new_hosts

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]
NODES = {"shop": "m1", "blog": "w1"}
"""m1 has a Docker Engine, and w1 has none."""
NET_RAW = 1 << 13
STACK = """
x-common: &common {{image: busybox, stop_grace_period: 0s}}
services:
  db:
    <<: *common
    command: [sh, -c, "mkdir /www && echo {name} >/www/index.html && exec httpd -f -h /www"]
    hostname: {other}_db
    networks: {{shared: {{aliases: [{other}_db, only-{name}]}}}}
  web:
    <<: *common
    command: [sleep, "1000"]
    networks: [shared]
networks: {{shared: {{external: true}}}}
"""


@pytest.fixture(scope="module")
def teams(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Cluster, Path]]:
    folder = tmp_path_factory.mktemp("teams")
    with new_hosts(1, 1, native=("w1",)) as cluster:
        cluster.form()
        cluster.pyswarm("m1", "network", "create", "shared")
        limits = ("--max-memory=1G", "--max-cpus=4", "--default-pids=77", "--default-log-size=1M")
        for name, other in (("shop", "blog"), ("blog", "shop")):
            flags = (*limits, "--allow=network:shared", f"--constraint=node.hostname=={NODES[name]}")
            cluster.pyswarm("m1", "team", "create", name, *flags)
            (folder / f"{name}.yml").write_text(STACK.format(name=name, other=other))
            cluster.pyswarm("m1", "stack", "deploy", "--resolve-image=never", "-c", str(folder / f"{name}.yml"), name)
        yield cluster, folder


def shell(cluster: Cluster, service: str, script: str) -> str:
    return cluster.pyswarm("m1", "exec", service, "sh", "-c", script).strip()


def limit_of(cluster: Cluster, name: str, *files: str) -> str:
    """Return the value in the first of these files that the cgroups of the team's task `web` have."""
    container = cluster.running(f"{name}_web")[0]["Status"]["ContainerStatus"]["ContainerID"]
    parent = cluster.host(NODES[name]).cgroup.engine_parent
    patterns = (f"{tree}{parent}/*{container}*/{file}".lstrip("/") for file in files for tree in ("*", ""))
    return next(path for pattern in patterns for path in Path("/sys/fs/cgroup").glob(pattern)).read_text().split()[0]


@pytest.mark.parametrize("name", NODES)
def test_tasks_get_the_settings_of_their_team_and_their_specs_stay(teams: tuple[Cluster, Path], name: str) -> None:
    cluster, folder = teams
    tasks = [*cluster.wait_running(f"{name}_db", 1), *cluster.wait_running(f"{name}_web", 1)]
    assert {task["NodeID"] for task in tasks} == {cluster.nodes()[NODES[name]]["ID"]}
    capabilities = int(shell(cluster, f"{name}_web", "grep CapBnd /proc/1/status").split()[1], 16)
    assert capabilities
    assert not capabilities & NET_RAW
    assert limit_of(cluster, name, "memory.limit_in_bytes", "memory.max") == str(64 << 20)
    assert limit_of(cluster, name, "cpu.cfs_quota_us", "cpu.max") == "25000"
    assert limit_of(cluster, name, "pids.max") == "77"
    plan = cluster.pyswarm("m1", "stack", "plan", "--resolve-image=never", "-c", str(folder / f"{name}.yml"), name)
    assert "No changes" in plan


@pytest.mark.parametrize("name", NODES)
def test_log_is_rotated_at_the_size_of_the_team(teams: tuple[Cluster, Path], name: str) -> None:
    cluster, _ = teams
    shell(cluster, f"{name}_web", "echo first >/proc/1/fd/1")
    assert "first" in cluster.pyswarm("m1", "service", "logs", "--raw", f"{name}_web")
    # 2.5 MB, in parts, because a native node checks the size of a log only from time to time
    burst = "for part in $(seq 10); do yes $(printf %01000d 0) | head -n 250; sleep 1.2; done >/proc/1/fd/1"
    shell(cluster, f"{name}_web", burst)
    logs = cluster.pyswarm("m1", "service", "logs", "--raw", f"{name}_web")
    assert ("first" in logs, "0000" in logs) == (False, True)


@pytest.mark.parametrize(("name", "other"), [("shop", "blog"), ("blog", "shop")])
def test_each_team_reaches_its_own_db_and_keeps_its_name(teams: tuple[Cluster, Path], name: str, other: str) -> None:
    cluster, _ = teams
    hosts = ("db", f"{name}_db", f"only-{name}")
    fetches = "; ".join(f"wget -qO- http://{host}" for host in hosts * 5)
    assert shell(cluster, f"{name}_web", fetches).split() == [name] * 15
    assert "bad address" in shell(cluster, f"{name}_web", f"wget -qO- http://only-{other}.shared 2>&1; true")
