from tests.unit.worker.network.networks import HERE, known, network, network_id, peer
from worker.network.fast_path import fast_path_table
from worker.network.plan import bridge_name, device_name

BRIDGE, DEVICE = bridge_name(network_id(1)), device_name(network_id(1))
NETWORKS = known(network(1, peer("a", "10.0.1.3"), peer("b", "10.0.1.4", "there")))
NUMBERS = {BRIDGE: 5, DEVICE: 6, "veth1": 7, "veth2": 8}


def test_requests_go_to_the_bridge_and_answers_go_to_the_other_nodes() -> None:
    found = fast_path_table(NETWORKS, HERE, {DEVICE: BRIDGE, "veth1": BRIDGE}, NUMBERS)
    assert found.chains[f"from_{DEVICE}"][0].endswith("fwd to 5")
    assert found.chains["from_veth1"][0].endswith("ip daddr @far fwd to 6")
    assert set(found.elements["far"]) == {"10.0.1.4"}


def test_links_of_other_bridges_and_removed_links_have_no_fast_path_table() -> None:
    found = fast_path_table(NETWORKS, HERE, {"veth1": "psw-other", "removed": BRIDGE, "veth2": BRIDGE}, NUMBERS)
    assert set(found.chains) == set(found.hooks) == {"from_veth2"}
