"""The table of control calls agrees with the Control service of control.proto."""

import pytest

from core.model import ClusterSpec, Config, Secret, SecretSpec
from manager.control.api import LeaderApi
from manager.control.calls import LEADER_CALLS, LeaderCalls
from manager.control.forwarding import LeaderCall
from manager.transactions.cluster import Rotations
from proto import control_pb2 as pb

ROTATIONS = Rotations(manager_token=True, root_cert=b"c", root_key=b"k")
RPCS = pb.DESCRIPTOR.services_by_name["Control"].methods_by_name


@pytest.mark.parametrize("call", LEADER_CALLS, ids=lambda call: call.name)
def test_call_has_the_message_types_of_its_rpc(call: LeaderCall[..., object]):
    rpc = RPCS[call.rpc]
    assert (rpc.input_type, rpc.output_type) == (call.request_type.DESCRIPTOR, call.response_type.DESCRIPTOR)


def test_table_contains_all_calls_except_logs():
    methods = {name for name in vars(LeaderApi) if not name.startswith("_")}
    assert {call.name for call in LEADER_CALLS} == methods - {"logs"}
    assert {call.rpc for call in LEADER_CALLS} == set(RPCS) - {"Logs"}


@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("list_nodes", {"filters": {"name": ("a", "b"), "role": ()}}),
        ("update_cluster", {"version": 3, "spec": ClusterSpec(), "rotations": ROTATIONS}),
        ("create_secret_or_config", {"spec": SecretSpec("s", data=b"x"), "request_id": b"1"}),
        (
            "add_secret_or_config_version",
            {"kind": Config, "ref": "c", "data": b"x", "request_id": b"1", "keep_services": True, "by": "root on m1"},
        ),
        ("change_environment", {"stack": "s", "values": {"A": "1", "B": ""}, "unset": ["C"], "overwrites": True}),
        ("remove_secret_or_config", {"kind": Secret, "ref": ""}),
    ],
)
def test_leader_gets_the_arguments_that_were_sent(name: str, arguments: dict[str, object]):
    call = vars(LeaderCalls)[name]
    assert call.arguments(call.request(**arguments)) == arguments
