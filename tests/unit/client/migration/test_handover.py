"""What `migrate move` and `migrate back` decide from the state of both clusters."""

from collections.abc import Mapping
from typing import Any

import pytest

from core.errors import FailedPrecondition, InvalidArgument, NotFound
from core.settings.labels import STACK
from pyswarm.client.migration import specs
from pyswarm.client.migration.copies import origin
from pyswarm.client.migration.handover import (
    BACK,
    MOVE,
    Direction,
    Step,
    check_links,
    moved_host_ports,
    select,
    steps_of,
)
from pyswarm.client.migration.pins import LABEL, Pins, pinned, pins_of, pins_to, unpinned
from pyswarm.client.migration.places import Places, places_of
from pyswarm.client.migration.remnants import Remnant, remnants
from pyswarm.client.migration.startup import STALL_LIMIT, Startup
from pyswarm.client.migration.state import ClusterState, State
from pyswarm.client.migration.status import status_rows
from pyswarm.client.stopping import resumed, stopped


def volume(source: str = "data", **keys: Any) -> dict[str, Any]:
    return {"Type": "volume", "Source": source, "Target": "/data", **keys}


def with_options(**options: str) -> dict[str, Any]:
    return volume(VolumeOptions={"DriverConfig": {"Name": "local", "Options": options}})


BIND = {"Type": "bind", "Source": "/srv/data", "Target": "/data"}
PER_SLOT = volume("data-{{.Task.Slot}}")


class World:
    """Two clusters on the hosts a, b and c. Swarm's ids of the nodes are sa, sb and sc, and pyswarm's begin with p."""

    def __init__(self) -> None:
        self.state = State(*(self._cluster(prefix) for prefix in "sp"))

    @staticmethod
    def _cluster(prefix: str) -> ClusterState:
        nodes = [
            {
                "ID": prefix + host,
                "Description": {"Hostname": host},
                "Status": {"State": "ready"},
                "Spec": {"Availability": "active"},
            }
            for host in "abc"
        ]
        return ClusterState(f"{prefix}a", nodes, services={}, tasks=[])

    def add(self, name: str, hosts: str, *mounts: Any, network: str = "", **keys: Any) -> World:
        """Add a service that runs in Swarm on `hosts`, and its copy. Its stack is the first letter of its name."""
        task = {
            "ContainerSpec": {"Image": "x", "Mounts": list(mounts)},
            "Networks": [{"Target": network}] * bool(network),
        }
        spec = {"Name": name, "Labels": {STACK: name[0]}, "Mode": {"Replicated": {"Replicas": len(hosts)}}}
        spec |= {"TaskTemplate": task, **keys}
        self.state.swarm.services[name] = {"ID": name, "Spec": spec}
        self.state.own.services[name] = {"ID": name, "Spec": stopped(spec, origin(self.state, name))}
        self.run(self.state.swarm, name, hosts)
        return self

    def run(self, cluster: ClusterState, name: str, hosts: str, state: str = "running") -> None:
        """Replace the service's tasks."""
        cluster.tasks[:] = [task for task in cluster.tasks if task["ServiceID"] != name]
        for slot, host in enumerate(hosts, 1):
            status = {"State": state, "ContainerStatus": {"ContainerID": "c"}}
            task = {"ID": f"{name}{slot}{state}", "CreatedAt": "", "ServiceID": name, "Slot": slot, "Status": status}
            cluster.tasks.append({**task, "NodeID": cluster.node_id[0] + host, "DesiredState": "running"})

    def steps(self, direction: Direction = MOVE) -> list[Step]:
        return steps_of(self.state, direction, list(self.state.swarm.services), ())

    def places(self, direction: Direction = MOVE, homes: Mapping[str, str] = {}, one_way: bool = False) -> Places:
        return places_of(self.state, direction, self.steps(direction), homes, one_way)

    def stop_in_swarm(self) -> None:
        """Do what `move` does until the services have stopped in Swarm."""
        for name, place in self.places(one_way=True).services.items():
            for cluster, pins in zip(self.state, place, strict=True):
                cluster.services[name]["Spec"] = specs.to_stop(cluster.services[name], None, pins, "")
            self.run(self.state.swarm, name, "")

    def moved(self, name: str, hosts: str, state: str = "running") -> World:
        self.stop_in_swarm()
        self.state.own.services[name]["Spec"] = specs.to_start(self.state.own.services[name], "closed")
        self.run(self.state.own, name, hosts, state)
        return self


