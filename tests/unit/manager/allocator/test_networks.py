"""Allocation of subnets, virtual IPs and the addresses of tasks."""

from dataclasses import replace

from core.model import (
    Cluster,
    EndpointMode,
    Meta,
    Network,
    NetworkReference,
    NetworkSpec,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Service,
    ServiceSpec,
    Subnet,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from manager.allocator import Allocator
from manager.allocator.networks import FIRST_VNI
from tests.support.memory.stage import Stage
from tests.unit.manager.allocator.networks import INGRESS, network, put, service, subnets, virtual_ips

SMALL = Subnet("192.168.7.0/29")
"""A subnet with five addresses for services and tasks: 192.168.7.2 to 192.168.7.6."""


def tasks(owner: Service, *task_ids: str) -> list[Task]:
    return [Task(id=task_id, service_id=owner.id, spec=owner.spec.task) for task_id in task_ids]


def update(stage: Stage, new: Service) -> None:
    stage.put(replace(stage.service(new.id), spec=new.spec))
    stage.run()


def end(stage: Stage, *task_ids: str) -> None:
    for task_id in task_ids:
        stage.tx.update(replace(stage.task(task_id), status=TaskStatus(state=TaskState.COMPLETE)))
    stage.run()


def addresses(stage: Stage, task_id: str) -> list[str]:
    return [item.address for item in stage.task(task_id).addresses]


def change_leader(stage: Stage) -> Stage:
    """Return a stage with the same objects and the allocator of a new leader."""
    successor = Stage(Allocator())
    successor.tx = stage.tx
    successor.run()
    return successor


def test_network_gets_subnet_gateway_and_vni():
    stage = Stage(Allocator())
    put(stage, network("a"), network("b"))
    a, b = (stage.tx.network(network_id) for network_id in "ab")
    assert (a.subnets, a.vni) == ((Subnet("10.0.0.0/24", "10.0.0.1"),), FIRST_VNI)
    assert (b.subnets, b.vni) == ((Subnet("10.0.1.0/24", "10.0.1.1"),), FIRST_VNI + 1)


def test_service_and_its_tasks_get_addresses_in_each_network():
    stage = Stage(Allocator())
    web = service("web", "a", "b")
    put(stage, network("a"), network("b"), web, *tasks(web, "t"))
    assert virtual_ips(stage, "web") == {"a": "10.0.0.2/24", "b": "10.0.1.2/24"}
    assert addresses(stage, "t") == ["10.0.0.3/24", "10.0.1.3/24"]
    assert stage.task("t").status.state is TaskState.PENDING


def test_subnet_of_a_spec_is_never_assigned_to_another_network():
    stage = Stage(Allocator())
    put(stage, network("own", Subnet("10.0.1.128/25")), network("a"), network("b"))
    assert [subnets(stage, name) for name in ("own", "a", "b")] == [["10.0.1.128/25"], ["10.0.0.0/24"], ["10.0.2.0/24"]]


def test_network_with_an_overlapping_subnet_has_an_error_until_the_subnet_is_free():
    stage = Stage(Allocator())
    put(stage, network("a"), network("own", Subnet("10.0.0.0/16")))
    assert subnets(stage, "own") == []
    assert stage.tx.network("own").error == (
        "subnet 10.0.0.0/16 overlaps with the subnet of network a: choose another subnet, or remove that network"
    )
    stage.remove(Network, "a")
    stage.run()
    assert (subnets(stage, "own"), stage.tx.network("own").error) == (["10.0.0.0/16"], "")


def test_subnets_are_parts_of_the_clusters_address_pools():
    stage = Stage(Allocator())
    pools = Cluster(id="c", address_pools=("172.30.0.0/23", "172.20.5.0/24"), subnet_size=24)
    put(stage, pools, INGRESS, network("a"), network("b"), network("c"))
    assert [subnets(stage, name) for name in ("ingress", "a", "b", "c")] == [
        ["172.30.0.0/24"],
        ["172.30.1.0/24"],
        ["172.20.5.0/24"],
        [],
    ]
    assert stage.tx.network("c").error.startswith(
        "no free subnet is left in the cluster's address pools (172.30.0.0/23, 172.20.5.0/24)"
    )
    stage.remove(Network, "a")
    stage.run()
    assert subnets(stage, "c") == ["172.30.1.0/24"]


def test_released_subnet_is_not_reused_at_once():
    stage = Stage(Allocator())
    put(stage, network("a"), network("b"))
    stage.remove(Network, "b")
    put(stage, network("c"))
    assert subnets(stage, "c") == ["10.0.2.0/24"]


def host(node_id: str, *subnets: str) -> Node:
    return Node(id=node_id, description=NodeDescription(host_subnets=subnets))


def test_automatic_subnet_overlaps_with_no_subnet_of_a_host():
    stage = Stage(Allocator())
    office, cloud = host("office", "10.0.1.0/24", "10.255.0.0/20"), host("cloud", "10.0.0.0/24", "10.0.0.128/25")
    put(stage, office, cloud, INGRESS, network("a"))
    assert (subnets(stage, "a"), subnets(stage, "ingress")) == (["10.1.0.0/24"], ["10.254.0.0/16"])


def test_network_gets_a_subnet_when_a_host_no_longer_uses_it():
    stage = Stage(Allocator())
    put(stage, host("n", "10.0.0.0/8"), network("a"))
    assert "networks and the nodes' hosts use all subnets" in stage.tx.network("a").error
    put(stage, host("n", "10.0.0.0/16"))
    assert subnets(stage, "a") == ["10.1.0.0/24"]


def test_automatic_subnet_contains_no_address_of_a_node():
    stage = Stage(Allocator())
    nodes = [Node(id=address, status=NodeStatus(addr=address)) for address in ("10.0.0.7", "10.0.1.9", "10.255.3.1")]
    put(stage, *nodes, INGRESS, network("a"))
    assert (subnets(stage, "a"), subnets(stage, "ingress")) == (["10.1.0.0/24"], ["10.254.0.0/16"])


def test_gateway_and_reserved_addresses_in_ip_range_are_not_assigned():
    stage = Stage(Allocator())
    own = Subnet("10.5.0.0/24", "10.5.0.17", "10.5.0.16/29", {"printer": "10.5.0.18"})
    web = service("web", "own")
    put(stage, network("own", own), web, *tasks(web, "a", "b", "c", "d", "e", "f"))
    assert virtual_ips(stage, "web") == {"own": "10.5.0.16/24"}
    given = [addresses(stage, task_id) for task_id in "abcdef"]
    assert given == [*([f"10.5.0.{number}/24"] for number in range(19, 24)), []]


def test_ipv4_and_ipv6_addresses_have_the_same_position_in_their_subnets():
    stage = Stage(Allocator())
    web = service("web", "own")
    own = NetworkSpec(name="own", ipv6=True, subnets=(Subnet("fd00:1::/64", "fd00:1::3"), Subnet("10.5.0.0/24")))
    put(stage, Network(id="own", spec=own), web, *tasks(web, "t"))
    assert [(item.subnet, item.gateway) for item in stage.tx.network("own").subnets] == [
        ("10.5.0.0/24", "10.5.0.1"),
        ("fd00:1::/64", "fd00:1::3"),
    ]
    virtual = [item.address for item in stage.service("web").endpoint.virtual_ips]
    assert (virtual, addresses(stage, "t")) == (["10.5.0.2/24", "fd00:1::2/64"], ["10.5.0.4/24", "fd00:1::4/64"])
    successor = change_leader(stage)
    end(successor, "t")
    put(successor, *tasks(web, "u"))
    assert addresses(successor, "u") == ["10.5.0.5/24", "fd00:1::5/64"]


def test_automatic_ipv6_subnets_are_unique_local_and_distinct():
    stage = Stage(Allocator())
    spec = NetworkSpec(ipv6=True)
    put(stage, *(Network(id=name, spec=replace(spec, name=name)) for name in "ab"))
    first, second = (subnets(stage, name)[1] for name in "ab")
    assert first.startswith("fd")
    assert first.endswith("::/64")
    assert first != second
    overlapping = NetworkSpec(name="c", ipv6=True, subnets=(Subnet(first),))
    put(stage, Network(id="c", spec=overlapping))
    assert "overlaps with the subnet of network a" in stage.tx.network("c").error
    stage.remove(Network, "a")
    stage.run()
    assert subnets(stage, "c")[1] == first


def test_service_with_endpoint_mode_dnsrr_has_no_virtual_ip():
    stage = Stage(Allocator())
    web = service("web", "a", mode=EndpointMode.DNSRR)
    put(stage, network("a"), web, *tasks(web, "t"))
    assert (virtual_ips(stage, "web"), addresses(stage, "t")) == ({}, ["10.0.0.2/24"])


def test_update_keeps_the_virtual_ips_in_remaining_networks():
    stage = Stage(Allocator())
    put(stage, network("a"), network("b"), network("c"), service("other", "a"), service("web", "a", "b"))
    update(stage, service("web", "c", "a"))
    assert virtual_ips(stage, "web") == {"a": "10.0.0.3/24", "c": "10.0.2.2/24"}
    update(stage, service("web", "a", mode=EndpointMode.DNSRR))
    assert virtual_ips(stage, "web") == {}


def test_task_waits_for_a_free_address():
    stage = Stage(Allocator())
    web = service("web", "small", mode=EndpointMode.DNSRR)
    put(stage, network("small", SMALL), web, *tasks(web, *"abcdefgh"))
    waiting = [stage.task(task_id) for task_id in "fgh"]
    assert {task.status.state for task in waiting} == {TaskState.NEW}
    assert {task.status.err for task in waiting} == {
        "network small has no free address: remove services or replicas that use it, or create a network with a larger "
        "subnet"
    }
    end(stage, "c")
    assert (addresses(stage, "f"), stage.task("f").status.err) == (["192.168.7.4/29"], "")
    assert stage.task("g").status.state is TaskState.NEW
    stage.tx.update(replace(stage.task("g"), desired_state=TaskState.SHUTDOWN))
    end(stage, "a")
    assert (addresses(stage, "g"), addresses(stage, "h")) == ([], ["192.168.7.2/29"])


def test_service_waits_for_a_free_virtual_ip():
    stage = Stage(Allocator())
    first, second = service("first", "small"), service("second", "small")
    put(stage, network("small", SMALL), first, *tasks(first, *"abcd"))
    put(stage, second, *tasks(second, "late"))
    assert virtual_ips(stage, "second") == {}
    assert stage.task("late").status.err == stage.service("second").error != ""
    end(stage, "a", "b")
    assert (stage.service("second").error, stage.task("late").status.err) == ("", "")
    assert (virtual_ips(stage, "second"), addresses(stage, "late")) == ({"small": "192.168.7.3/29"}, ["192.168.7.4/29"])


def test_service_waits_for_the_subnet_of_its_network():
    stage = Stage(Allocator())
    web = service("web", "own")
    put(stage, network("a"), network("own", Subnet("10.0.0.0/16")), web, *tasks(web, "t"))
    assert stage.task("t").status.err.startswith("network own has no subnet: subnet 10.0.0.0/16 overlaps with")
    stage.remove(Network, "a")
    stage.run()
    assert (addresses(stage, "t"), stage.service("web").error) == (["10.0.0.3/16"], "")


def test_failed_update_changes_neither_ports_nor_virtual_ips():
    stage = Stage(Allocator())
    full = service("full", "small")
    put(stage, network("a"), network("small", SMALL), full, *tasks(full, *"abcd"), service("web", "a", ports=1))
    before = stage.service("web").endpoint
    update(stage, service("web", "a", "small", ports=2))
    assert stage.service("web").endpoint == before
    assert "network small has no free address" in stage.service("web").error


def test_released_addresses_are_reused_last():
    stage = Stage(Allocator())
    web = service("web", "small", mode=EndpointMode.DNSRR)
    put(stage, network("small", SMALL), web, *tasks(web, "a", "b", "c"))
    end(stage, "b", "a")
    put(stage, *tasks(web, "d", "e", "f"))
    assert [addresses(stage, task_id)[0][-4] for task_id in "def"] == ["5", "6", "3"]


def test_deletion_of_an_ended_task_does_not_release_its_address_again():
    stage = Stage(Allocator())
    web = service("web", "small", mode=EndpointMode.DNSRR)
    put(stage, network("small", SMALL), web, *tasks(web, *"abcde"))
    end(stage, "a")
    put(stage, *tasks(web, "f", "g"))
    assert addresses(stage, "f") == addresses(stage, "a")
    stage.remove(Task, "a")
    stage.run()
    assert addresses(stage, "g") == []


def test_new_leader_keeps_all_addresses_and_assigns_the_next_ones():
    stage = Stage(Allocator())
    web = service("web", "a")
    put(stage, network("a"), network("b"), web)
    for number, task in enumerate(tasks(web, "t1", "t2", "t3", "t4")):
        put(stage, replace(task, meta=Meta(0, number)))
    end(stage, "t1", "t4")
    written = stage.writes()
    successor = change_leader(stage)
    assert successor.writes() == written
    put(successor, network("c"), *tasks(web, "new"))
    assert (addresses(successor, "new"), subnets(successor, "c")) == (["10.0.0.6/24"], ["10.0.2.0/24"])
    assert successor.tx.network("c").vni == FIRST_VNI + 2


def test_network_marked_as_removed_is_deleted_when_its_last_task_ends():
    stage = Stage(Allocator())
    web = service("web", "a")
    put(stage, network("a"), web, *tasks(web, "t1", "t2"))
    stage.remove(Service, "web")
    stage.tx.update(replace(stage.tx.network("a"), removed=True))
    end(stage, "t1")
    assert stage.tx.network("a") is not None
    end(stage, "t2")
    assert stage.tx.network("a") is None


def test_network_marked_as_removed_is_kept_while_a_service_refers_to_it():
    stage = Stage(Allocator())
    put(stage, network("a"), network("unused"), service("web", "a", mode=EndpointMode.DNSRR))
    for name in ("a", "unused"):
        stage.tx.update(replace(stage.tx.network(name), removed=True))
    stage.run()
    assert [item.id for item in change_leader(stage).tx.networks()] == ["a"]
    update(stage, service("web"))
    assert stage.tx.network("a") is None


def test_published_ports_use_the_ingress_network():
    stage = Stage(Allocator())
    web, inner = service("web", "a", ports=1), service("inner", "a")
    put(stage, INGRESS, network("a"), web, inner, *tasks(web, "t"), *tasks(inner, "u"))
    assert subnets(stage, "ingress") == ["10.255.0.0/16"]
    assert virtual_ips(stage, "web") == {"a": "10.0.0.2/24", "ingress": "10.255.0.2/16"}
    assert addresses(stage, "t") == ["10.0.0.4/24", "10.255.0.3/16"]
    assert (list(virtual_ips(stage, "inner")), len(addresses(stage, "u"))) == (["a"], 1)
    update(stage, service("web", "a"))
    assert list(virtual_ips(stage, "web")) == ["a"]


def test_existing_services_get_a_virtual_ip_in_a_new_ingress_network():
    stage = Stage(Allocator())
    web = service("web", ports=1)
    put(stage, web, *tasks(web, "old"))
    put(stage, INGRESS)
    put(stage, *tasks(web, "new"))
    assert virtual_ips(stage, "web") == {"ingress": "10.255.0.2/16"}
    assert (addresses(stage, "old"), addresses(stage, "new")) == ([], ["10.255.0.3/16"])


def test_task_starts_without_an_address_in_a_full_ingress_network():
    stage = Stage(Allocator())
    web = service("web", ports=1)
    ingress = replace(INGRESS, spec=replace(INGRESS.spec, subnets=(SMALL,)))
    put(stage, ingress, web, *tasks(web, *"abcde"))
    assert {task.status.state for task in stage.tx.tasks()} == {TaskState.PENDING}
    assert [len(addresses(stage, task_id)) for task_id in "abcde"] == [1, 1, 1, 1, 0]


def with_fixed_address(service_id: str, address: str) -> Service:
    task = TaskSpec(networks=(NetworkReference("a", address=address),))
    return Service(id=service_id, spec=ServiceSpec(name=service_id, task=task))


def test_fixed_address_goes_to_no_virtual_ip_and_no_other_task():
    stage, dns, web = Stage(Allocator()), with_fixed_address("dns", "192.168.7.2"), service("web", "a")
    put(stage, network("a", SMALL), dns, *tasks(dns, "d1"))
    assert (addresses(stage, "d1"), virtual_ips(stage, "dns")) == (["192.168.7.2/29"], {"a": "192.168.7.3/29"})
    end(stage, "d1")
    stage = change_leader(stage)
    put(stage, web, *tasks(web, "w1", "w2", "w3"))
    assert "no free address" in stage.task("w3").status.err
    put(stage, *tasks(dns, "d2"))
    assert addresses(stage, "d2") == ["192.168.7.2/29"]


def test_fixed_address_may_be_an_auxiliary_address():
    stage, dns = Stage(Allocator()), with_fixed_address("dns", "192.168.7.2")
    put(stage, network("a", replace(SMALL, reserved={"dns": "192.168.7.2"})), service("web", "a"))
    put(stage, dns, *tasks(dns, "d1"))
    assert addresses(stage, "d1") == ["192.168.7.2/29"]


def replacement_waits() -> Stage:
    """Return a stage on which the task d2 waits for the address of d1, which is stopping on the node n."""
    stage, dns = Stage(Allocator()), with_fixed_address("dns", "192.168.7.5")
    put(stage, Node(id="n", status=NodeStatus(state=NodeState.READY)), network("a", SMALL), dns, *tasks(dns, "d1"))
    running = TaskStatus(state=TaskState.RUNNING)
    stage.tx.update(replace(stage.task("d1"), node_id="n", status=running, desired_state=TaskState.SHUTDOWN))
    put(stage, *tasks(dns, "d2"))
    assert addresses(stage, "d2") == []
    assert "waiting for the address 192.168.7.5" in stage.task("d2").status.err
    return stage


def test_fixed_address_passes_on_when_the_old_task_has_ended():
    stage = replacement_waits()
    end(stage, "d1")
    assert addresses(stage, "d2") == ["192.168.7.5/29"]


def test_fixed_address_passes_on_when_the_node_of_the_old_task_is_down():
    stage = replacement_waits()
    put(stage, replace(stage.tx.node("n"), status=NodeStatus(state=NodeState.DOWN)))
    assert (addresses(stage, "d1"), addresses(stage, "d2")) == ([], ["192.168.7.5/29"])
