import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core import codec
from core.errors import InvalidArgument
from core.model import (
    ClusterSpec,
    Endpoint,
    GenericResource,
    LogDriver,
    Meta,
    NodeSpec,
    PortConfig,
    Privileges,
    Service,
    ServiceMode,
    ServiceSpec,
    Task,
    UpdateConfig,
    UpdateState,
    UpdateStatus,
)
from manager.control import TaskCounts
from manager.transactions.cluster import Rotations
from pyswarm.daemon.wire.bootstrap import read_init
from pyswarm.daemon.wire.cluster import read_update, show_cluster_spec
from pyswarm.daemon.wire.joining import read_join
from pyswarm.daemon.wire.json_types import show_log_time, show_time
from pyswarm.daemon.wire.node import read_node_spec
from pyswarm.daemon.wire.service import read_service_spec, show_counts, show_service, show_service_spec
from pyswarm.daemon.wire.task import show_without_spec
from tests.support.data.generated_specs import ANY_JSON, FULL, damaged, every_damage, service_specs

MINIMAL = {
    "Name": "s0",
    "Labels": {},
    "TaskTemplate": {
        "ContainerSpec": {"Image": "busybox:latest", "Args": ["sleep", "1000"], "Init": False, "DNSConfig": {}},
        "Resources": {"Limits": {}, "Reservations": {}},
        "Placement": {},
        "ForceUpdate": 0,
    },
    "Mode": {"Replicated": {}},
    "EndpointSpec": {"Mode": "vip"},
}
"""The body that `docker service create --name s0 busybox sleep 1000` sends."""

DEFAULT_UPDATE = {
    "Parallelism": 1,
    "FailureAction": "pause",
    "Monitor": 5 * 10**9,
    "MaxFailureRatio": 0,
    "Order": "stop-first",
}


def with_key(path: str, value: object) -> dict:
    """Return MINIMAL with `value` at the dotted path."""
    body = json.loads(json.dumps(MINIMAL))
    at = body
    *outer, last = path.split(".")
    for key in outer:
        at = at.setdefault(key, {})
    at[last] = value
    return body


@given(service_specs())
def test_spec_is_unchanged_after_conversion_to_json_and_back(spec):
    shown = show_service_spec(spec)
    assert read_service_spec(json.loads(json.dumps(shown))) == spec


@given(ANY_JSON | damaged(show_service_spec(FULL)))
def test_arbitrary_service_spec_can_be_stored_or_is_refused(body):
    check_storable_or_refused(read_service_spec, body)


def test_every_field_of_a_service_is_checked():
    for body in every_damage(show_service_spec(FULL)):
        check_storable_or_refused(read_service_spec, body)


def check_storable_or_refused(read, body):
    """Check that `read` raises InvalidArgument, or returns a spec that can be stored and loaded unchanged."""
    try:
        spec = read(body)
    except InvalidArgument:
        return
    if isinstance(spec, ServiceSpec | NodeSpec | ClusterSpec):
        assert codec.load(type(spec), codec.dump(spec)) == spec


@pytest.mark.parametrize("read", [read_node_spec, lambda body: read_update(body, ClusterSpec()), read_init, read_join])
@given(data=st.data())
def test_arbitrary_body_of_other_calls_can_be_stored_or_is_refused(read, data):
    body = data.draw(
        ANY_JSON
        | damaged({"Name": "", "Labels": {"a": "b"}, "Role": "worker", "Availability": "active"})
        | damaged({"Orchestration": {"TaskHistoryRetentionLimit": 5}, "Raft": {"ElectionTick": 10}, "CAConfig": {}})
        | damaged({"Spec": {"Dispatcher": {"HeartbeatPeriod": 5}}, "SubnetSize": 24, "RemoteAddrs": ["a:2377"]})
    )
    check_storable_or_refused(read, body)