@pytest.mark.parametrize(
    ("mounts", "keys", "expected"),
    [
        ([], {}, False),
        ([volume(ReadOnly=True), {**BIND, "ReadOnly": True}, volume(""), {"Type": "tmpfs"}], {}, False),
        ([], {"EndpointSpec": {"Ports": [{"PublishedPort": 80}]}}, False),
        ([], {"EndpointSpec": {"Ports": [{"PublishedPort": 80, "PublishMode": "host"}]}}, True),
        ([], {"network": "host"}, True),
        ([volume()], {}, True),
        ([BIND], {}, True),
        ([with_options(type="nfs")], {}, True),
        ([{**BIND, "Source": "/var/run/docker.sock", "ReadOnly": True}], {}, True),
    ],
)
def test_service_stops_first_if_it_must_not_run_twice(mounts: Any, keys: Any, expected: bool) -> None:
    assert World().add("db", "b", *mounts, **keys).steps() == [Step("db", expected, 1, is_prepared=True)]


@pytest.mark.parametrize(
    ("hosts", "mount", "homes", "own", "swarm"),
    [
        ("b", volume(), {"data": "pb"}, (), ("node.hostname==b",)),
        ("b", volume("{{.Service.Name}}"), {"db": "pb"}, (), ("node.hostname==b",)),
        ("bb", PER_SLOT, {"data-1": "pb", "data-2": "pb"}, (), ("node.hostname==b",)),
        ("b", volume(ReadOnly=True), {}, ("node.hostname==b",), ("node.hostname==b",)),
        ("b", BIND, {}, ("node.hostname==b",), ("node.hostname==b",)),
        ("b", with_options(type="none", o="bind", device="/srv"), {}, ("node.hostname==b",), ("node.hostname==b",)),
        ("b", volume("{{.Node.Hostname}}"), {}, ("node.hostname==b",), ("node.hostname==b",)),
        ("ab", volume(), {}, ("node.hostname!=c",), ("node.hostname!=c",)),
        ("abc", volume(), {}, (), ()),
        ("b", with_options(type="nfs"), {}, (), ()),
    ],
)
def test_data_gets_a_home_or_pins(hosts: str, mount: Any, homes: Any, own: Any, swarm: Any) -> None:
    places = World().add("db", hosts, mount).places()
    place = places.services["db"]
    assert (places.homes, place.own.constraints, place.swarm.constraints) == (homes, own, swarm)


@pytest.mark.parametrize("direction", [MOVE, BACK])
def test_pins_survive_while_the_service_is_stopped_in_both_clusters(direction: Direction) -> None:
    world = World().add("db", "b", BIND)
    before = world.places()
    world.stop_in_swarm()
    assert world.places(direction) == before


def test_back_follows_the_home_or_the_running_tasks() -> None:
    def constraints(world: World, **homes: str) -> tuple[str, ...]:
        return world.places(BACK, homes).services["db"].swarm.constraints

    assert constraints(World().add("db", "b", volume()).moved("db", ""), data="pc") == ("node.hostname==c",)
    assert constraints(World().add("db", "b", BIND).moved("db", "c")) == ("node.hostname==c",)
    assert constraints(World().add("db", "ab", volume()).moved("db", "a", "failed")) == ("node.hostname!=c",)
    with pytest.raises(FailedPrecondition, match="cannot tell which nodes have the data of db"):
        constraints(World().add("db", "b", BIND).moved("db", "c", "failed"))


@pytest.mark.parametrize("hosts", ["", "b"])
def test_move_is_the_way_out_if_the_service_does_not_come_up_after_back(hosts: str) -> None:
    world = World().add("db", "b", BIND)
    before, swarm = world.places(), world.state.swarm
    world.stop_in_swarm()
    swarm.services["db"]["Spec"] = specs.to_start(swarm.services["db"], None)
    world.run(swarm, "db", hosts, "failed")
    assert select(world.state, ["d"]) == (["db"], [])
    assert world.places() == before
    world.run(swarm, "db", "c", "failed")
    with pytest.raises(FailedPrecondition, match="cannot tell"):
        world.places()


def test_number_of_replicas_carries_over() -> None:
    world = World().add("web", "ab")
    world.state.swarm.services["web"]["Spec"]["Mode"] = {"Replicated": {"Replicas": 1}}
    assert world.steps()[0].replicas == 1


@pytest.mark.parametrize(
    ("hosts", "mount", "message"),
    [
        ("ab", PER_SLOT, "add --one-way"),
        ("ab", {**BIND, "Source": "/srv/{{.Task.Slot}}"}, "no constraint can keep a slot on its node"),
        ("a", volume("{{.Service.ID}}"), "use a name without ids"),
    ],
)
def test_move_is_refused_if_a_task_could_start_without_its_data(hosts: str, mount: Any, message: str) -> None:
    with pytest.raises(FailedPrecondition, match=message):
        World().add("db", hosts, mount).places()


