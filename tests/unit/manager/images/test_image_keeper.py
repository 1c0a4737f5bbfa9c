"""The leader's decisions about copies and the clean-up, and what the scheduler and the findings make of images."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.docker.images import MAX_BLOBS, MIN_AGE, PROJECT_PATH, reference_of
from core.errors import FailedPrecondition, ResourceExhausted
from core.model import (
    AcmeSettings,
    Availability,
    Blob,
    Image,
    ImageHolder,
    ImageStatus,
    Node,
    NodeSpec,
    NodeState,
    Placement,
    Platform,
    RouterSpec,
    TaskState,
)
from manager.diagnosis import Code, Severity, of_service
from manager.images import catalog
from manager.images.findings import problem_of
from manager.images.holders import MAX_FAILED, first_copies
from manager.images.keeper import CLEAN_UP_DELAY
from manager.images.orders import order_for, record_status
from manager.images.usage import users_by_image
from manager.routing.settings import change_router
from manager.transactions.nodes import remove_node
from pyswarm.daemon.metrics.images import image_metrics
from tests.support.memory.stored_images import ImageCluster, image_spec, push_to

CLEAN_UP = (MIN_AGE + 2 * CLEAN_UP_DELAY) / SECOND


@pytest.mark.parametrize(
    ("nodes", "holders"),
    [("m1", "m1"), ("m1 a b c", "a b m1"), ("m3 a m1 m2 m4", "m1 m2 m3"), ("m1 a b m2", "a m1 m2")],
)
def test_holders_are_managers_first(nodes, holders):
    cluster = ImageCluster(nodes)
    assert cluster.holders(cluster.push()) == holders


def test_project_files_go_only_to_managers_and_to_nodes_that_could_run_their_service():
    cluster = ImageCluster("m1 a b")
    files = cluster.push(labels={PROJECT_PATH: "./certs"})
    assert (cluster.holders(files), first_copies(cluster.store, cluster.image(files))) == ("m1", 1)
    service = cluster.create(cluster.using(files, placement=Placement(("node.labels.edge==yes",))))
    cluster.settle()
    assert (cluster.holders(files), problem_of(cluster.store, cluster.image(files))) == ("m1", "")
    for labels, holders in (({"edge": "yes"}, "b m1"), ({}, "m1")):
        cluster.change_node("b", spec=NodeSpec(labels=labels))
        cluster.settle()
        cluster.copied(files)
        assert cluster.holders(files) == holders
    cluster.update(service.id, cluster.using(files))
    cluster.settle()
    cluster.copied(files)
    assert cluster.holders(files) == "a b m1"
    cluster.remove_service(service.id)
    cluster.settle()
    assert cluster.holders(files) == "m1"


def test_excluded_node_keeps_project_files_until_another_holder_has_them():
    cluster = ImageCluster("m1 a b c")
    files = cluster.push(labels={PROJECT_PATH: "./certs"})
    on_workers = tuple(ImageHolder(name, cluster.now, is_complete=True) for name in "abc")
    cluster.write(lambda tx: tx.change(cluster.image(files), holders=on_workers))
    cluster.change_leader()
    cluster.settle()
    assert cluster.holders(files) == "a b c m1"
    cluster.copied(files)
    assert cluster.holders(files) == "m1"


def test_holders_of_an_earlier_build_are_preferred():
    cluster = ImageCluster("m1 x y")
    cluster.copied(cluster.push(1))
    cluster.add("a")
    assert cluster.holders(cluster.push(2)) == "m1 x y"


def test_node_of_another_version_holds_copies_only_after_its_upgrade():
    cluster = ImageCluster("m1 old")
    cluster.change_node("old", other_version_since=1)
    image = cluster.push()
    assert (cluster.holders(image), first_copies(cluster.store, cluster.image(image))) == ("m1", 1)
    cluster.change_node("old", other_version_since=0)
    assert (cluster.holders(image), first_copies(cluster.store, cluster.image(image))) == ("m1 old", 2)


def test_down_and_drained_workers_are_avoided():
    cluster = ImageCluster("m1 y z")
    cluster.add("b", state=NodeState.DOWN)
    cluster.add("c", spec=NodeSpec(availability=Availability.DRAIN))
    assert cluster.holders(cluster.push()) == "m1 y z"


def test_holders_are_added_only_after_the_first_copy():
    cluster = ImageCluster("m1 a b")
    cluster.write(lambda tx: catalog.add_image(tx, "new", b"key", image_spec("web", 1), "m1", cluster.now))
    cluster.settle()
    assert cluster.holders("new") == "m1"


@pytest.mark.parametrize("new_leader", [False, True])
def test_joining_node_becomes_a_holder(new_leader):
    cluster = ImageCluster("m1")
    image = cluster.push()
    if new_leader:
        cluster.change_leader()
        cluster.settle()
    for name in "abc":
        cluster.add(name)
    assert cluster.holders(image) == "a b m1"


@pytest.mark.parametrize("failure", ["down", "full", "removed"])
def test_holder_is_replaced(failure):
    cluster = ImageCluster("m1 m2 m3 a")
    cluster.copied(image := cluster.push())
    if failure == "down":
        cluster.set_state("m2", NodeState.DOWN)
    elif failure == "full":
        cluster.copied(image, "m2", error="the disk is full")
    else:
        cluster.write(lambda tx: tx.delete(Node, "m2"))
        cluster.settle()
    assert cluster.holders(image) == ("a m1 m3" if failure == "removed" else "a m1 m2 m3")
    assert problem_of(cluster.store, cluster.image(image)) == ""
    cluster.copied(image)
    assert cluster.holders(image) == "a m1 m3"


def test_last_holder_stays_while_it_is_down():
    cluster = ImageCluster("m1")
    image = cluster.push()
    cluster.set_state("m1", NodeState.DOWN)
    cluster.add("a")
    assert problem_of(cluster.store, cluster.image(image)) == "has no copy that nodes can fetch: host-m1 is down"
    cluster.set_state("m1", NodeState.READY)
    assert cluster.holders(image) == "a m1"


def test_failing_holders_do_not_spread_over_the_cluster():
    cluster = ImageCluster("m1 " + " ".join(f"w{number}" for number in range(30)))
    image = cluster.push()
    for _ in range(10):
        cluster.copied(image, error="no route")
    assert len(cluster.image(image).holders) <= MAX_FAILED + 2


@pytest.mark.parametrize("new_leader", [False, True])
def test_silent_holders_are_replaced_after_a_time_that_grows_with_the_size(new_leader):
    cluster = ImageCluster("m1 m2 m3 a b")
    image = cluster.push()  # 201 MiB, so the limit is 165 s
    cluster.wait(160)
    if new_leader:
        cluster.change_leader()
    assert cluster.holders(image) == "m1 m2 m3"
    cluster.wait(10)
    cluster.copied(image, "a", "b")
    assert cluster.holders(image) == "a b m1"


def test_slow_holders_keep_their_orders_and_get_only_one_replacement_each():
    cluster = ImageCluster("m1 m2 m3 a b c d e")
    first = cluster.image(image := cluster.push()).holders
    cluster.wait(CLEAN_UP)
    assert (cluster.holders(image), cluster.image(image).holders[:3]) == ("a b m1 m2 m3", first)
    cluster.copied(image, "m2", "m3")
    assert cluster.holders(image) == "m1 m2 m3"


def test_joining_node_replaces_a_late_holder():
    cluster = ImageCluster("m1 m2 m3")
    cluster.copied(image := cluster.push(), "m2")
    cluster.wait(600)
    cluster.add("a")
    assert cluster.holders(image) == "a m1 m2 m3"


@pytest.mark.parametrize("use", ["service", "files", "none"])
def test_last_holder_of_a_needed_image_is_removed_only_by_force(use):
    def remove(name: str, force: bool = False) -> None:
        cluster.write(lambda tx: remove_node(tx, name, force, (), cluster.now))

    cluster = ImageCluster("a b c")
    image = cluster.push(labels={PROJECT_PATH: "./html"} if use == "files" else None)
    service = cluster.create(cluster.using(image)) if use != "none" else None
    cluster.settle()
    cluster.copied(image, "b")
    for name in "abc":
        cluster.set_state(name, NodeState.DOWN)
    if use == "files":
        cluster.remove_service(service.id)
    assert not order_for(cluster.store, cluster.image(image), "a").is_last_copy
    remove("b")
    assert [order_for(cluster.store, cluster.image(image), name).is_last_copy for name in "ac"] == [True, False]
    if use != "none":
        with pytest.raises(FailedPrecondition, match=r"node a has the last copy of these images: \S+/web:sha-"):
            remove("a")
    remove("a", force=use != "none")
    remove("c")


def test_status_for_an_earlier_order_is_ignored():
    cluster = ImageCluster("m1 a")
    before = cluster.image(cluster.push())
    cluster.write(lambda tx: record_status(tx, "a", ImageStatus(before.id, before.holders[1].since - 1, True)))
    assert cluster.image(before.id) == before


def test_many_large_images_are_repaired_in_entries_that_fit_the_log():
    cluster = ImageCluster("m1")
    blobs = tuple(Blob(f"sha256:{number:064x}", 1) for number in range(MAX_BLOBS))
    for build in range(40):
        large = replace(image_spec(f"web{build}", build), blobs=blobs)
        cluster.write(lambda tx, large=large: push_to(tx, large, "m1", cluster.now))
    cluster.wait(1)
    cluster.add("a")
    cluster.wait(1)
    assert {cluster.holders(image) for image in cluster.stored()} == {"a m1"}


def test_number_of_images_is_limited(monkeypatch):
    monkeypatch.setattr(catalog, "MAX_IMAGES", 1)
    cluster = ImageCluster("m1")
    assert cluster.push(1) == cluster.push(1)
    with pytest.raises(ResourceExhausted, match="pyswarm image prune"):
        cluster.push(2)


# The clean-up


def test_clean_up_keeps_new_uploads_and_then_five_builds_of_each_name():
    cluster = ImageCluster("m1")
    other, builds = cluster.push(0, "db"), [cluster.push(build) for build in range(8)]
    cluster.push(0)  # an old build becomes the newest
    cluster.wait(MIN_AGE / SECOND - 60)
    assert len(cluster.stored()) == 9
    cluster.wait(CLEAN_UP)
    assert cluster.stored() == {other, builds[0], *builds[4:]}


def test_clean_up_keeps_no_unused_project_files_and_no_unfinished_push():
    cluster = ImageCluster("m1")
    cluster.push(labels={PROJECT_PATH: "./html"})
    cluster.write(lambda tx: catalog.add_image(tx, "new", b"key", image_spec("db", 2), "m1", cluster.now))
    cluster.wait(MIN_AGE / SECOND - 60)
    assert len(cluster.stored()) == 2
    cluster.wait(CLEAN_UP)
    assert cluster.stored() == set()


def test_clean_up_keeps_what_specs_and_tasks_use():
    cluster = ImageCluster("m1")
    _, running, _, previous, current = images = [cluster.push(build) for build in range(5)]
    service = cluster.create(cluster.using(running))
    cluster.run_agents()
    for image in images[2:]:
        cluster.update(service.id, cluster.using(image))
    for task in cluster.tasks(service.id)[1:-1]:
        cluster.report(task.id, TaskState.SHUTDOWN)
    cluster.write(lambda tx: catalog.prune_images(tx, cluster.now, 0, 0))
    users = users_by_image(cluster.store)
    assert {image.id: users[reference_of(image.spec)] for image in cluster.store.all(Image)} == {
        running: ["a task of service web"],
        previous: ["the previous spec of service web"],
        current: ["service web"],
    }
    with pytest.raises(FailedPrecondition, match="is used by a task of service web"):
        cluster.write(lambda tx: catalog.remove_image(tx, running))


def test_clean_up_runs_again_after_the_last_user_is_gone():
    cluster = ImageCluster("m1")
    service = cluster.create(cluster.using(cluster.push(labels={PROJECT_PATH: "."})))
    cluster.wait(3 * CLEAN_UP)
    cluster.remove_service(service.id)
    cluster.run_agents()
    assert cluster.stored()
    cluster.wait(CLEAN_UP_DELAY / SECOND)
    assert not cluster.stored()


# Scheduling, findings and metrics


@pytest.mark.parametrize(
    ("image", "placement", "nodes"),
    [
        ("", "", {"m1", "pi", "graviton"}),
        ("amd64", "", {"m1"}),
        ("arm", "", {"pi"}),
        ("arm64", "arm64", {"graviton"}),
        ("amd64", "arm64", {""}),
    ],
)
def test_tasks_get_only_nodes_with_the_platform_of_the_image(image, placement, nodes):
    cluster = ImageCluster("m1")
    cluster.add("pi", platform=Platform("armv7l", "linux"))
    cluster.add("graviton", platform=Platform("aarch64", "linux"))
    wanted = Placement(platforms=(Platform(placement, "linux"),)) if placement else None
    service = cluster.create(cluster.using(cluster.push(architecture=image), replicas=8, placement=wanted))
    assert {task.node_id for task in cluster.tasks(service.id)} == nodes


@pytest.mark.parametrize(
    ("down", "state", "severity"),
    [
        ("", TaskState.ASSIGNED, None),
        ("m1", TaskState.ASSIGNED, Severity.NOTE),
        ("m1 m2", TaskState.ASSIGNED, Severity.WARNING),
        ("m1 m2 m3", TaskState.RUNNING, Severity.WARNING),
        ("m1 m2 m3", TaskState.ASSIGNED, Severity.ERROR),
    ],
)
def test_missing_copies_are_a_finding(down, state, severity):
    cluster = ImageCluster("m1 m2 m3 w")
    cluster.copied(image := cluster.push())
    for name in down.split():
        cluster.set_state(name, NodeState.DOWN)
    cluster.copied(image, error="the disk is full")
    service = cluster.create(cluster.using(image))
    cluster.report(cluster.tasks(service.id)[0].id, state)
    found = [item for item in of_service(cluster.store, service, cluster.now) if item.code is Code.IMAGE]
    assert [item.severity for item in found] == ([] if severity is None else [severity])
    assert all("host-m1 is down" in item.message for item in found)


def test_metrics_have_one_sample_for_each_name():
    cluster = ImageCluster("m1 a")
    cluster.copied(cluster.push(1))
    cluster.push(2)
    samples = [sample for metric in image_metrics(cluster.store) for sample in metric.samples]
    assert {sample.name: (sample.labels["image"], sample.value) for sample in samples} == {
        "swarm_image_builds": ("web", 2),
        "swarm_image_size_bytes": ("web", (202 << 20) + 1000),
        "swarm_image_copies": ("web", 1),
        "swarm_image_copies_wanted": ("web", 2),
    }


@pytest.mark.parametrize(("suffix", "follows_tag"), [("", True), (":latest", True), ("@{digest}", False)])
def test_image_of_the_dns_job_is_in_use_between_renewals(suffix, follows_tag):
    def push(build: int) -> str:
        return cluster.write(lambda tx: push_to(tx, image_spec("dns-job", build), "m1", cluster.now, "latest"))

    cluster = ImageCluster("m1")
    first = push(1)
    name = "pyswarm.invalid/dns-job" + suffix.format(digest=cluster.image(first).spec.digest)
    cluster.write(lambda tx: change_router(tx, spec=RouterSpec(acme=AcmeSettings(dns_image=name))))
    second = push(2)
    used = second if follows_tag else first
    cluster.wait(1)
    cluster.write(lambda tx: catalog.prune_images(tx, cluster.now, min_age=0, kept_builds=0, with_pushed_tags=True))
    assert cluster.stored() == {used}
    with pytest.raises(FailedPrecondition, match="is used by the DNS-01 job"):
        cluster.write(lambda tx: catalog.remove_image(tx, used))
