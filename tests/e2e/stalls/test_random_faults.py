"""A shop with PostgreSQL goes through random stalls and network outages, with deployments and default settings.

PYSWARM_STALL_FAULTS is the number of faults. PYSWARM_STALL_SEED repeats the faults of an earlier run. The test goes on
after a violation. Its folder has `journal.log` with the faults and violations so far, the engines' events and the
deployments' output, and at the end the daemons' logs.
"""

import os
import shutil
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from random import Random, randrange
from textwrap import indent

import pytest

from core.errors import PyswarmError
from tests.e2e.stalls import rules
from tests.e2e.stalls.deployments import Deployments
from tests.e2e.stalls.faults import Fault, random_fault
from tests.e2e.stalls.rules import Violation
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.engine_log import EngineLog, clock, recording
from tests.support.lab.images import build_images, load_images
from tests.support.lab.shop import HOST
from tests.support.lab.visitor import Site, Visitor, visiting
from tests.support.waiting import wait_for

# Beside other tests, the database gets less CPU time than the visitor's requests need, and its connections time out.
pytestmark = [pytest.mark.lab, pytest.mark.alone]

FAULTS = int(os.environ.get("PYSWARM_STALL_FAULTS") or (200 if os.environ.get("PYSWARM_TEST_LONG") else 12))
SEED = int(os.environ.get("PYSWARM_STALL_SEED") or randrange(10**6))
IMAGES = ("postgres", str(Path(__file__).parents[1] / "releases/django"))
NODES = ("m1", "m2", "m3")
DEPLOYMENT_CHANCE = 0.5
"""The chance that a deployment begins during a fault, unless one is running."""
CALM_DEPLOYMENT_PERIOD = 100
"""Once in so many faults, and at least once, the faults pause for a whole deployment."""
RECOVERY_SECONDS = 60.0


class Run:
    """Causes the faults, and collects the violations."""

    def __init__(
        self, cluster: Cluster, engines: EngineLog, deployments: Deployments, visitor: Visitor, folder: Path
    ) -> None:
        self.faults: list[Fault] = []
        self._cluster = cluster
        self._engines = engines
        self._deployments = deployments
        self._visitor = visitor
        self._journal = folder / "journal.log"
        self._noted: set[str] = set()
        self._slow_recoveries: list[Violation] = []
        self._bad_releases: dict[int, Violation] = {}

    def cause(self, fault: Fault) -> None:
        """Apply the fault, and wait until the cluster has recovered."""
        fault.leader = self._cluster.leader()
        self.faults.append(fault)
        fault.apply(self._cluster.host(fault.host))
        ended = time.time()
        last_problem = "none"
        while problem := self._why_not_recovered(fault, ended):
            last_problem = problem
            if time.time() > ended + RECOVERY_SECONDS:
                self._slow_recoveries.append(Violation("the cluster did not recover", fault, problem))
                break
            time.sleep(0.2)
        fault.recovered = time.time()
        self.note(f"{fault}; recovered after {fault.recovered - ended:.1f} s (last problem: {last_problem})")

    def check(self) -> list[Violation]:
        """Return all violations so far, and write the new ones to the journal."""
        containers = self._engines.containers()
        self._read_releases()
        violations = [
            *rules.stopped_containers(self.faults, containers),
            *rules.repeated_migrations(self.faults, containers),
            *rules.failed_requests(self.faults, self._visitor.requests.copy()),
            *self._bad_releases.values(),
            *self._failed_commands(),
            *self._slow_recoveries,
        ]
        for entry in (*self._deployments.ended, *violations):
            self.note(str(entry))
        return sorted(violations, key=lambda violation: violation.fault.number if violation.fault else 0)

    def note(self, text: str) -> None:
        """Print the text and add it to the journal, unless it is there already."""
        if text not in self._noted:
            self._noted.add(text)
            print(text, flush=True)
            with self._journal.open("a") as journal:
                print(text, file=journal)

    def _why_not_recovered(self, fault: Fault, ended: float) -> str:
        """Return what is still out of order. Also update the fault's `retired_tasks`."""
        api = self._cluster.api(fault.host)
        try:
            nodes = self._cluster.nodes(fault.host)
            names = {service["ID"]: service["Spec"]["Name"] for service in api.get("/services")}
            tasks = api.get("/tasks")
        except (PyswarmError, TimeoutError) as error:
            return f"{fault.host} does not answer: {error}"
        fault.retired_tasks = {task["ID"] for task in tasks if task["DesiredState"] in ("shutdown", "remove")}
        for name, node in nodes.items():
            state = (node["Status"]["State"], node["ManagerStatus"]["Reachability"])
            if state != ("ready", "reachable"):
                return f"{name} is {' and '.join(state)}"
        wanted = [task for task in tasks if task["ID"] not in fault.retired_tasks]
        counts = Counter((names[task["ServiceID"]], _version(task)) for task in wanted)
        for (service, version), count in counts.items():
            if service in rules.REPLICAS and count > rules.REPLICAS[service]:
                return f"{service} has {count} tasks of version {version}"
        return self._why_not_serving(ended)

    def _why_not_serving(self, since: float) -> str:
        """Name a node that has not yet answered its last page and order, both sent after `since`."""
        recent = [request for request in self._visitor.requests.copy() if request.began > since]
        for host in self._cluster.hosts:
            last = [request for request in recent if request.address == host.address][-2:]
            if len(last) < 2:
                return f"{host.name} has not responded yet"
            if errors := [request.error for request in last if request.error]:
                return f"a request to {host.name} has failed: {errors[-1]}"
        return ""

    def _read_releases(self) -> None:
        """Keep the releases that have ended badly, because the cluster lists only the last 20."""
        ask = ignoring_errors(lambda: self._cluster.api("m1").get("/pyswarm/stacks/shop/releases"))
        for release in wait_for("m1 lists the releases", ask):
            if "EndedAt" in release and release["State"] != "succeeded":
                ended = datetime.fromisoformat(release["EndedAt"]).timestamp()
                details = f"release {release['Number']} is {release['State']} at {clock(ended)}: {release.get('Cause')}"
                violation = Violation("a release did not succeed", rules.last_fault(self.faults, ended), details)
                self._bad_releases[release["Number"]] = violation

    def _failed_commands(self) -> Iterator[Violation]:
        for deployment in self._deployments.ended:
            if deployment.exit_code != 0:
                details = f"{deployment}\n{indent(deployment.output[-1500:], '    ')}"
                yield Violation("`stack deploy` failed", rules.last_fault(self.faults, deployment.ended), details)