def test_volumes_of_slots_return_only_from_one_node() -> None:
    world = World().add("db", "ab", PER_SLOT).moved("db", "ab")
    with pytest.raises(FailedPrecondition, match="bring the volumes to one node"):
        world.places(BACK, {"data-1": "pa", "data-2": "pb"})
    assert world.places(BACK, {"data-1": "pb", "data-2": "pb"}).services["db"].swarm.nodes == ("sb",)


def test_gap_in_the_slots_is_refused() -> None:
    world = World().add("db", "aa", PER_SLOT)
    world.state.swarm.tasks[1]["Slot"] = 3
    with pytest.raises(FailedPrecondition, match="has the slots 1, 3"):
        world.places()


def test_one_name_with_different_data_is_refused() -> None:
    with pytest.raises(FailedPrecondition, match="other data under this name"):
        World().add("db", "a", volume()).add("dump", "b", volume(ReadOnly=True)).places()


def test_home_on_another_node_is_not_replaced() -> None:
    with pytest.raises(FailedPrecondition, match=r"its home in pyswarm is c.*volume adopt data --node b"):
        World().add("db", "b", volume()).places(homes={"data": "pc"})


def test_several_replicas_get_pins_even_if_their_volume_has_a_home() -> None:
    places = World().add("db", "bb", volume()).places(homes={"data": "pb"})
    assert places.services["db"].own.constraints == ("node.hostname==b",)


def test_data_on_a_native_node_is_refused() -> None:
    world = World().add("db", "b", volume())
    world.state.own.nodes[1]["Description"]["Engine"] = {"Labels": {"pyswarm.executor": "native"}}
    with pytest.raises(FailedPrecondition, match="on b, where pyswarm has the native executor"):
        world.places()


def test_node_with_data_must_be_usable_in_both_clusters() -> None:
    world = World().add("db", "b", volume())
    world.state.own.nodes[1]["Spec"]["Availability"] = "drain"
    with pytest.raises(FailedPrecondition, match="b, which is not a ready and active node of pyswarm"):
        world.places()
    del world.state.own.nodes[1]
    with pytest.raises(FailedPrecondition, match="b, which is not a ready node of pyswarm"):
        world.places()
    world = World().add("db", "b", volume()).moved("db", "b")
    world.state.own.nodes[1]["Status"]["State"] = "down"
    with pytest.raises(FailedPrecondition, match="db may still run on b, which is down in pyswarm"):
        world.steps(BACK)


@pytest.mark.parametrize("direction", [MOVE, BACK])
def test_database_that_runs_in_both_clusters_is_left_to_the_user(direction: Direction) -> None:
    world = World().add("db", "a", volume())
    world.state.own.services["db"]["Spec"] = resumed(world.state.own.services["db"]["Spec"])
    assert world.steps()[0].is_prepared
    world.run(world.state.own, "db", "b")
    with pytest.raises(FailedPrecondition, match="db runs in both clusters"):
        world.steps(direction)


def test_move_needs_a_current_copy_and_running_tasks() -> None:
    world = World().add("web", "ab")
    with pytest.raises(InvalidArgument, match="--stop-first db: choose one of web"):
        steps_of(world.state, MOVE, ["web"], ["db"])
    world.state.swarm.services["web"]["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "y"
    with pytest.raises(FailedPrecondition, match="web has changed in Swarm"):
        world.steps()
    del world.state.own.services["web"]
    with pytest.raises(FailedPrecondition, match="no copy of web"):
        world.steps()
    world.run(world.state.swarm, "web", "a")
    with pytest.raises(FailedPrecondition, match="only 1 of 2 tasks of web run"):
        world.steps()


def test_jobs_and_finished_services_are_not_started_again() -> None:
    world = World().add("db", "a").add("dump", "a", Mode={"ReplicatedJob": {}}).add("done", "a").add("dead", "a")
    world.run(world.state.swarm, "done", "a", "complete")
    world.run(world.state.swarm, "dead", "a", "failed")
    assert select(world.state, ["d"]) == (["db", "dead"], ["dump", "done"])
    with pytest.raises(NotFound, match="no stack x"):
        select(world.state, ["x"])
    with pytest.raises(NotFound, match="db is a service, and moves only with its stack: name d"):
        select(world.state, ["db"])


def test_stacks_that_share_a_network_or_data_must_move_together() -> None:
    world = World().add("a", "a", network="n").add("b", "a", volume(), network="n").add("c", "a", volume())
    world.add("d", "a", network="other")
    with pytest.raises(FailedPrecondition, match=r"shares the network n.*`pyswarm migrate move a b c`"):
        check_links(world.state, MOVE, ["a"])
    assert check_links(world.state, MOVE, ["a", "b", "c"]) == []
    world.add("job", "a", volume(), Mode={"ReplicatedJob": {}})
    with pytest.raises(FailedPrecondition, match="job stays in Swarm, and writes to data"):
        check_links(world.state, MOVE, ["a", "b", "c"])


def test_pins_leave_the_users_constraints() -> None:
    spec = {"Name": "db", "Labels": {}, "TaskTemplate": {"Placement": {"Constraints": ["node.id!=a"]}}}
    twice = pinned(pinned(spec, Pins(("b",), ("node.id==b",))), Pins(("c",), ("node.id!=a", "node.id!=b")))
    assert twice["TaskTemplate"]["Placement"]["Constraints"] == ["node.id!=a", "node.id!=b"]
    assert unpinned(twice) == spec


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"Nodes":[1],"Constraints":[]}', '{"Nodes":{},"Constraints":[]}'])
def test_damaged_label_of_pins_is_refused(text: str) -> None:
    with pytest.raises(FailedPrecondition, match="is damaged"):
        pins_of({"Name": "db", "Labels": {LABEL: text}})


