"""Which messages the leader queues. The cluster and its findings are real; the tests decide what a receiver accepts."""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial

import pytest

from core.clock import SECOND
from core.model import (
    Availability,
    ContainerSpec,
    Hook,
    NodeState,
    Notifier,
    NotifierSpec,
    Overload,
    Placement,
    ResourceRequirements,
    Resources,
    RestartCondition,
    RestartPolicy,
    RunOptions,
    ServiceMode,
    Shortage,
    StatusCode,
    TaskState,
    TaskStatus,
    VolumeAction,
    VolumeJobKind,
)
from core.model.status import CPU
from core.settings.labels import STACK
from manager.diagnosis import status_of
from manager.diagnosis.cluster import merged, of_objects
from manager.dispatcher.nodes import Machine, register, set_state
from manager.finding import Code, Finding, Severity, Subject, SubjectKind, subject_of
from manager.notifications.causes import Problem, problems_in
from manager.notifications.damping import Damping
from manager.notifications.notifiers import MOST_QUEUED, of_notifiers, record_attempt, with_losses, with_news
from tests.support.memory.small_cluster import spec
from tests.support.memory.volume_cluster import VolumeCluster, mount, using
from worker.executor.containers import OUT_OF_MEMORY

BROKEN = Finding(Code.FAILURES, Severity.ERROR, "it fails")


