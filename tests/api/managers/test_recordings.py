"""This version opens the files of each earlier version, and restores its backup. tests/README.md explains both."""

from collections.abc import Collection
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

import pytest

from core.model import Certificate, Notifier
from manager.state.backup import read_copy
from manager.state.store.kinds import KINDS
from tests.support.processes.watched_daemon import imports_on_loop
from tests.support.recordings import scenario
from tests.support.recordings.comparison import MISSING, Difference, differences
from tests.support.recordings.nodes import MANAGER, PASSPHRASE, STACK, WORKER, RecordedNode, Shown
from tests.support.recordings.opening import opened, restored
from tests.support.recordings.recorder import record
from tests.support.recordings.recording import RECORDINGS, Recording
from tests.support.waiting import wait_for

pytestmark = pytest.mark.timeout(300)
each_recording = pytest.mark.parametrize("recording", RECORDINGS, ids=str)

ADDED_KINDS = {
    "0.1.0": "cluster node service task secret config",
    "0.1.0-format-3": "network",
    "0.2.0": "attached_container",
    "0.3.0": "volume backup_target image path router certificate",
    "0.4.0": "release notifier team user gateway",
    "0.6.0": "environment",
    "unreleased": "",
}
"""The kinds of stored objects, by the first recording whose API showed them."""

MAY_DIFFER = (
    # Migrations and the nodes' reports write objects.
    "*.Version.Index",
    "*.UpdatedAt",
    # The upgrade itself.
    "cluster.FeatureLevel",
    "node.Description.PyswarmVersion",
    # The test's port and file system, and what the nodes report about their present state.
    "node.ManagerStatus.Addr",
    "node.Status.Message",
    "volume.Size",
    "image.Holders.Error",
    "image.Holders.State",
    "image.Problem",
    # These are computed for each request, from the tasks and the time.
    "release.Services.Findings*",
    "release.Services.Progress",
    "route.Findings*",
)
"""Patterns for the places at which this version may show other values."""
MAY_DIFFER_AFTER_RESTORE = (
    # A restore removes all nodes and tasks, and what depends on them.
    "node",
    "task",
    "attached_container.Info.Host IP",
    "gateway.Link",
    "image.Holders",
    "image.WantedCopies",
    "volume.NodeState",
    "volume.Problems",
    # It revokes all tokens.
    "cluster.JoinTokens.*",
    "user.Tokens",
)
_RENEWED = ("Chain", "Fingerprint", "NotBefore", "NotAfter", "RenewAt", "State")


def has_passed(time: str) -> bool:
    return datetime.fromisoformat(time) < datetime.now(UTC)


def is_expected(difference: Difference, recorded: Shown) -> bool:
    """Return whether time, or the first work of a new leader, explains the difference."""
    item = recorded[difference.key]
    kind, _, field = difference.place.partition(".")
    if kind == "task" and field == "Status.Timestamp":  # the scheduler tries again
        return item["Status"]["State"] == "pending"
    if kind == "user" and field == "Tokens":
        return all(has_passed(token["ExpiresAt"]) for token in item["Tokens"])
    if kind == "certificate" and field in _RENEWED:
        return has_passed(item["RenewAt"])
    if kind == "route" and field == "Certificate.NotAfter":
        return any(has_passed(certificate["RenewAt"]) for certificate in objects_of("certificate", recorded))
    if kind == "config" and not field:  # it has become a release
        return item["Spec"]["Name"] == f"{STACK}.before-last-change"
    return False


def objects_of(kind: str, shown: Shown) -> list[Any]:
    return [item for key, item in shown.items() if key.startswith(f"{kind}/")]


def unexpected(recorded: Shown, shown: Shown, patterns: Collection[str]) -> list[Difference]:
    return [
        difference
        for difference in differences(recorded, shown)
        if not any(fnmatchcase(difference.place, pattern) for pattern in patterns)
        and not is_expected(difference, recorded)
    ]


def run_task_on_each_node(manager: RecordedNode) -> str:
    """Wait until the leader and the agents have done their first work. Return the id of the service that shows it."""
    scenario.create_service(manager, "probe", "busybox", Mode={"Global": {}})
    service_id = manager.get("/services/probe")["ID"]
    count = len(manager.get("/nodes"))
    wait_for("each node runs a new task", lambda: len(running_tasks(manager, service_id)) == count)
    return service_id


def running_tasks(manager: RecordedNode, service_id: str) -> list[Any]:
    tasks = manager.get("/tasks")
    return [task for task in tasks if (task["ServiceID"], task["Status"]["State"]) == (service_id, "running")]


def check_images(shown: Shown) -> None:
    """Check that the manager has each image's blobs. No other node can copy them."""
    for image in objects_of("image", shown):
        assert [holder["State"] for holder in image["Holders"]].count("complete") == 1


