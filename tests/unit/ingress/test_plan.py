"""A relay's plan (the ports, tasks and nodes that it serves), the difference between two plans, and the ports that the
kernel forwards without a relay.

Exports are tasks on the relay's own node. Other relays may connect to these tasks.
"""

import json
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.errors import InvalidArgument
from core.model import Backend, Binding, IngressNetwork, IngressState, PortError, Protocol, PublishedPort
from core.settings.port_handover import STILL_BOUND, TAKEN_OVER, Takeover
from ingress.kernel.ages import Ages, seconds_to_next_start
from ingress.plan import (
    EMPTY,
    START_TIME,
    Local,
    Plan,
    Remote,
    Route,
    avoiding,
    difference,
    from_json,
    patched,
    plan,
    targets,
    to_json,
    with_takeovers,
)

OWN = Backend("task1", "node1", "192.0.2.1", "172.17.0.2", 80)
OTHER = Backend("task2", "node2", "192.0.2.2", "172.17.0.2", 80)
TCP, UDP = Binding(Protocol.TCP, 8080), Binding(Protocol.UDP, 8080)


def state(*backends: Backend, port: int = 8080, protocol: Protocol = Protocol.TCP) -> IngressState:
    return IngressState(7, (PublishedPort("web", protocol, port, backends),), ("node1", "node2"))


def test_unusable_tasks_are_left_out_unless_the_port_has_no_other() -> None:
    assert avoiding(state(OWN, OTHER), {"task2"}) == state(OWN)
    assert avoiding(state(OWN, OTHER), {"task1", "task2"}) == state(OWN, OTHER)


def test_remote_tasks_are_reached_through_their_node() -> None:
    assert plan(state(OWN, OTHER), "node1") == Plan(
        version=7,
        listeners={TCP: (Local("task1", 80, "172.17.0.2"), Remote("task2", 80, "node2", "192.0.2.2"))},
        exports={("task1", 80): "172.17.0.2"},
        nodes=frozenset({"node1", "node2"}),
    )


def test_relay_sends_a_proxy_header_to_routers_while_the_kernel_forwards_without_one() -> None:
    routers = state(replace(OWN, proxy_port=81), replace(OTHER, proxy_port=81))
    found = plan(routers, "node1")
    assert ([route.port for route in found.listeners[TCP]], found.proxied) == ([81, 81], {TCP: 2})
    assert set(found.exports) == {("task1", 81)}
    network = IngressNetwork("", "", {"task1": "10.255.0.1", "task2": "10.255.0.2"}, {"node1": "", "node2": ""})
    ages, first, second = {"task1": 9, "task2": 9}, ("10.255.0.1", 80), ("10.255.0.2", 80)
    assert targets(routers, network, ages, "node3") == {TCP: (first, second)}
    assert targets(routers, network, ages, "node1") == {TCP: (first,)}, "a node prefers its own router"
    assert targets(routers, network, ages | {"task1": 0}, "node1") == {TCP: (second,)}, "unless it is still starting"
    assert targets(state(OWN, OTHER), network, ages, "node1") == {TCP: (first, second)}


def test_node_without_tasks_serves_the_port() -> None:
    result = plan(state(OWN, OTHER), "node3")
    assert [type(backend) for backend in result.listeners[TCP]] == [Remote, Remote]
    assert result.exports == {}


def test_port_without_running_tasks_is_reserved() -> None:
    assert plan(state(), "node1").listeners == {TCP: ()}


@pytest.mark.parametrize(
    "unreachable", [Backend("task1", "node1", "192.0.2.1", "", 80), Backend("task2", "node2", "", "172.17.0.2", 80)]
)
def test_a_backend_without_an_address_is_left_out(unreachable: Backend) -> None:
    result = plan(state(unreachable), "node1")
    assert result.listeners == {TCP: ()}
    assert result.exports == {}


def test_udp_port_has_its_own_routes_and_exports() -> None:
    both = IngressState(1, (*state(OWN).ports, *state(OWN, OTHER, protocol=Protocol.UDP).ports))
    result = plan(both, "node1")
    assert result.listeners == {
        TCP: (Local("task1", 80, "172.17.0.2"),),
        UDP: (Local("task1/udp", 80, "172.17.0.2"), Remote("task2/udp", 80, "node2", "192.0.2.2")),
    }
    assert result.exports.keys() == {("task1", 80), ("task1/udp", 80)}