class Watched(VolumeCluster):
    def __init__(self) -> None:
        super().__init__()
        self.write(lambda tx: tx.create(Notifier("n", spec=NotifierSpec("team", url="json://host/token"))))
        self.damping = Damping(self.now)
        self.received = []
        self.error = ""

    @property
    def notifier(self) -> Notifier:
        return self.store.get(Notifier, "n")

    def watch(self, seconds: int, interval: int = 10) -> list[str]:
        """Let time pass, and return the titles that the receiver has accepted meanwhile."""
        before = len(self.received)
        for _ in range(seconds // interval):
            self.wait(interval)
            of_services = [
                replace(item, services=(service.spec.name,), subject=item.subject or subject_of(service))
                for service in self.store.services()
                for item in status_of(self.store, service, self.now).findings
            ]
            findings = merged([*of_objects(self.store, self.now), *of_services])
            due = self.damping.observe(problems_in(self.store, findings, self.now), self.now)
            self.enqueue(due)
            while self.notifier.queue:
                self.received += [] if self.error else [self.notifier.queue[0]]
                self.write(partial(record_attempt, sent=self.notifier, error=self.error, now=self.now))
                if self.error:
                    break
        return [message.title for message in self.received[before:]]

    def enqueue(self, due) -> None:
        changed = with_news(self.store, self.notifier, due, partial(self.damping.has_ended, now=self.now), self.now)
        self.write(lambda tx: tx.update(changed))


@pytest.fixture
def cluster():
    return Watched()


def test_lost_node_gives_one_message_for_its_services_and_volumes(cluster):
    on_a = Placement(("node.id==a",))
    cluster.deploy(using(placement=on_a))
    cluster.deploy(spec(5, placement=on_a))
    assert cluster.watch(60) == []
    cluster.set_state("a", NodeState.DOWN)
    assert cluster.watch(900) == ["Problem: node a"]
    assert cluster.received[0].body.startswith("Affected services: db, web")
    assert cluster.received[0].body.count("volume data is on a") == 1
    cluster.set_state("a", NodeState.READY)
    cluster.follow()
    assert cluster.watch(900) == ["Resolved: node a"]


def test_new_leader_repeats_no_message_and_sends_the_all_clear(cluster):
    cluster.set_state("a", NodeState.DOWN)
    assert cluster.watch(30) == ["Problem: node a"]
    cluster.damping = Damping(cluster.now)
    assert cluster.watch(300) == []
    cluster.set_state("a", NodeState.READY)
    cluster.damping = Damping(cluster.now)
    assert cluster.watch(60) == ["Resolved: node a"]


def test_problem_and_its_all_clear_share_a_key_that_other_problems_lack(cluster):
    for state in (NodeState.DOWN, NodeState.READY):
        cluster.set_state("a", state)
        cluster.set_state("b", state)
        cluster.watch(60)
    keys = {message.title: message.key for message in cluster.received}
    assert keys["Problem: node a"] == keys["Resolved: node a"] != keys["Problem: node b"] == keys["Resolved: node b"]


def test_brief_problem_gives_no_message_and_a_flapping_one_few(cluster):
    def flap(down: int, up: int) -> list[str]:
        cluster.set_state("a", NodeState.DOWN)
        titles = cluster.watch(down)
        cluster.set_state("a", NodeState.READY)
        return titles + cluster.watch(up)

    assert flap(10, 120) == []
    titles = [title for _ in range(40) for title in flap(30, 120)]
    assert titles == ["Problem: node a", "Resolved: node a", "Problem: node a"]
    assert cluster.watch(300) == ["Resolved: node a"]


@pytest.mark.parametrize("interval", [46, 300, 5000])
def test_leader_that_checks_rarely_sends_the_message_and_the_all_clear(cluster, interval):
    cluster.set_state("a", NodeState.DOWN)
    assert cluster.watch(2 * interval, interval) == ["Problem: node a"]
    assert cluster.watch(5 * interval, interval) == []
    cluster.set_state("a", NodeState.READY)
    assert cluster.watch(interval, interval) == ["Resolved: node a"]


def stall(cluster: Watched, engine_error: str = "") -> None:
    """Let the node a be down for 5 s: it is silent, or it reports `engine_error`."""
    description = cluster.node("a").description
    if engine_error:
        broken = replace(description, engine_error=engine_error)
        cluster.write(lambda tx: register(tx, "a", broken, Machine(addr="192.0.2.1"), cluster.now))
    else:
        cluster.write(lambda tx: set_state(tx, "a", NodeState.DOWN, "", lambda _: True, cluster.now))
    cluster.wait(5)
    cluster.write(lambda tx: register(tx, "a", description, Machine(addr="192.0.2.1"), cluster.now))


def test_node_that_is_often_silent_gives_a_message_also_with_a_new_leader_until_it_is_steady(cluster):
    for _ in range(2):
        stall(cluster)
        assert cluster.watch(600) == []
    cluster.change_leader()
    stall(cluster)
    assert cluster.watch(600) == ["Problem: node a (often-silent)"]
    assert "came back 3 times within 20m10s" in cluster.received[0].body
    stall(cluster)
    assert len(cluster.node("a").returned_at) == 3
    assert cluster.watch(3500) == []
    assert cluster.watch(200) == ["Resolved: node a (often-silent)"]


@pytest.mark.parametrize(
    ("pause", "availability", "engine_error"),
    [(1900, Availability.ACTIVE, ""), (60, Availability.DRAIN, ""), (60, Availability.ACTIVE, "the engine is stopped")],
    ids=["rarely", "drained", "engine"],
)
def test_node_is_not_often_silent_if_it_is_down_rarely_or_for_other_reasons(cluster, pause, availability, engine_error):
    cluster.change_node("a", spec=replace(cluster.node("a").spec, availability=availability))
    for _ in range(4):
        stall(cluster, engine_error)
        assert cluster.watch(pause) == []


def kill_for_memory(cluster: Watched, service_id: str) -> str:
    """Let the kernel kill the service's task after a long run. Return the task's node."""
    cluster.wait(600)
    task = cluster.only_task(service_id)
    status = TaskStatus(
        cluster.now, TaskState.FAILED, err=f"task: non-zero exit (137): {OUT_OF_MEMORY}", code=StatusCode.OUT_OF_MEMORY
    )
    cluster.report_status(task.node_id, task.id, replace(status, started_at=cluster.now - 600 * SECOND))
    cluster.wait(10)
    cluster.follow()
    return task.node_id


def test_message_names_the_service_that_has_taken_all_memory_of_a_node(cluster):
    node = kill_for_memory(cluster, cluster.deploy(spec()))
    assert cluster.watch(60) == ["Problem: service web (out-of-memory)"]
    assert f"{node} ran out of memory, and killed its largest process, in web.1" in cluster.received[0].body
    assert "pyswarm service update --limit-memory SIZE web" in cluster.received[0].body
    assert cluster.watch(960) == ["Resolved: service web (out-of-memory)"]


def test_task_that_exceeds_its_own_memory_limit_once_gives_no_message(cluster):
    limited = spec(resources=ResourceRequirements(limits=Resources(memory_bytes=64 << 20)))
    kill_for_memory(cluster, cluster.deploy(limited))
    assert cluster.watch(960) == []


def report_overloads(cluster: Watched, *overloads: Overload) -> list[Finding]:
    """Let node a report the overloads and their shortages. Return its findings."""
    shortages = tuple(item.resource for item in overloads if item.resource != CPU)
    description = replace(cluster.node("a").description, shortages=shortages, overloads=overloads)
    cluster.change_node("a", description=description)
    return [item for item in of_objects(cluster.store, cluster.now) if item.code is Code.PRESSURE]


def test_messages_name_the_services_that_take_the_memory_and_the_process_ids(cluster):
    memory = Overload(Shortage.MEMORY, cluster.deploy(spec()).id, 3 << 30, 4 << 30)
    of_stack = replace(spec(name="shop_api"), labels={STACK: "shop"})
    pids = Overload(Shortage.PIDS, cluster.deploy(of_stack).id, 7900, 8000)
    report_overloads(cluster, memory)
    assert cluster.watch(30) == ["Problem: node a (pressure)"]
    assert "new tasks last; web has taken 75 % of the memory (3GiB of 4GiB)" in cluster.received[0].body
    assert "pyswarm service update --limit-memory SIZE web" in cluster.received[0].body
    assert cluster.watch(3600) == []
    report_overloads(cluster, memory, pids)
    assert cluster.watch(30) == ["Problem: node a (pressure)"]
    assert "shop_api has taken 99 % of the process ids (7900 of 8000)" in cluster.received[1].body
    assert "SIZE web; give shop_api a limit: use `deploy.resources.limits.pids`" in cluster.received[1].body
    report_overloads(cluster)
    assert cluster.watch(60) == ["Resolved: node a (pressure)"]


def test_pressure_blames_no_service_that_is_small_or_gone_or_has_got_a_limit(cluster):
    plain = "node lacks memory, so it gets new tasks last"
    (found,) = report_overloads(cluster, Overload(Shortage.MEMORY))
    assert found.message == f"{plain}; no service without a limit has a large share of the memory"
    limited = cluster.deploy(spec(resources=ResourceRequirements(limits=Resources(memory_bytes=64 << 20))))
    for service_id in (limited.id, "removed"):
        (found,) = report_overloads(cluster, Overload(Shortage.MEMORY, service_id, 3, 4))
        assert (found.message, found.command) == (plain, "")


@pytest.mark.parametrize(
    ("service", "is_prolonged"),
    [
        (spec(), False),
        (spec(mode=ServiceMode.REPLICATED_JOB), True),
        (spec(restart=RestartPolicy(RestartCondition.NONE)), True),
    ],
    ids=["minutes", "job", "one-shot"],
)
def test_busy_cpus_are_only_a_note_for_minutes_and_for_batch_jobs(cluster, service, is_prolonged):
    (found,) = report_overloads(
        cluster, Overload(CPU, cluster.deploy(service).id, 1_840_000_000, 2 * SECOND, is_prolonged)
    )
    assert found.severity is Severity.NOTE
    assert found.message.endswith("web has taken 92 % of the CPUs (1.8 of 2)")
    assert cluster.watch(900) == []


def test_cpus_that_a_service_saturates_for_an_hour_give_a_late_message_that_hides_no_shortage(cluster):
    busy = Overload(CPU, cluster.deploy(spec()).id, 2 * SECOND, 2 * SECOND, is_prolonged=True)
    report_overloads(cluster, busy)
    assert cluster.watch(590) == []
    assert cluster.watch(30) == ["Problem: node a (pressure)"]
    assert "pyswarm service update --limit-cpu NUMBER web" in cluster.received[0].body
    report_overloads(cluster, busy, Overload(Shortage.MEMORY))
    assert cluster.watch(30) == ["Problem: node a (pressure)"]


def test_receiver_that_is_down_is_a_finding_and_gets_its_messages_later(cluster):
    cluster.error = "connection refused"
    cluster.set_state("a", NodeState.DOWN)
    cluster.watch(30)
    cluster.set_state("a", NodeState.READY)
    cluster.watch(90)
    assert "cannot deliver 2 messages" in next(of_notifiers(cluster.store)).message
    cluster.error = ""
    assert (cluster.watch(10), list(of_notifiers(cluster.store))) == (["Problem: node a", "Resolved: node a"], [])


def test_many_problems_give_a_summary_and_a_full_queue_says_what_it_has_dropped(cluster):
    cluster.enqueue({f"key{number}": Problem(f"service s{number}", findings=[BROKEN]) for number in range(11)})
    assert [message.title for message in cluster.notifier.queue] == ["11 changes"]
    for number in range(MOST_QUEUED + 2):
        cluster.enqueue({f"more{number}": Problem("service s", findings=[BROKEN])})
    assert (
        "3 earlier messages had to be dropped" in with_losses(cluster.notifier.queue[0], cluster.notifier.dropped).body
    )


class OnCall:
    """Keeps the open incidents of an on-call service that gets each message at once."""

    def __init__(self, cluster: Watched) -> None:
        self._cluster = cluster
        self._notifier = cluster.notifier
        self.incidents: set[str] = set()

    def check(self, problems: Iterable[int], stage: int = 0) -> int:
        """Let exactly these problems be due. Return the number of messages."""
        self._cluster.wait(10)
        due = {f"key{number}": Problem(f"s{number}", findings=[BROKEN], stage=stage) for number in problems}
        changed = with_news(self._cluster.store, self._notifier, due, lambda key: key not in due, self._cluster.now)
        for message in changed.queue:
            self.incidents -= set(message.closes)
            (self.incidents.discard if message.is_end else self.incidents.add)(message.key)
        self._notifier = replace(changed, queue=())
        return len(changed.queue)


def test_incident_of_a_summary_lasts_until_its_last_problem_has_ended(cluster):
    service = OnCall(cluster)
    assert (service.check(range(12)), len(service.incidents)) == (1, 1)
    assert (service.check([0]), len(service.incidents)) == (1, 1)
    assert (service.check([]), service.incidents) == (1, set())


def test_summary_closes_the_incidents_that_it_calls_resolved(cluster):
    service = OnCall(cluster)
    service.check(range(6))
    assert (service.check(range(13)), len(service.incidents)) == (7, 13)
    assert (service.check([0, 20]), len(service.incidents)) == (1, 2)
    service.check([])
    assert service.incidents == set()


def test_no_incident_stays_open_after_its_problem_has_got_worse(cluster):
    service = OnCall(cluster)
    service.check(range(11))
    service.check([0], stage=1)
    service.check(range(11), stage=2)
    assert len(service.incidents) == 1
    service.check([])
    assert service.incidents == set()


@pytest.mark.parametrize("stage", ["", "post_start", "pre_stop"])
def test_message_has_no_value_of_a_variable_and_no_active_mention(cluster, stage):
    variables = ("PASSWORD=hunter2 and more",)
    container = ContainerSpec(image="busybox", env=variables)
    if stage:
        hooks = {stage: (Hook(("true",), env=variables),)}
        container = ContainerSpec(image="busybox", run_options=RunOptions(**hooks))
    web = cluster.create(spec(container=container))
    for _ in range(3):
        (task,) = cluster.live(web.id)
        error = "cannot start @everyone \x1b[2J with hunter2 and more"
        cluster.report_status(task.node_id, task.id, TaskStatus(cluster.now, TaskState.REJECTED, err=error))
        cluster.wait(6)
    assert cluster.watch(30) == ["Problem: service web"]
    body = cluster.received[0].body
    assert "with ***" in body
    assert not any(text in body for text in ("hunter2", "@everyone", "\x1b"))


def test_failed_backup_is_reported_once_although_it_is_retried(cluster):
    cluster.add_target()
    cluster.deploy(using(mount(backup="offsite")))
    titles = []
    for _ in range(30):
        if cluster.jobs():
            cluster.respond(None, is_done=True, error=f"no space at {cluster.now // SECOND}")
        titles += cluster.watch(10)
    assert titles == ["Problem: volume data"]


@pytest.mark.parametrize("every", ["1m", "24h"], ids=["standby copy fails", "standby copy is not due"])
def test_failed_backup_is_reported_while_the_standby_node_is_down(cluster, every):
    cluster.add_target()
    cluster.deploy(using(mount(backup="offsite", standby=f"{every} node=b"), placement=Placement(("node.id==a",))))
    cluster.respond(VolumeJobKind.RECEIVE, is_ready=True)
    while cluster.jobs():
        cluster.respond(None)
    assert cluster.volume().standby.place == "b"
    cluster.set_state("b", NodeState.DOWN)
    assert cluster.watch(300) == ["Problem: node b"]
    cluster.command(VolumeAction.BACKUP)
    cluster.respond(VolumeJobKind.BACKUP, is_done=True, error="no space")
    assert cluster.watch(60) == ["Problem: volume data"]
    assert "no space" in cluster.received[-1].body


def test_clone_gets_its_own_message(cluster):
    cluster.set_state("a", NodeState.DOWN)
    cluster.watch(30)
    cluster.change_node("a", clones=("192.0.2.2",))
    assert cluster.watch(30) == ["Problem: node a (clone)"]


def test_expired_certificate_gets_a_second_message_and_an_integer_stage(cluster):
    route = Subject(SubjectKind.ROUTE, "shop.example.com")
    for severity, message in ((Severity.WARNING, "it expires soon"), (Severity.ERROR, "it has expired")):
        finding = Finding(Code.CERTIFICATE, severity, message, subject=route)
        due = problems_in(cluster.store, [finding], cluster.now).by_key
        (problem,) = due.values()
        assert type(problem.stage) is int  # protobuf deprecates a bool in an integer field
        cluster.enqueue(due)
    assert [message.body.splitlines()[0] for message in cluster.notifier.queue] == ["it expires soon", "it has expired"]