def test_pyswarm_shows_a_minimal_service_as_dockerd_does():
    shown = show_service_spec(read_service_spec(MINIMAL))
    assert shown == {
        "Name": "s0",
        "Labels": {},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "busybox:latest",
                "Args": ["sleep", "1000"],
                "Init": False,
                "DNSConfig": {},
                "Isolation": "default",
            },
            "Resources": {"Limits": {}, "Reservations": {}},
            "Placement": {},
            "ForceUpdate": 0,
            "Runtime": "container",
        },
        "Mode": {"Replicated": {"Replicas": 1}},
        "EndpointSpec": {"Mode": "vip"},
    }


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("TaskTemplate.Networks", [{"Target": "host", "Aliases": ["a"]}]),
        ("TaskTemplate.ContainerSpec.Mounts", [{"Type": "npipe"}]),
        ("TaskTemplate.ContainerSpec.Isolation", "hyperv"),
        ("TaskTemplate.Runtime", "plugin"),
    ],
)
def test_error_for_an_unsupported_setting_names_the_setting(path, value):
    last = path.rsplit(".", 1)[-1]
    with pytest.raises(InvalidArgument, match=last):
        read_service_spec(with_key(path, value))


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("TaskTemplate.ContainerSpec.Secrets", None),
        ("TaskTemplate.ContainerSpec.Privileges", None),
        ("TaskTemplate.ContainerSpec.DNSConfig", {}),
        ("TaskTemplate.ContainerSpec.Isolation", "default"),
        ("TaskTemplate.Runtime", "container"),
        ("TaskTemplate.Networks", []),
        ("UpdateConfig", {"Parallelism": 1, "FailureAction": "pause", "Monitor": 5_000_000_000, "Order": "stop-first"}),
        (
            "RollbackConfig",
            {"Parallelism": 1, "FailureAction": "pause", "Monitor": 5_000_000_000, "Order": "stop-first"},
        ),
    ],
)
def test_explicit_default_equals_an_omitted_value(path, value):
    explicit, omitted = Service(spec=read_service_spec(with_key(path, value))), Service(spec=read_service_spec(MINIMAL))
    assert show_service(explicit, defaults=True) == show_service(omitted, defaults=True)


def test_null_privileges_are_accepted():
    body = with_key("TaskTemplate.ContainerSpec.Privileges", {"CredentialSpec": None, "SELinuxContext": None})
    assert read_service_spec(body).task.container.privileges == Privileges()


def test_keys_in_lower_case_are_accepted():
    body = {"name": "a", "tasktemplate": {"containerspec": {"image": "i"}}, "mode": {"global": {}}}
    spec = read_service_spec(body)
    assert (spec.name, spec.mode, spec.task.container.image) == ("a", ServiceMode.GLOBAL, "i")


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({}, "TaskTemplate must be set"),
        ({"TaskTemplate": {}}, "TaskTemplate.ContainerSpec must be set"),
        (with_key("Mode", {"Replicated": {}, "Global": {}}), "must specify only one service mode"),
        (with_key("Mode", {"ReplicatedJob": {}, "GlobalJob": {}}), "must specify only one service mode"),
        (with_key("TaskTemplate.Placement.Preferences", [{}]), "Spread must be set"),
        (with_key("TaskTemplate.Resources.Reservations.GenericResources", [{}]), "DiscreteResourceSpec or NamedRes"),
        (
            with_key("TaskTemplate.Resources.Reservations.GenericResources", [{"NamedResourceSpec": {"Kind": "gpu"}}]),
            "NamedResourceSpec.Value must be the id",
        ),
        (with_key("EndpointSpec.Ports", [{"TargetPort": 65536}]), "between 0 and 65535"),
        (with_key("EndpointSpec.Ports", [{"Protocol": "quic"}]), "Protocol: 'quic' is not supported; valid values: "),
        (with_key("EndpointSpec.Mode", "nosuch"), "EndpointSpec.Mode: 'nosuch' is not supported"),
    ],
)
def test_invalid_service_is_refused_with_the_reason(body, message):
    with pytest.raises(InvalidArgument, match=message):
        read_service_spec(body)


def test_log_driver_of_the_cluster_is_read_and_shown():
    stated = {"TaskDefaults": {"LogDriver": {"Name": "journald", "Options": {"tag": "a"}}}}
    spec, _ = read_update(stated, ClusterSpec())
    assert spec.log_driver == LogDriver("journald", {"tag": "a"})
    assert show_cluster_spec(spec)["TaskDefaults"] == stated["TaskDefaults"]
    assert read_update({"TaskDefaults": {}}, spec)[0].log_driver is None
    assert show_cluster_spec(ClusterSpec())["TaskDefaults"] == {}


