"""Clusters with managers of released versions and of the current version, and the state and backups of releases."""

from pathlib import Path
from typing import Any

import pytest

from pyswarm.client.errors import ApiError
from tests.support.servers.versions import (
    PROJECT,
    RELEASE_0_1,
    RELEASE_0_2,
    RELEASES,
    Daemon,
    Release,
    daemons,
    unpack,
)
from tests.support.waiting import wait_for

pytestmark = pytest.mark.timeout(900)
NEWER = {"Privileges": {"NoNewPrivileges": True}}
"""A container setting that the first release does not have."""
OLDER_RELEASES = [pytest.param(release, marks=pytest.mark.nightly) for release in RELEASES[:-1]]


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack(RELEASE_0_1, tmp_path_factory.mktemp("released"))


def create(manager: Daemon, name: str, **container: Any) -> None:
    template = {"ContainerSpec": {"Image": "busybox", "Env": [f"BY={manager.name}"], **container}}
    spec = {"Name": name, "Labels": {"by": manager.name}, "TaskTemplate": template}
    manager.client.post("/services/create", {**spec, "Mode": {"Replicated": {"Replicas": 1}}})


def services(manager: Daemon) -> dict[str, Any]:
    return {service["Spec"]["Name"]: service for service in manager.client.get("/services")}


def pass_leadership(leader: Daemon, to: Daemon, other: Daemon) -> None:
    """Restart `leader` so that `to` is elected. `other` lacks a log entry, so it cannot win the election."""
    other.stop()
    create(leader, f"while-{other.name}-is-down-for-{to.name}")
    leader.stop()
    other.start()
    wait_for(f"{to.name} leads", to.leads)
    leader.start()
    wait_for("all managers are reachable", lambda: reachable(to) == {leader.name, to.name, other.name})


def reachable(manager: Daemon) -> set[str]:
    """Return the names of the managers that `manager` can reach."""
    return {name for name, status in manager.managers().items() if status["Reachability"] == "reachable"}


def test_no_service_is_lost_while_old_and_new_managers_lead_in_turn(tmp_path: Path, released: Path) -> None:
    with daemons(tmp_path, old=released, new1=PROJECT, new2=PROJECT) as managers:
        old, new1, new2 = managers
        old.init()
        new1.join(old)
        new2.join(old)

        expected = set()
        for leader, to, other in ((old, new1, new2), (new1, new2, old), (new2, None, None)):
            wait_for(f"{leader.name} leads", leader.leads)
            for manager in managers:
                name = f"{manager.name}-under-{leader.name}"
                create(manager, name)
                expected.add(name)
            for manager in (new1, new2):
                with pytest.raises(ApiError, match=r"container\.privileges cannot be stored") as refusal:
                    create(manager, "newer", **NEWER)
                assert (old.addr if leader is old else "Update pyswarm on old") in str(refusal.value)
            if to is not None:
                pass_leadership(leader, to, other)

        stored = services(new2)
        assert expected <= stored.keys()
        assert "newer" not in stored
        assert services(old) == services(new1) == stored

        old.stop()
        old.source = PROJECT
        old.start()
        wait_for("the newer field is accepted", lambda: accepts(new1, "newer", **NEWER))
        wait_for("all managers have the new service", lambda: all("newer" in services(manager) for manager in managers))
        assert services(old) == services(new1) == services(new2) == {**stored, "newer": services(new2)["newer"]}
        container = services(old)["newer"]["Spec"]["TaskTemplate"]["ContainerSpec"]
        assert container["Privileges"]["NoNewPrivileges"] is True


def accepts(manager: Daemon, name: str, **container: Any) -> bool:
    try:
        create(manager, name, **container)
    except ApiError:
        return False
    return True


def refusal_of(manager: Daemon, name: str) -> str:
    """Return the error with which `manager` refuses to create a service. Fail the test if it creates the service."""
    with pytest.raises(ApiError) as refusal:
        create(manager, name)
    return str(refusal.value)


@pytest.mark.nightly
def test_manager_of_first_release_cannot_join_or_run_in_a_newer_cluster(tmp_path: Path, released: Path) -> None:
    with daemons(tmp_path, new1=PROJECT, new2=PROJECT, old=released) as (new1, new2, old):
        new1.init()
        assert "too old for this cluster's data" in old.join(new1, check=False)

        new2.join(new1)
        new2.stop()
        new2.source = released
        new2.start()
        wait_for("new1 leads", new1.leads)
        # The first release does not support networks. So it stops at the first log entry with a network.
        # It then restarts its manager, and a request during such a start fails with another message.
        wait_for("new2 has stopped", lambda: "the manager on this node has stopped" in refusal_of(new2, "web"))


