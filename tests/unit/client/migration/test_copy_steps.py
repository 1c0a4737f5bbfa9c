import pytest

from pyswarm.client.migration.copies import SOURCE_LABEL
from pyswarm.client.migration.notes import node_differences, notes, of_other_runtimes
from pyswarm.client.migration.status import status_rows
from pyswarm.client.migration.steps import copy_steps, lines_of
from pyswarm.client.stopping import stopped
from tests.support.data.migration_states import copy_of, network, node, running, secret, service, state_of

ENCRYPTED = {"encrypted": ""}


def plan(state, refusals=None):
    return "\n".join(line for step in copy_steps(state, refusals or {}) for line in lines_of(state, step))


def test_refused_object_holds_back_only_the_services_that_need_it():
    services = [service("web", {"Networks": [{"Target": "id-back"}]}), service("other")]
    state = state_of({"networks": [network("back"), network("host")], "services": services})
    assert plan(state, {("network", "back"): "the reason"}).splitlines() == [
        "! network back cannot be copied",
        "    the reason",
        "! service web cannot be copied",
        "    it needs the network back: see above",
        "+ service other",
    ]


@pytest.mark.parametrize(("fields", "word"), [({"Internal": True}, "internal"), ({"Options": ENCRYPTED}, "encrypted")])
def test_existing_network_must_protect_as_much_as_swarms(fields, word):
    swarm = {"networks": [network("back", **fields)]}
    assert f"is not {word}: remove it" in plan(state_of(swarm, {"networks": [network("back")]}))
    assert plan(state_of(swarm, swarm)) == ""


def test_encrypted_ingress_is_never_dropped():
    services = [service(mode, EndpointSpec={"Ports": [{"PublishMode": mode}]}) for mode in ("host", "ingress")]
    encrypted = {"networks": [network("ingress", Ingress=True, Options=ENCRYPTED)]}
    swarm = {**encrypted, "services": services}
    plain = {"networks": [network("ingress", Ingress=True)]}
    assert plan(state_of(swarm, plain)).startswith("+ service host\n! service ingress cannot be copied")
    assert plan(state_of(swarm, encrypted)) == "+ service host\n+ service ingress"


def test_service_waits_for_the_node_that_its_constraint_names():
    swarm = {"nodes": [node("a", "w1")], "services": [service("db", {"Placement": {"Constraints": ["node.id==a"]}})]}
    assert "names w1, which is no node of pyswarm" in plan(state_of(swarm))
    assert plan(state_of(swarm, {"nodes": [node("A", "w1")]})) == "+ service db"


TEMPLATE, PLUGIN = {"Templating": {"Name": "golang"}}, {"Driver": {"Name": "vault"}}


@pytest.mark.parametrize(
    ("spec", "copy", "expected"),
    [
        ({}, None, "+"),
        ({}, {"Labels": {SOURCE_LABEL: "now"}}, ""),
        ({}, {"Labels": {SOURCE_LABEL: "before"}}, "~"),
        ({}, {}, "?"),
        ({}, TEMPLATE, "!"),
        (TEMPLATE, None, "!"),
        (TEMPLATE, TEMPLATE, ""),
        (TEMPLATE, {"Labels": {SOURCE_LABEL: "before"}}, "!"),
        (PLUGIN, None, "!"),
        (PLUGIN, {}, ""),
    ],
)
def test_action_for_a_secret(spec, copy, expected):
    own = {"secrets": [] if copy is None else [secret("key", "own", **copy)]}
    assert plan(state_of({"secrets": [secret("key", "now", **spec)]}, own))[:1] == expected


def test_nodes_only_get_missing_labels_once_a_service_is_active():
    swarm = {"nodes": [node("a", "w1", Labels={"zone": "b", "ssd": "1"}, Availability="drain")]}
    own = {"nodes": [node("A", "w1", Labels={"zone": "a"})]}
    assert plan(state_of(swarm, own)) == "~ node w1\n    label ssd=1\n    label zone=b\n    availability drain"
    later = state_of(swarm, {**own, "services": [service("web")]})
    assert plan(later) == "~ node w1\n    label ssd=1"
    assert "the label zone, its availability" in next(node_differences(later))