def test_container_counts_even_if_swarm_has_deleted_or_rejected_its_task() -> None:
    world = World().add("db", "b", volume())
    (step,), swarm = world.steps(), world.state.swarm

    def found(state: str, service: str = "db") -> list[Remnant]:
        return list(remnants(swarm, step, {"sb": [{"TaskID": "db1rejected", "Service": service, "State": state}]}))

    assert found("running", "other") == [Remnant("sb", is_last=False)]
    world.run(swarm, "db", "")
    assert (found("running"), found("created")) == ([Remnant("sb", True)], [Remnant("sb", False)])
    world.run(swarm, "db", "b", "rejected")
    assert (found("running"), found("created")) == ([Remnant("sb", True)], [])


def test_startup_is_done_when_the_same_tasks_have_run_for_a_while() -> None:
    world, startup = World().add("web", "ab"), Startup(["web"], "Swarm", stable=3)
    assert not startup.report(world.state.swarm, 10).done
    world.state.swarm.tasks[0]["ID"] = "replacement"
    assert [startup.report(world.state.swarm, now).done for now in (12, 14, 15)] == [False, False, True]


def test_failures_count_only_after_the_other_services_have_started() -> None:
    world, startup = World().add("db", "a").add("worker", "a"), Startup(["db", "worker"], "Swarm")
    swarm = world.state.swarm

    def error_after_failure(number: int) -> str:
        world.run(swarm, "worker", "a", "failed")
        swarm.tasks[-1] |= {"ID": str(number), "Status": {"State": "failed", "Err": "exit 1"}}
        return startup.report(swarm, number * 5).error

    world.run(swarm, "db", "a", "starting")
    startup.report(swarm, 0)
    assert not any(map(error_after_failure, range(10)))
    world.run(swarm, "db", "a")
    errors = list(map(error_after_failure, range(10, 13)))
    assert errors == ["", "", "worker: 0 of 1 tasks run in Swarm: exit 1"]


def test_startup_fails_if_no_node_takes_a_task() -> None:
    world, startup = World().add("web", "a"), Startup(["web"], "Swarm")
    world.run(world.state.swarm, "web", "a", "pending")
    assert [bool(startup.report(world.state.swarm, now).error) for now in (0, 1, STALL_LIMIT + 1)] == [0, 0, 1]


def test_pin_uses_the_id_of_a_node_whose_hostname_is_not_unique() -> None:
    hostnames = {"1": "a", "2": "A", "3": "c", "4": "4", "5": "e"}
    assert pins_to(["1"], hostnames, is_global=False).constraints == ("node.id==1",)
    assert pins_to(["1", "5"], hostnames, is_global=False).constraints == (
        "node.hostname!=c",
        "node.id!=2",
        "node.id!=4",
    )


@pytest.mark.parametrize(
    ("mode", "hosts", "warns"), [("host", "bc", True), ("host", "ba", False), ("ingress", "bc", False)]
)
def test_ports_in_mode_host_on_other_machines_are_reported(mode: str, hosts: str, warns: bool) -> None:
    world = World().add("web", "ab", EndpointSpec={"Ports": [{"PublishMode": mode}]})
    world.run(world.state.own, "web", hosts)
    assert ("are now on b, c, and no longer on a" in moved_host_ports(*world.state, "web")) is warns
    del world.state.own.services["web"]  # as in `back` after `stack rm`
    assert not moved_host_ports(*reversed(world.state), "web")


def test_status_shows_two_writers() -> None:
    world = World().add("db", "b", volume()).add("web", "b")
    for name, service in world.state.own.services.items():
        service["Spec"] = resumed(service["Spec"])
        world.run(world.state.own, name, "b")
    assert [row[4] for row in status_rows(world.state)] == ["WRITES DATA IN BOTH", "active in both"]