@pytest.mark.nightly
def test_volumes_are_adopted_once_the_managers_of_0_2_are_updated(tmp_path: Path) -> None:
    last = unpack(RELEASE_0_2, tmp_path / "released")
    with daemons(tmp_path, old=last, new1=PROJECT, new2=PROJECT) as managers:
        old, new1, new2 = managers
        old.init()
        new1.join(old)
        new2.join(old)
        new1.pyswarm("node", "update", "--availability", "drain", "old")  # its simulated containers end with its daemon
        create(old, "db", Mounts=[{"Type": "volume", "Source": "data", "Target": "/data"}])
        assert old.addr in new1.pyswarm("update", "--volume-placement", "pin", check=False)
        local = ("service", "create", "--detach", "--no-resolve-image", "--publish", "127.0.0.1:80:80", "busybox")
        assert "would open it on all addresses" in new1.pyswarm("--host", old.client.host, *local, check=False)
        assert "host_ip cannot be stored" in new1.pyswarm(*local, check=False)
        sized = ("service", "create", "--detach", "--no-resolve-image", "--shm-size", "1g", "busybox")
        assert "RunOptions, but the daemon" in new1.pyswarm("--host", old.client.host, *sized, check=False)
        assert "run_options cannot be stored" in new1.pyswarm(*sized, check=False)
        routed = ("service", "create", "--detach", "--no-resolve-image", "--route", "a.test:80", "busybox")
        assert "has a route, but the daemon" in new1.pyswarm("--host", old.client.host, *routed, check=False)
        assert "has no routes" in new1.pyswarm("--host", old.client.host, "route", "ls", check=False)
        assert "a route cannot be stored" in new1.pyswarm(*routed, check=False)

        pass_leadership(old, new1, new2)
        assert "Update pyswarm on old" in new1.pyswarm(*routed, check=False)
        assert "Update pyswarm on old" in new1.pyswarm(*local, check=False)
        assert "Update pyswarm on old" in new1.pyswarm("update", "--volume-placement", "pin", check=False)
        create(new1, "cache", Mounts=[{"Type": "volume", "Source": "cached", "Target": "/data"}])
        before = wait_for("all tasks run", lambda: running_tasks(old))
        assert services(old) == services(new1)
        assert new1.client.get("/pyswarm/volumes") == []

        old.stop()
        old.source = PROJECT
        old.start()
        wait_for("both volumes have a home", lambda: len(homes(new1)) == 2)
        assert homes(new1) == {"data": before["db"]["NodeID"], "cached": before["cache"]["NodeID"]}
        assert {volume["Placement"] for volume in new1.client.get("/pyswarm/volumes")} == {"prefer"}
        new1.pyswarm("update", "--volume-placement", "pin")
        assert {volume["Placement"] for volume in old.client.get("/pyswarm/volumes")} == {"pin"}


def running_tasks(manager: Daemon) -> dict[str, Any]:
    """Return the running task of each service, by the service's name. Return nothing while a service has none."""
    names = {service["ID"]: name for name, service in services(manager).items()}
    tasks = manager.client.get("/tasks", {"filters": {"desired-state": {"running": True}}})
    found = {names[task["ServiceID"]]: task for task in tasks if task["Status"]["State"] == "running"}
    return found if len(found) == len(names) else {}


def homes(manager: Daemon) -> dict[str, str]:
    return {volume["Name"]: volume["NodeID"] for volume in manager.client.get("/pyswarm/volumes") if volume["NodeID"]}


@pytest.mark.parametrize("release", [*OLDER_RELEASES, RELEASES[-1]], ids=str)
def test_state_and_backup_of_a_release_are_read(tmp_path: Path, release: Release) -> None:
    backup = (str(tmp_path / "backup"), "--passphrase-file", "-")
    passphrase = "correct horse battery staple"
    with daemons(tmp_path, old=unpack(release, tmp_path / "released"), new=PROJECT) as (old, new):
        old.init()
        create(old, "db", Mounts=[{"Type": "volume", "Source": "data", "Target": "/data"}])
        spec = services(old)["db"]["Spec"]
        old.pyswarm("backup", *backup, stdin=passphrase)
        old.stop()

        new.pyswarm("restore", "--advertise-addr", new.addr, "--listen-addr", new.addr, *backup, stdin=passphrase)
        old.source = PROJECT
        old.start()
        for manager in (old, new):
            wait_for(f"{manager.name} leads", manager.leads)
            assert services(manager)["db"]["Spec"] == spec
            pins = "VolumePlacement" in manager.client.get("/swarm")["Spec"]
            assert pins == (release.level >= 5), "only clusters that 0.3 or later has created pin volumes"