def test_relay_ignores_sctp_ports() -> None:
    result = plan(state(OWN, protocol=Protocol.SCTP), "node1")
    assert not result.listeners
    assert not result.exports


def test_port_of_two_services_gets_the_tasks_of_both() -> None:
    both = IngressState(1, (*state(OWN).ports, *state(OTHER).ports))
    assert len(plan(both, "node1").listeners[TCP]) == 2


def test_change_contains_only_the_differences() -> None:
    old = plan(state(OWN, OTHER), "node1")
    new = old._replace(version=8, listeners={**old.listeners, UDP: ()}, nodes=frozenset({"node1"}))
    change = difference(old, new)
    assert change.listeners == {UDP: ()}
    assert change.expelled == ("node2",)
    assert not change.closed + change.withdrawn + change.admitted
    assert not change.exports


names = st.text("abc123", min_size=1, max_size=4)
ports = st.integers(1, 65535)
bindings = st.builds(Binding, st.sampled_from([Protocol.TCP, Protocol.UDP]), ports, st.sampled_from(["", "::1"]))
routes: st.SearchStrategy[Route] = st.builds(Local, names, ports, names) | st.builds(Remote, names, ports, names, names)
plans = st.builds(
    Plan,
    version=st.integers(0, 2**63),
    listeners=st.dictionaries(bindings, st.lists(routes, max_size=3).map(tuple), max_size=4),
    exports=st.dictionaries(st.tuples(names, ports), names, max_size=4),
    nodes=st.frozensets(names, max_size=4),
    proxied=st.dictionaries(bindings, st.sampled_from([1, 2]), max_size=4),
    drained=st.frozensets(bindings, max_size=2),
)


@given(plans, plans)
def test_change_converts_the_old_plan_into_the_new_one(old: Plan, new: Plan) -> None:
    assert patched(old, difference(old, new)) == new
    assert patched(EMPTY, difference(EMPTY, new)) == new


@given(plans, plans)
def test_decoded_change_equals_the_original(old: Plan, new: Plan) -> None:
    change = difference(old, new)
    assert from_json(json.loads(json.dumps(to_json(change)))) == change


json_values: st.SearchStrategy[object] = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=4),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=4), inner, max_size=4),
    max_leaves=8,
)
FIELDS = list(to_json(difference(EMPTY, EMPTY)))


@given(st.sampled_from(FIELDS), json_values)
def test_field_with_any_json_value_is_refused_or_decoded(field: str, value: object) -> None:
    data = to_json(difference(EMPTY, EMPTY))
    data[field] = value
    try:
        change = from_json(data)
    except InvalidArgument:
        return
    assert from_json(to_json(change)) == change


@pytest.mark.parametrize("data", [None, [], {}, {"version": True}, "plan"])
def test_malformed_change_is_refused(data: object) -> None:
    with pytest.raises(InvalidArgument, match="malformed ingress plan"):
        from_json(data)


backends = st.builds(Backend, names, st.sampled_from(["node1", "node2"]), names, names, ports)
states = st.builds(
    IngressState,
    version=st.integers(0, 100),
    ports=st.lists(
        st.builds(
            PublishedPort,
            names,
            st.sampled_from([Protocol.TCP, Protocol.UDP]),
            ports,
            st.lists(backends, max_size=3).map(tuple),
        ),
        max_size=4,
    ).map(tuple),
)


@given(states)
def test_every_remote_route_leads_to_a_task_that_its_node_exports(state: IngressState) -> None:
    entry, exit_ = plan(state, "node1"), plan(state, "node2")
    for listener in entry.listeners.values():
        for route in listener:
            if isinstance(route, Remote) and route.node_id == "node2":
                assert (route.task_id, route.port) in exit_.exports


NETWORK = IngressNetwork("bridge", "device", {"a": "10.255.0.2", "b": "10.255.0.3"}, {"node1": "192.0.2.1"})


OLD = {"a": 60.0, "b": 60.0, "old": 60.0}
"""The age of each task in seconds."""