@pytest.mark.parametrize("body", [{}, None])
def test_empty_update_keeps_the_settings_of_the_cluster(body):
    """docker-py sends an empty update to rotate a token."""
    current = ClusterSpec(auto_lock=True, task_history_limit=3)
    assert read_update(body, current) == (current, Rotations())


def test_omitted_force_rotate_keeps_the_root_certificate():
    current = ClusterSpec(force_rotate=3, encrypt_networks=None)
    assert read_update({"CAConfig": {}}, current) == (current, Rotations())


def test_job_tasks_are_numbered_from_zero_and_show_their_iteration():
    task = Task(id="t", slot=1, job_iteration=0, generic=(GenericResource("gpu", "UUID1"),))
    shown = show_without_spec(task, {})
    assert ("Slot" in shown, shown["JobIteration"]) == (False, {})
    assert shown["GenericResources"] == [{"NamedResourceSpec": {"Kind": "gpu", "Value": "UUID1"}}]
    later = show_without_spec(replace(task, slot=3, job_iteration=2), {})
    assert (later["Slot"], later["JobIteration"]) == (2, {"Index": 2})
    assert show_without_spec(Task(id="t", slot=1), {})["Slot"] == 1


def test_defaults_are_shown_only_on_request():
    service = Service(id="s" * 25, spec=read_service_spec(MINIMAL))
    assert "UpdateConfig" not in show_service(service)["Spec"]
    shown = show_service(service, defaults=True)["Spec"]
    assert shown["UpdateConfig"] == shown["RollbackConfig"] == DEFAULT_UPDATE
    assert shown["TaskTemplate"]["RestartPolicy"] == {"Condition": "any", "Delay": 5 * 10**9, "MaxAttempts": 0}
    assert shown["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"] == 10 * 10**9


def test_defaults_do_not_replace_explicit_values():
    stated = replace(read_service_spec(MINIMAL), update=UpdateConfig(parallelism=3))
    shown = show_service(Service(spec=stated), defaults=True)["Spec"]["UpdateConfig"]
    assert (shown["Parallelism"], shown["Monitor"]) == (3, 5 * 10**9)


def test_shown_service_includes_ports_update_status_and_error():
    spec = read_service_spec(with_key("EndpointSpec.Ports", [{"TargetPort": 80}]))
    service = Service(
        id="s" * 25,
        meta=Meta(7, 10**9, 2 * 10**9),
        spec=spec,
        previous_spec=spec,
        endpoint=Endpoint((PortConfig(target_port=80, published_port=30000),)),
        update_status=UpdateStatus(UpdateState.ROLLBACK_STARTED, started_at=10**9, message="m"),
        error="no free port",
    )
    shown = show_service(service)
    assert shown["Version"] == {"Index": 7}
    assert shown["PreviousSpec"] == shown["Spec"]
    assert shown["Endpoint"]["Spec"]["Ports"] == [{"Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress"}]
    assert shown["Endpoint"]["Ports"][0]["PublishedPort"] == 30000
    assert shown["UpdateStatus"] == {"State": "rollback_started", "StartedAt": "1970-01-01T00:00:01Z", "Message": "m"}
    assert show_counts(TaskCounts(1, 2, 3)) == {"RunningTasks": 1, "DesiredTasks": 2, "CompletedTasks": 3}
    assert shown["Error"] == "no free port"


@pytest.mark.parametrize(
    ("nanoseconds", "shown"),
    [
        (0, "0001-01-01T00:00:00Z"),
        (1_795_244_780_456_375_310, "2026-11-21T07:06:20.45637531Z"),
        (1_795_244_780_000_000_000, "2026-11-21T07:06:20Z"),
        (1_795_244_780_000_000_001, "2026-11-21T07:06:20.000000001Z"),
        (2**63 - 1, "2262-04-11T23:47:16.854775807Z"),
    ],
)
def test_times_have_no_trailing_zeros(nanoseconds, shown):
    assert show_time(nanoseconds) == shown


def test_log_times_always_have_nine_digits():
    assert show_log_time(1_795_244_780_456_375_310) == "2026-11-21T07:06:20.456375310Z"
    assert show_log_time(1_795_244_780_000_000_000) == "2026-11-21T07:06:20.000000000Z"
