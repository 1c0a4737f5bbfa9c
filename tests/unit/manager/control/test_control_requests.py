"""The requests that the leader refuses, leaders of another version, and large calls, over real gRPC."""

from collections.abc import AsyncIterator

import grpc
import pytest

from core.errors import InvalidArgument, PyswarmError, ResourceExhausted, Upgrading
from core.formats import FORMAT
from core.model import ConfigSpec, LogOptions, Release, ReleaseRequest, ReleaseResult, Role
from core.transport.rpc import error_of
from manager.control import remote
from proto.control_pb2 import CallFields, CallRequest, CallValue
from proto.control_pb2_grpc import ControlStub
from pyswarm.daemon.http.errors import api_error
from raft import Leadership
from tests.support.memory.control_world import ControlWorld, make_spec
from tests.unit.manager.control.routed_cluster import Cluster

WEB = CallValue(text="web")
NOBODY = CallValue(text="")


@pytest.fixture
async def stub(cluster: Cluster) -> AsyncIterator[ControlStub]:
    leader = cluster.leaders[0]
    async with cluster.credentials.channel(leader.addr, server=leader.id) as channel:
        yield ControlStub(channel)


@pytest.fixture
async def old_leader(cluster: Cluster) -> AsyncIterator[str]:
    """Let the follower follow a leader that lacks the RPCs, as 0.7.0 does. Yield its address."""
    leader, server = cluster.leaders[0], grpc.aio.server()
    addr = f"127.0.0.1:{server.add_secure_port('127.0.0.1:0', leader.credentials.server_credentials())}"
    await server.start()
    cluster.follower.follow(leader.id, addr)
    yield addr
    await server.stop(None)


def serialized(**arguments: CallValue) -> bytes:
    return CallFields(values=arguments).SerializeToString(deterministic=True)


async def refusal(stub: ControlStub, name: str, arguments: bytes = b"") -> PyswarmError:
    with pytest.raises(grpc.aio.AioRpcError) as failure:
        await stub.Forward(CallRequest(format=FORMAT, name=name, arguments=arguments))
    return error_of(failure.value)


@pytest.mark.parametrize("name", ["", "nothing", "get_unlock_key", "read_state", "logs", "close", "__init__"])
async def test_only_calls_of_the_leader_can_be_made(stub: ControlStub, name: str):
    error = await refusal(stub, name)
    assert (type(error), error.message) == (InvalidArgument, f"the leader has no control call {name!r}")


async def test_only_logs_can_be_streamed(stub: ControlStub):
    with pytest.raises(grpc.aio.AioRpcError, match="the leader has no stream 'watch'"):
        await stub.ForwardLogs(CallRequest(format=FORMAT, name="watch")).read()


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (b"\xff", "malformed CallFields"),
        (serialized(by=NOBODY), "ref is missing"),
        (serialized(ref=WEB, by=NOBODY, force=CallValue(flag=True)), "'force' is unknown"),
        (serialized(ref=WEB, by=CallValue(data=b"hunter2")), "by: expected text, got data"),
    ],
)
async def test_malformed_arguments_change_nothing(stub: ControlStub, world: ControlWorld, arguments: bytes, text: str):
    await world.create("web")
    error = await refusal(stub, "remove_service", arguments)
    assert (type(error), error.message) == (InvalidArgument, f"wrong arguments for remove_service: {text}")
    assert world.store.service_by_name("web") is not None


@pytest.mark.parametrize("other", [0, FORMAT - 1, FORMAT + 1])
@pytest.mark.parametrize("arguments", [b"\xff", serialized(ref=WEB, by=NOBODY)])
async def test_leader_refuses_another_format_before_it_reads_the_arguments(
    stub: ControlStub, world: ControlWorld, other: int, arguments: bytes
):
    await world.create("web")
    removal = stub.Forward(CallRequest(format=other, name="remove_service", arguments=arguments))
    logs = stub.ForwardLogs(CallRequest(format=other, name="logs", arguments=arguments))
    assert await removal.code() is await logs.code() is grpc.StatusCode.UNIMPLEMENTED
    assert world.store.service_by_name("web") is not None


async def test_follower_of_another_version_names_the_upgrade_and_invites_a_retry(cluster: Cluster, old_leader: str):
    control = cluster.control
    for call in (
        control.explain_service("web"),
        control.remove_service("web"),
        control.create_service(make_spec(), b"1"),
        anext(control.logs(["web"], [], LogOptions())),
    ):
        with pytest.raises(
            Upgrading, match=f"is being upgraded: the leader, {old_leader}, .*`pyswarm node upgrade`"
        ) as e:
            await call
        assert "Retry-After" in api_error(e.value).headers


async def test_follower_of_another_version_lists_the_nodes_as_it_sees_them(cluster: Cluster, old_leader: str):
    local = cluster.local
    local.consensus.leadership = Leadership(is_leader=True)  # only a leader can write to its store
    await local.add_node("m", Role.MANAGER)
    own = await local.control.get_node("m")
    assert own.manager is not None
    assert await cluster.control.list_nodes({}) == [own] == [await cluster.control.get_node("m")]


async def test_request_and_result_can_exceed_64_mib(cluster: Cluster, world: ControlWorld):
    configs = tuple(ConfigSpec(f"shop_{number}", data=bytes([number]) * (1 << 20)) for number in range(70))
    request = ReleaseRequest(stack="shop", configs=configs)
    result = ReleaseResult(release=Release(specs=bytes(70 << 20)))
    received = []

    async def submit_release(request: ReleaseRequest, request_id: bytes, dry_run: bool) -> ReleaseResult:
        received.append(request)
        return result

    world.control.submit_release = submit_release
    is_same_result = await cluster.control.submit_release(request, b"1") == result
    is_same_request = received == [request]  # pytest would take long to show the difference
    assert is_same_result
    assert is_same_request


async def test_too_large_request_is_refused_before_it_is_sent(
    cluster: Cluster, world: ControlWorld, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(remote, "_MAX_ARGUMENTS", 100)
    with pytest.raises(ResourceExhausted, match="at most 128 MiB"):
        await cluster.control.create_service(make_spec(labels={"a": "x" * 100}), b"1")
    assert list(world.store.services()) == []