def published(*tasks: str, port: int = 80, node: str = "node1", **fields: Any) -> PublishedPort:
    backends = tuple(Backend(task, node, "192.0.2.1", "172.17.0.2", 8000) for task in tasks)
    return PublishedPort("service", published_port=port, backends=backends, **fields)


@pytest.mark.parametrize(
    ("distant", "age_of_a", "expected"), [("b", 60, ".2"), ("ab", 60, ".2 .3"), ("", 60, ".2 .3"), ("b", 0, ".3")]
)
def test_kernel_prefers_the_tasks_in_its_zone_once_they_have_started(distant, age_of_a, expected) -> None:
    network = replace(NETWORK, distant=frozenset(distant))
    (found,) = targets(IngressState(1, (published("a", "b"),)), network, OLD | {"a": age_of_a}, "node1").values()
    assert [address.removeprefix("10.255.0") for address, _ in found] == expected.split()


def test_kernel_forwards_ports_to_addresses_in_the_ingress_network() -> None:
    ports = (published("a", "b"), published(port=81), published("a", port=82, protocol=Protocol.UDP))
    assert targets(IngressState(1, ports), NETWORK, OLD, "node1") == {
        Binding(Protocol.TCP, 80): (("10.255.0.2", 8000), ("10.255.0.3", 8000)),
        Binding(Protocol.TCP, 81): (),
        Binding(Protocol.UDP, 82): (("10.255.0.2", 8000),),
    }


@pytest.mark.parametrize(
    "port",
    [
        pytest.param(published("a", proxy_protocol=2), id="PROXY protocol"),
        pytest.param(published("a", "old"), id="a task outside the network"),
        pytest.param(published("a", node="node2"), id="a node outside the network"),
    ],
)
def test_relay_serves_ports_that_the_kernel_cannot_forward(port: PublishedPort) -> None:
    assert targets(IngressState(1, (port,)), NETWORK, OLD, "node1") == {}
    shared = published("a", protocol=port.protocol)
    assert targets(IngressState(1, (port, shared)), NETWORK, OLD, "node1") == {}


def test_kernel_forwards_sctp_ports_to_all_tasks_that_it_reaches() -> None:
    ports = (published("a", "old", protocol=Protocol.SCTP),)
    assert targets(IngressState(1, ports), NETWORK, OLD, "node1") == {
        Binding(Protocol.SCTP, 80): (("10.255.0.2", 8000),)
    }


@pytest.mark.parametrize(
    ("ages", "served"),
    [
        ({"a": 60.0, "b": 0.0}, {"10.255.0.2"}),
        ({"a": 65.0, "b": START_TIME}, {"10.255.0.2", "10.255.0.3"}),
        ({"a": START_TIME - 1, "b": 0.0}, {"10.255.0.2", "10.255.0.3"}),
        ({"a": 0.0, "b": 0.0}, {"10.255.0.2", "10.255.0.3"}),
    ],
)
def test_new_task_gets_no_connections_while_a_much_older_one_serves(ages: dict[str, float], served: set[str]) -> None:
    (found,) = targets(IngressState(1, (published("a", "b"),)), NETWORK, ages, "node1").values()
    assert {address for address, _ in found} == served


def test_age_of_a_task_counts_from_its_first_appearance() -> None:
    ages = Ages()
    # Tasks in the first IngressState may be old already, so their age begins at START_TIME, not at 0.
    assert ages.update(IngressState(1, (published("a"),)), 100.0) == {"a": START_TIME}
    assert ages.update(IngressState(2, (published("a", "b"),)), 101.0) == {"a": START_TIME + 1, "b": 0.0}
    found = ages.update(IngressState(2, (published("a", "b"),)), 103.0)
    assert seconds_to_next_start(found) == START_TIME - 2
    assert ages.update(IngressState(3, ()), 104.0) == {}
    assert seconds_to_next_start({}) is None


def test_ports_that_are_taken_over_get_one_report_for_each_service() -> None:
    ports = [PublishedPort(name, Protocol.TCP, port) for name, port in (("web", 80), ("web", 443), ("api", 81))]
    other = PortError(22, "in use")
    errors = with_takeovers([PortError(80, "in use"), other], ports)
    assert errors == (
        PortError(443, STILL_BOUND, takeover=Takeover.STILL_BOUND),
        PortError(81, TAKEN_OVER, takeover=Takeover.DONE),
        other,
    )