def _version(task: dict) -> str:
    return task["Spec"]["ContainerSpec"].get("Labels", {}).get("version", "")


@contextmanager
def shop_cluster(folder: Path) -> Iterator[Cluster]:
    """Create three managers with the shop's images. At the end, copy the daemons' logs to `folder`."""
    build_images(*IMAGES)
    with new_hosts(managers=len(NODES), workers=0) as cluster:
        load_images(cluster, dict.fromkeys(NODES, IMAGES))
        cluster.form()
        try:
            yield cluster
        finally:
            for host in cluster.hosts:
                shutil.copy(host.disk / "log/pyswarm.log", folder / f"{host.name}-daemon.log")


def cause_faults(run: Run, deployments: Deployments) -> None:
    rng = Random(SEED)
    period = min(FAULTS, CALM_DEPLOYMENT_PERIOD)
    for number in range(1, FAULTS + 1):
        # Each round draws the same values, so the faults do not depend on how long deployments take.
        fault = random_fault(rng, number, NODES)
        client_host = rng.choice([name for name in NODES if name != fault.host])
        delay = rng.uniform(0, fault.seconds)
        deploys = rng.random() < DEPLOYMENT_CHANCE or number == 1
        if number % period == period * 2 // 3:
            deployments.wait()
            deployments.start(client_host)
            deployments.wait()
        if deploys and not deployments.is_running:
            deployments.start(client_host, delay)
        run.cause(fault)
        run.check()
    deployments.wait()


@pytest.mark.timeout(1800 + 90 * FAULTS)
def test_short_faults_stop_no_container_and_fail_no_release_and_stalls_fail_no_request(tmp_path: Path) -> None:
    with shop_cluster(tmp_path) as cluster, recording(cluster, tmp_path) as engines, ThreadPoolExecutor(1) as pool:
        deployments = Deployments(cluster, tmp_path, pool)
        deployments.start("m1")
        first = deployments.wait()
        assert first.exit_code == 0, first.output
        addresses = tuple(host.address for host in cluster.hosts)
        with visiting(Site(HOST, addresses, 443)) as visitor:
            run = Run(cluster, engines, deployments, visitor, tmp_path)
            run.note(f"PYSWARM_STALL_SEED={SEED} PYSWARM_STALL_FAULTS={FAULTS}, files in {tmp_path}")
            run.note(f"{', '.join(NODES)} have {', '.join(addresses)}; {engines.wait_for(rules.DATABASE)}")
            cause_faults(run, deployments)
        violations = run.check()
        cron_runs = engines.of(rules.CRON_JOB)

    failed = sum(bool(request.error) for request in visitor.requests)
    run.note(
        f"{FAULTS} faults, {len(deployments.ended)} deployments, {len(cron_runs)} cron runs, "
        f"{len(visitor.requests)} requests, of which {failed} failed, also in outages; {len(violations)} violations"
    )
    if violations:
        heading = f"{len(violations)} violations with PYSWARM_STALL_SEED={SEED}; see {tmp_path}"
        pytest.fail("\n".join([heading, *map(str, violations)]), pytrace=False)
    assert any(container.exit_code == 0 for container in cron_runs)
