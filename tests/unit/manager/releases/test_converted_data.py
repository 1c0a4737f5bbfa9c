"""Failed releases whose new image has started on a volume for one writer."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.docker.images import cluster_reference
from core.model import Mount, Readiness, ReadyState, ServiceSpec, Task, TaskState
from core.settings.releases import Cause, Revert, Spared, State
from core.settings.sidecars import SIDECAR_OF
from pyswarm.client.texts.releases import ending
from pyswarm.daemon.wire.releases import show_release
from tests.support.memory.releases import server
from tests.support.memory.shop import Shop
from tests.support.memory.stored_images import image_spec, push_to

GOOD = server("stats", "stats:1", needs="wiki")
BAD = server("stats", "fails:2", needs="wiki")


class Wiki(Shop):
    """The program `wiki` converts its data to its own version when it starts, and refuses newer data."""

    def __init__(self, is_built: bool = True, changes_leader: bool = False, name: str = "wiki") -> None:
        super().__init__(changes_leader=changes_leader)
        self._name = name
        self.data_version = 1
        self.converts = True
        self.start_report: dict[str, object] = {"has_written": True, "is_converting": True}
        self.is_slow = False
        self.crashing: set[int] = set()
        self._images = [self._build(number) if is_built else f"wiki:{number}" for number in range(4)]
        assert self.deploy(self.spec(1), server("stats", "stats:1", needs=name)).state == State.SUCCEEDED

    def _build(self, number: int) -> str:
        image = image_spec("shop/wiki", str(number))
        self.write(lambda tx: push_to(tx, image, next(iter(tx.nodes())).id, self.now))
        return cluster_reference(image.name, image.digest)

    def spec(self, version: int, needs: str = "") -> ServiceSpec:
        spec = server(self._name, self._images[version], needs=needs, update=None)
        container = replace(spec.task.container, mounts=(Mount(source="data", target="/data"),))
        return replace(spec, task=replace(spec.task, container=container))

    def versions_started(self) -> list[int]:
        return [self._images.index(image) for name, image in self.started if name == self._name]

    def version_serving(self) -> int:
        (task_id,) = self.serving(self._name)
        return self._images.index(self.task(task_id).spec.container.image)

    def _run_task(self, task: Task) -> None:
        if task.service_name != self._name or task.desired_state is not TaskState.RUNNING:
            super()._run_task(task)
            return
        version = self._images.index(task.spec.container.image)
        if task.status.state < TaskState.STARTING:
            self._start(task, version)
        elif version < self.data_version or version in self.crashing:
            self.report(task.id, TaskState.FAILED, 1)
        elif task.status.state is TaskState.STARTING and not (self.is_slow and version > 1):
            status = replace(task.status, state=TaskState.RUNNING, is_converting=False)
            self.report_status(task.node_id, task.id, status)

    def _start(self, task: Task, version: int) -> None:
        self.started.append((self._name, task.spec.container.image))
        self.report(task.id, TaskState.STARTING)
        if self.converts and version > self.data_version:
            self.data_version = version
            self.report_status(task.node_id, task.id, replace(self.task(task.id).status, **self.start_report))


def spared(release) -> dict[str, str]:
    return {member.name: member.spared for member in release.services if member.spared}


def output(release) -> str:
    return "\n".join(ending(show_release(release, {})))


def time_out(wiki: Wiki, **options):
    wiki.is_slow = True
    release = wiki.deploy(wiki.spec(2), GOOD, timeout=70 * SECOND, **options)
    assert release.cause.code == Cause.DEADLINE
    wiki.is_slow = False
    wiki.run(8)
    return release


@pytest.mark.parametrize("is_built", [False, True])
def test_conversion_goes_on_after_its_release_has_failed(is_built: bool):
    wiki = Wiki(is_built)
    release = time_out(wiki)
    assert (release.state, spared(release)) == (State.FAILED, {"wiki": Spared.DATA})
    assert (wiki.versions_started(), wiki.version_serving()) == ([1, 2], 2)


@pytest.mark.parametrize("is_added", [False, True])
def test_revert_of_a_sidecar_does_not_interrupt_a_conversion(is_added: bool):
    def sidecar(version: int) -> ServiceSpec:
        return server("log", f"log:{version}", update=None, labels={SIDECAR_OF: "wiki"})

    wiki = Wiki(name="shop_wiki")
    if not is_added:
        assert wiki.deploy(wiki.spec(1), sidecar(1)).state == State.SUCCEEDED
    wiki.is_slow = True
    release = wiki.deploy(wiki.spec(2), sidecar(2), timeout=70 * SECOND)
    wiki.is_slow = False
    wiki.run(8)
    assert (wiki.versions_started().count(2), wiki.version_serving()) == (1, 2)
    assert spared(release) == {"shop_wiki": Spared.DATA, "log": Spared.GROUP}
    assert "Not undone: log (its revert would restart a task that is converting its data)" in output(release)


def test_hanging_version_that_has_not_written_is_reverted():
    wiki = Wiki()
    wiki.converts = False
    assert time_out(wiki).state == State.REVERTED
    assert wiki.version_serving() == 1


@pytest.mark.parametrize("report", [{"is_converting": False}, {"readiness": Readiness(ReadyState.WRONG_ADDRESS, 80)}])
def test_broken_version_that_listens_is_not_spared(report):
    wiki = Wiki()
    wiki.start_report |= report
    wiki.is_slow = True
    assert spared(wiki.deploy(wiki.spec(2), GOOD, timeout=70 * SECOND)) == {}


@pytest.mark.parametrize("options", [{"is_safe": False}, {"revert": Revert.ALWAYS}])
def test_conversion_is_not_spared_under_swarm_or_in_a_forced_revert(options):
    assert spared(time_out(Wiki(), **options)) == {}


@pytest.mark.parametrize("is_built", [False, True])
def test_failure_elsewhere_does_not_start_the_old_version_on_converted_data(is_built: bool):
    wiki = Wiki(is_built)
    release = wiki.deploy(wiki.spec(2), BAD)
    assert (release.state, spared(release)) == (State.REVERTED, {"wiki": Spared.DATA})
    assert (wiki.versions_started(), wiki.version_serving()) == ([1, 2], 2)


def test_built_application_with_uploads_is_reverted_with_its_stack():
    wiki = Wiki()
    wiki.converts = False
    release = wiki.deploy(wiki.spec(2), BAD)
    assert (output(release), wiki.version_serving()) == ("Release 2 was reverted: release 1 serves", 1)


@pytest.mark.parametrize("changes_leader", [False, True])
def test_new_version_returns_if_the_old_one_fails_after_an_unnoticed_conversion(changes_leader: bool):
    wiki = Wiki(changes_leader=changes_leader)
    wiki.start_report = {}
    release = wiki.deploy(wiki.spec(2), BAD)
    assert (release.state, spared(release)) == (State.REVERTED, {"wiki": Spared.RETURNED})
    assert (wiki.versions_started(), wiki.version_serving()) == ([1, 2, 1, 2], 2)
    assert wiki.images()["stats"] == "stats:1"


def test_release_fails_if_the_returned_version_fails_too():
    wiki = Wiki()
    wiki.start_report = {}
    wiki.send(wiki.spec(2), BAD)
    while len(wiki.versions_started()) < 3:
        wiki.run(1)
    wiki.crashing = {2}
    release = wiki.finish(2)
    assert (release.state, release.revert_cause.service) == (State.FAILED, "wiki")
    assert wiki.versions_started() == [1, 2, 1, 2]


@pytest.mark.parametrize("is_noticed", [False, True])
def test_new_version_keeps_the_added_service_that_it_depends_on(is_noticed: bool):
    wiki = Wiki()
    wiki.start_report = {"has_written": is_noticed}
    release = wiki.deploy(wiki.spec(2, needs="cache"), server("cache", "cache:1"), server("other", "other:1"), BAD)
    assert spared(release)["cache"] == Spared.NEEDED
    assert (wiki.version_serving(), len(wiki.serving("cache"))) == (2, 1)
    assert "other" not in wiki.images()


def test_rollback_that_fails_on_converted_data_returns_to_the_new_version():
    wiki = Wiki()
    time_out(wiki)
    assert wiki.deploy(is_rollback=True).state == State.REVERTED
    assert wiki.version_serving() == 2


@pytest.mark.parametrize("case", ["timeout", "elsewhere", "crash"])
def test_advice_leads_back_to_the_earlier_version(case: str):
    wiki = Wiki()
    wiki.crashing = {2} if case == "crash" else set()
    release = time_out(wiki) if case == "timeout" else wiki.deploy(wiki.spec(2), BAD)
    number = 1 if case == "elsewhere" else 0
    assert [line.strip() for line in output(release).splitlines() if line.startswith("    ")] == [
        "pyswarm service scale wiki=0",
        "pyswarm volume backups data",
        "pyswarm volume restore data --from SNAPSHOT",
        "pyswarm stack rollback shop 1" if number else "pyswarm stack rollback shop",
    ]
    assert "The changes so far stay" not in output(release)
    service = wiki.named("wiki")
    wiki.update(service.id, replace(service.spec, replicas=0))
    wiki.run(3)
    wiki.data_version = 1
    assert wiki.deploy(is_rollback=True, rollback_to=number).state == State.SUCCEEDED
    assert wiki.version_serving() == 1