def check_confidential_values(manager: RecordedNode, recording: Recording) -> None:
    """Check what the API never shows."""
    store = read_copy(manager.back_up(), PASSPHRASE)
    for secret in objects_of("secret", recording.shown):
        stored = store.secret(secret["ID"])
        assert stored.spec.data == scenario.data_of(secret["Spec"]["Name"], secret.get("Revision", 1))
    for notifier in objects_of("notifier", recording.shown):
        assert store.get(Notifier, notifier["ID"]).spec.url == scenario.NOTIFIER_URL
    for certificate in objects_of("certificate", recording.shown):
        assert b"PRIVATE KEY" in store.get(Certificate, certificate["ID"]).key


def check_plan(manager: RecordedNode, recording: Recording) -> None:
    """Check that the recorded stack's file needs no change."""
    flags = ("--resolve-image=never", "--compose-file=-")
    plan = manager.pyswarm("stack", "plan", *flags, STACK, stdin=scenario.stack_file(2), check=False)
    if recording.name == "0.4.0":  # its policy `safe` set fewer labels
        assert [line for line in plan.splitlines() if "service" in line] == ["~ service shop_web: restarts no task"]
    else:
        assert "No changes." in plan


def check_rollback(manager: RecordedNode) -> None:
    """Check that the stack returns to its first version."""

    def variables() -> list[list[str]]:
        return [task["Spec"]["ContainerSpec"]["Env"] for task in running_tasks(manager, service_id)]

    service_id = manager.get(f"/services/{STACK}_web")["ID"]
    assert variables() == [["VERSION=2"]] * 2
    manager.post(f"/pyswarm/stacks/{STACK}/rollback", {})
    wait_for("a task of the first version runs", lambda: ["VERSION=1"] in variables())


def can_roll_back(recording: Recording) -> bool:
    names = [config["Spec"]["Name"] for config in objects_of("config", recording.shown)]
    return "release" in recording.kinds or f"{STACK}.before-last-change" in names


@each_recording
def test_nodes_open_their_files_and_keep_each_object(tmp_path: Path, recording: Recording) -> None:
    with opened(recording, tmp_path) as manager:
        probe_id = run_task_on_each_node(manager)
        shown = manager.show(recording.kinds)
        assert unexpected(recording.shown, shown, MAY_DIFFER) == []
        tasks = {task["ID"] for task in objects_of("task", shown) if task["ServiceID"] != probe_id}
        assert tasks == {task["ID"] for task in objects_of("task", recording.shown)}
        check_images(shown)
        check_confidential_values(manager, recording)
        if can_roll_back(recording):
            check_plan(manager, recording)
            check_rollback(manager)


@each_recording
@pytest.mark.release
def test_backup_is_restored_with_each_object(tmp_path: Path, recording: Recording) -> None:
    with restored(recording, tmp_path) as manager:
        run_task_on_each_node(manager)
        shown = manager.show(recording.kinds)
        assert unexpected(recording.shown, shown, (*MAY_DIFFER, *MAY_DIFFER_AFTER_RESTORE)) == []
        check_images(shown)
        check_confidential_values(manager, recording)


def test_each_recording_has_all_kinds_of_its_version() -> None:
    expected = set()
    for recording in RECORDINGS:
        expected |= set(ADDED_KINDS.get(recording.name, "").split())
        assert set(recording.kinds) - {"route"} == expected, recording
    assert expected | set(ADDED_KINDS["unreleased"].split()) == KINDS.keys()


def test_comparison_finds_a_lost_object_a_lost_key_and_a_changed_value() -> None:
    recorded = {"team/a": {"ID": "a"}, "service/b": {"Spec": {"Name": "web", "Env": ["A=1"]}, "UpdatedAt": "then"}}
    shown = {"service/b": {"Spec": {"Env": ["A=2"], "Added": True}, "UpdatedAt": "now"}, "service/c": {}}
    assert unexpected(recorded, shown, MAY_DIFFER) == [
        Difference("team", "team/a", {"ID": "a"}, MISSING),
        Difference("service.Spec.Name", "service/b", "web", MISSING),
        Difference("service.Spec.Env", "service/b", "A=1", "A=2"),
    ]


@pytest.mark.release
@pytest.mark.root
@pytest.mark.programs("restic")
def test_recorder_records_each_kind_and_no_daemon_imports_on_its_loop(tmp_path: Path) -> None:
    recording = Recording("new", tmp_path)
    record(recording, tmp_path)
    assert set(recording.kinds) >= KINDS.keys()
    assert [imports_on_loop((tmp_path / name / "log").read_text()) for name in (MANAGER, WORKER)] == [[], []]