def test_only_stopped_copies_of_active_services_are_updated():
    names = ("between", "both", "changed", "moved", "removed", "same")
    before = state_of({"services": [service(name) for name in names]})
    own = [service(name) if name in ("both", "moved") else copy_of(before, name) for name in names]
    changed = {name: service(name, Labels={"a": "1"}) for name in ("between", "both", "changed", "moved", "new")}
    for name in ("between", "moved"):
        changed[name]["Spec"] = stopped(changed[name]["Spec"])
    state = state_of({"services": [*changed.values(), service("same")], "tasks": [running("same")]}, {"services": own})
    assert plan(state) == '~ service changed\n    Labels.a: (none) -> "1"\n+ service new'
    assert [row[1:2] + row[4:] for row in status_rows(state)] == [
        ("between", "stopped in both", "migrate move or back between"),
        ("both", "active in both", "migrate move or back both"),
        ("changed", "changed in Swarm", "migrate copy"),
        ("moved", "moved", ""),
        ("new", "not copied", "migrate copy"),
        ("removed", "removed from Swarm", "service rm removed"),
        ("same", "copied", "migrate move same"),
    ]


def test_copy_cannot_follow_a_change_of_the_mode():
    copy = copy_of(state_of({"services": [service("web")]}), "web")
    state = state_of({"services": [service("web", Mode={"Global": {}})]}, {"services": [copy]})
    assert plan(state).endswith("its mode has changed: remove its copy with `pyswarm service rm web`")


def reserving(memory):
    reservation = {"Resources": {"Reservations": {"MemoryBytes": memory}}}
    task = running("web", NodeID="a", Spec=reservation)
    small = node("a", "w1") | {"Description": {"Hostname": "w1", "Resources": {"MemoryBytes": 1000}}}
    return {"nodes": [small], "tasks": [task], "services": [service("web")]}


W1 = {"nodes": [node("A", "w1")]}


@pytest.mark.parametrize(
    ("swarm", "own", "expected"),
    [
        ({"settings": {"Spec": {"EncryptionConfig": {"AutoLockManagers": True}}}}, {}, "--autolock=true"),
        ({"settings": {"Spec": {"Orchestration": {"TaskHistoryRetentionLimit": 1}}}}, {}, "--task-history-limit 1"),
        ({"nodes": [node("a", "w1")]}, {}, "node w1 is no node of pyswarm"),
        ({"nodes": [node("a", "w1", Role="manager")]}, W1, "pyswarm node promote w1"),
        (reserving(501), W1, "while web runs in both clusters"),
        ({"networks": [network("back", Options={"encrypted": "false"})]}, {}, "Swarm encrypts it anyway"),
        ({"networks": [network("back", Attachable=True)]}, {"networks": [network("back")]}, "Attachable only in Swarm"),
        (
            {"services": [service("web") | {"UpdateStatus": {"State": "paused"}}], "tasks": [running("web")]},
            {},
            "unfinished update",
        ),
        (
            {
                "services": [service("db", {"Placement": {"Constraints": ["node.id != swarm-m1"]}})],
                "tasks": [running("db")],
            },
            {},
            "needs node.hostname!=m1",
        ),
        (
            {
                "services": [service("web", EndpointSpec={"Ports": [{"PublishMode": "host"}]})],
                "tasks": [running("web")],
                "nodes": [node("a", "w1")],
            },
            {"nodes": [node("b", "w1")]},
            "port in mode host on m1, but can start on other nodes",
        ),
        ({"services": [service("web", Mode={"GlobalJob": {}})]}, {}, "stays stopped after a move"),
        ({"services": [service("web")]}, {"services": [service("web")]}, "active in both clusters"),
    ],
)
def test_difference_gets_one_note(swarm, own, expected):
    (note,) = notes(state_of(swarm, own))
    assert expected in note


def test_reservations_that_fit_twice_get_no_note():
    assert notes(state_of(reserving(500), W1)) == []


def test_service_of_a_plugin_is_named():
    assert "docker plugin install" in next(of_other_runtimes(state_of(), [service("nfs")], []))
