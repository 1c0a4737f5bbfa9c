import pytest

from pyswarm.client.migration.copies import fixed_subnets, is_outdated, network_body, translated
from pyswarm.client.migration.nodes import matching_nodes
from pyswarm.client.migration.pins import Pins, pinned
from pyswarm.client.stopping import resumed, stopped
from tests.support.data.migration_states import cluster, copy_of, network, node, secret, service, state_of


def matches(swarm, own):
    found = matching_nodes(state_of({"nodes": swarm}, {"nodes": own}))
    assert found.pop("swarm-m1")["ID"] == "own-m1"
    return {key: item["ID"] for key, item in found.items()}


def test_nodes_match_by_hostname_although_the_clusters_use_other_addresses():
    assert matches([node("a", "w1", "10.0.0.1")], [node("A", "w1", "192.0.2.1")]) == {"a": "A"}


def test_equal_hostnames_match_by_address_or_not_at_all():
    swarm = [node("a", "debian", "10.0.0.1"), node("b", "debian", "10.0.0.2"), node("c", "debian", "10.0.0.3")]
    assert matches(swarm, [node("B", "debian", "10.0.0.2"), node("X", "debian", "192.0.2.1")]) == {"b": "B"}


def test_machine_that_has_joined_again_matches_with_its_ready_nodes():
    swarm, own = ([node(old, "w1", state="down"), node(new, "w1")] for old, new in ("ab", "AB"))
    assert matches(swarm, own)["b"] == "B"


def test_copy_refers_to_pyswarms_networks_secrets_and_nodes():
    template = {"Placement": {"Constraints": ["node.id == a", "node.id!=gone", "node.labels.id==a"]}}
    container = {"Secrets": [{"SecretID": "old", "SecretName": "key"}]}
    web = service("web", template, container, Networks=[{"Target": "id-back", "Aliases": ["v1"]}])
    state = state_of(
        {"nodes": [node("a", "w1")], "networks": [network("back")], "services": [web]},
        {"nodes": [node("A", "w1")], "secrets": [secret("key", "new")]},
    )
    spec = translated(state, "web")
    assert spec["Networks"] == [{"Target": "back", "Aliases": ["v1"]}]
    assert spec["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["SecretID"] == "new"
    assert spec["TaskTemplate"]["Placement"]["Constraints"] == ["node.id == A", "node.id!=gone", "node.labels.id==a"]


def publishing(stated, assigned):
    def ports(numbers):
        return [{"Protocol": "tcp", "TargetPort": 80, **({"PublishedPort": item} if item else {})} for item in numbers]

    return service("web", EndpointSpec={"Ports": ports(stated)}) | {"Endpoint": {"Ports": ports(assigned)}}


def test_ports_keep_the_numbers_that_swarm_has_chosen():
    spec = translated(state_of({"services": [publishing([0, 8080, 0], [8080, 30000, 30001])]}), "web")
    assert [port["PublishedPort"] for port in spec["EndpointSpec"]["Ports"]] == [30000, 8080, 30001]


def with_secret(secret_id="one", **fields):
    return service("web", container={"Secrets": [{"SecretID": secret_id, "SecretName": "key"}]}, **fields)


@pytest.mark.parametrize(
    ("before", "now", "expected"),
    [
        (with_secret(), with_secret(Labels={"a": "1"}), True),
        (with_secret(), with_secret("two"), True),
        (with_secret(), with_secret(Mode={"Global": {}}), True),
        (with_secret(), with_secret(Mode={"Replicated": {"Replicas": 9}}), False),
        (with_secret(), with_secret(template={"ForceUpdate": 1, "Placement": {}}), False),
        (
            with_secret(),
            {"Spec": resumed(stopped(pinned(with_secret()["Spec"], Pins(("a",), ("node.id==a",)))))},
            False,
        ),
        (publishing([0], [30000]), publishing([30000], [30000]), False),
    ],
)
def test_copy_is_outdated_only_by_changes_that_a_move_does_not_carry_over(before, now, expected):
    copy = copy_of(state_of({"services": [before]}), "web")
    copy["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"] = ["SET=in pyswarm"]
    assert is_outdated(state_of({"services": [now]}, {"services": [copy]}), "web") is expected


def test_network_keeps_its_encryption_but_not_its_vxlan_id_or_subnet():
    options = {"encrypted": "", "com.docker.network.driver.overlay.vxlanid_list": "4097"}
    body = network_body(network("back", Options=options, IPAM={"Config": [{"Subnet": "10.0.1.0/24"}]}))
    assert body["Options"] == {"encrypted": ""}
    assert "Config" not in body["IPAM"]


@pytest.mark.parametrize(
    ("subnet", "is_fixed"),
    [("10.20.3.0/26", False), ("10.20.3.0/24", True), ("10.0.1.0/26", True), ("fd00::/64", True)],
)
def test_subnet_of_a_network_without_tasks_is_fixed_if_no_pool_yields_it(subnet, is_fixed):
    swarm = cluster("a", settings={"DefaultAddrPool": ["10.20.0.0/16"], "SubnetSize": 26})
    assert fixed_subnets(swarm, network("back", IPAM={"Config": [{"Subnet": subnet}]})) == [subnet] * is_fixed
