"""The declarations of control calls, and the encoding that is derived from them."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

import pytest

from core.errors import InvalidArgument
from core.model import (
    Cluster,
    ClusterSpec,
    Config,
    ConfigSpec,
    ContainerSpec,
    Secret,
    SecretOrConfigKind,
    SecretOrConfigSpec,
    SecretSpec,
    StoreObject,
    Task,
    TaskSpec,
    UpdateOrder,
)
from core.model.autoscale import AutoscaleStatus, Load
from manager.control import Control, RoutedControl
from manager.control.api import ControlApi, Filters, LeaderApi
from manager.control.calls import LEADER_CALLS, calls_of
from manager.control.for_teams import TeamControl
from manager.control.retries import retry_of
from manager.control.values import converter
from manager.state.store import KINDS, Kind
from manager.transactions.cluster import Rotations
from proto.control_pb2 import CallFields, CallItems, CallValue

DECLARED = {name: method for api in (LeaderApi, ControlApi) for name, method in vars(api).items() if name[0] != "_"}


@dataclass(frozen=True)
class WithoutMessage:
    names: tuple[str, ...]
    limit: int | None


def test_each_call_except_the_streams_declares_its_retries():
    calls = calls_of(LeaderApi) | calls_of(ControlApi)
    assert DECLARED.keys() - calls.keys() == {"logs", "watch"}
    for method in calls.values():
        retry_of(method)
    with pytest.raises(TypeError, match=r"LeaderApi\.logs needs one of the decorators"):
        retry_of(LeaderApi.logs)


@pytest.mark.parametrize("implementation", [Control, RoutedControl, TeamControl])
def test_each_declared_call_is_implemented(implementation: type):
    assert [name for name, method in DECLARED.items() if getattr(implementation, name, method) is method] == []


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (type(None), None),
        (bool, False),
        (int, -(2**70)),
        (float, 0.5),
        (str, ""),
        (bytes, b"\xff\x00"),
        (UpdateOrder, UpdateOrder.START_FIRST),
        (list[str], []),
        (Mapping[str, str], {}),
        (Mapping[str, str], {"A": "1", "B": ""}),
        (Filters, {"name": ["a", "b"], "role": []}),
        (SecretSpec, SecretSpec()),
        (SecretOrConfigSpec, ConfigSpec("c", data=b"x")),
        (SecretOrConfigKind, Config),
        (Rotations, Rotations(manager_token=True, root_cert=b"c", root_key=b"k")),
        (list[AutoscaleStatus], [AutoscaleStatus("s", (Load("cpu", 0.8, 0.5),), "hold", 7)]),
        (WithoutMessage, WithoutMessage(("a",), None)),
        (WithoutMessage, WithoutMessage((), 0)),
        (Task, Task("t", spec=TaskSpec(ContainerSpec("nginx")))),
        *((Kind, kind) for kind in KINDS.values()),
        *((StoreObject, kind(id="a")) for kind in KINDS.values()),
    ],
)
def test_value_survives_its_encoding(hint: Any, value: Any):
    message = CallValue()
    converter(hint).write(value, message)
    found = converter(hint).read(CallValue.FromString(message.SerializeToString()))
    assert (found, type(found)) == (value, type(value))


@pytest.mark.parametrize("hint", [object, Any, set[str], dict[int, str], Callable[[], None], tuple[int, str]])
def test_type_without_an_encoding_is_refused(hint: Any):
    with pytest.raises(TypeError, match="a control call cannot send values of the type"):
        converter(hint)


@pytest.mark.parametrize(
    ("hint", "message", "text"),
    [
        (str, CallValue(), "expected text, got nothing"),
        (str, CallValue(data=b"hunter2"), "expected text, got data"),
        (type(None), CallValue(text="hunter2"), "expected nothing, got text"),
        (int, CallValue(integer="hunter2"), "malformed int"),
        (UpdateOrder, CallValue(integer="99"), "malformed UpdateOrder"),
        (SecretSpec, CallValue(model=b"\xffhunter2"), "malformed SecretSpec"),
        (list[str], CallValue(items=CallItems(values=[CallValue(flag=True)])), "expected text, got flag"),
        (SecretOrConfigKind, CallValue(text=Cluster.__name__), "expected one of the types Secret, Config"),
        (SecretOrConfigSpec, CallValue(fields=CallFields()), "expected one value, got 0"),
        (
            SecretOrConfigSpec,
            CallValue(fields=CallFields(values={"hunter2": CallValue()})),
            "expected one of the types SecretSpec, ConfigSpec",
        ),
    ],
)
def test_malformed_value_is_refused_without_its_content(hint: Any, message: CallValue, text: str):
    with pytest.raises(InvalidArgument) as refusal:
        converter(hint).read(message)
    assert refusal.value.message == text


def test_leader_gets_all_arguments_by_name_with_their_defaults():
    arguments = LEADER_CALLS["update_cluster"].arguments
    sent = arguments.dump(3, spec=ClusterSpec())
    assert arguments.load(sent) == {"version": 3, "spec": ClusterSpec(), "rotations": Rotations()}
    arguments = LEADER_CALLS["add_secret_or_config_version"].arguments
    given = {"kind": Secret, "ref": "s", "data": b"x", "request_id": b"1", "keep_services": True, "by": "root on m1"}
    assert arguments.load(arguments.dump(**given)) == given
