"""Forwarded calls during a change of leader, without a quorum, and with a leader that does not answer."""

import asyncio

import pytest

from core.errors import NoQuorum, NotLeader, Unavailable, UnknownOutcome
from core.ids import new_id
from core.model import LogOptions
from raft import Leadership
from tests.support.memory.control_world import ControlWorld, make_spec
from tests.support.raft.managers import Authority
from tests.unit.manager.control.routed_cluster import Cluster, Leader


def waits(**seconds: float) -> pytest.MarkDecorator:
    """Limit how many seconds the follower's calls wait for a leader."""
    return pytest.mark.parametrize("cluster", [seconds], indirect=True, ids=["waits"])


async def test_leader_answers_from_its_own_store(cluster: Cluster):
    cluster.local.consensus.leadership = Leadership(is_leader=True)
    await cluster.local.create_cluster()
    cluster.follower.follow(cluster.credentials.identity.node_id, "", is_leader=True)
    await cluster.control.create_service(make_spec(), b"1")
    assert cluster.local.store.service_by_name("web") is not None


async def test_read_is_retried_on_the_next_leader(cluster: Cluster):
    second = await cluster.add_leader()
    await second.world.add_node("new")
    await cluster.leaders[0].stop()
    reading = asyncio.create_task(cluster.control.dry_run_service(make_spec()))
    await asyncio.sleep(0.05)
    assert not reading.done()
    cluster.follower.follow("", "")
    await asyncio.sleep(0.05)
    assert not reading.done()
    cluster.follow(second)
    assert [node.node_id for node in (await reading).nodes] == ["new"]


async def test_follower_waits_for_a_leader_before_it_reads_its_own_store(cluster: Cluster):
    leaders: list[str] = []

    async def barrier() -> None:
        leaders.append(cluster.follower.leadership.leader_id)
        if not cluster.follower.leadership.leader_id:
            raise NotLeader

    cluster.local.read_barrier = barrier
    cluster.follower.follow("", "")
    reading = asyncio.create_task(cluster.control.list_services({}))
    await asyncio.sleep(0.05)
    cluster.follow(cluster.leaders[0])
    assert await reading == []
    assert leaders == ["", cluster.leaders[0].id]


@waits(leader_wait=0.2)
async def test_time_limit_for_finding_a_leader_begins_with_the_first_failure(cluster: Cluster):
    async def barrier() -> None:
        if not cluster.follower.leadership.leader_id:
            await asyncio.sleep(0.4)
            asyncio.get_running_loop().call_soon(cluster.follow, cluster.leaders[0])
            raise NotLeader

    cluster.local.read_barrier = barrier
    cluster.follower.follow("", "")
    assert await cluster.control.list_services({}) == []


async def test_manager_that_was_just_started_waits_longer_for_its_first_leader():
    starting = Cluster(leader_wait=0.05, quorum_wait=1e9)
    leader = await starting.add_leader()
    try:
        reading = asyncio.create_task(starting.control.dry_run_service(make_spec()))
        await asyncio.sleep(0.2)
        starting.follow(leader)
        assert not (await reading).nodes
    finally:
        await starting.control.close()
        await leader.stop()


async def test_logs_wait_for_a_leader(cluster: Cluster):
    cluster.follower.follow("", "")

    async def read() -> list[object]:
        return [line async for batch in cluster.control.logs((), (), LogOptions()) for line in batch]

    reading = asyncio.create_task(read())
    await asyncio.sleep(0.05)
    assert not reading.done()
    cluster.follow(cluster.leaders[0])
    assert await reading == []


async def test_refused_write_is_retried_on_the_next_leader(cluster: Cluster, world: ControlWorld):
    service = await world.create("web")
    world.consensus.leadership = Leadership(2, "other", "other:2377", False)
    removing = asyncio.create_task(cluster.control.remove_service("web"))
    await asyncio.sleep(0.05)
    second = await cluster.add_leader()
    await second.world.create("web")
    cluster.follow(second)
    await removing
    assert second.world.store.service_by_name("web") is None
    assert world.store.service(service.id) is not None


async def test_interrupted_creation_is_retried_with_the_same_request_id(cluster: Cluster, world: ControlWorld):
    """The first leader stops before it answers, but the second leader already has the new service."""
    second = await cluster.add_leader()

    async def commit_and_stop(command: bytes, request_id: bytes) -> int:
        await second.world.create("web", b"request")
        await cluster.leaders[0].stop()
        raise AssertionError("the call must be cancelled when its server stops")

    world.consensus.propose = commit_and_stop
    creating = asyncio.create_task(cluster.control.create_service(make_spec(), b"request"))
    await asyncio.sleep(0.1)
    cluster.follow(second)
    service = await creating
    assert [service] == list(second.world.store.services())


@waits(leader_wait=0.05)
async def test_interrupted_removal_is_not_retried(cluster: Cluster, world: ControlWorld):
    await world.create("web")

    async def stop(command: bytes, request_id: bytes) -> int:
        await cluster.leaders[0].stop()
        raise AssertionError("the call must be cancelled when its server stops")

    world.consensus.propose = stop
    with pytest.raises(UnknownOutcome, match=r"was lost\. The change may have been made"):
        await cluster.control.remove_service("web")


@waits(quorum_wait=0.05)
@pytest.mark.parametrize("call", ["list_nodes", "list_services", "remove_service"])
async def test_error_about_a_lost_quorum_has_the_number_of_reachable_managers(cluster: Cluster, call: str):
    async def barrier() -> None:
        raise cluster.follower.absence

    cluster.local.read_barrier = barrier
    cluster.follower.absence = NoQuorum(2, 5)
    cluster.follower.has_quorum = False
    cluster.follower.follow("", "")
    with pytest.raises(NoQuorum, match="2 of 5 managers can be reached and 3 are needed"):
        await getattr(cluster.control, call)({} if call.startswith("list") else "web")


@waits(quorum_wait=0.05)
async def test_losing_the_quorum_shortens_the_wait(cluster: Cluster):
    cluster.follower.follow("", "")
    removing = asyncio.create_task(cluster.control.remove_service("web"))
    await asyncio.sleep(0.2)
    assert not removing.done()
    cluster.follower.absence, cluster.follower.has_quorum = NoQuorum(2, 5), False
    with pytest.raises(NoQuorum):
        await removing


@waits(quorum_wait=1e9)
async def test_leader_that_loses_its_quorum_does_not_retry_a_creation(cluster: Cluster):
    async def unknown(command: bytes, request_id: bytes) -> int:
        cluster.follower.has_quorum = False
        raise UnknownOutcome

    cluster.local.consensus.leadership = Leadership(is_leader=True)
    await cluster.local.create_cluster()
    cluster.local.consensus.propose = unknown
    cluster.follower.follow(cluster.credentials.identity.node_id, "", is_leader=True)
    cluster.follower.absence = NoQuorum(2, 5)
    with pytest.raises(UnknownOutcome, match=r"2 of 5 managers can be reached.*may have been made"):
        await cluster.control.create_service(make_spec(), b"1")


@pytest.mark.parametrize(
    "cluster",
    [
        pytest.param({"quorum_wait": 0.0}, id="failed call is not retried"),
        pytest.param({"quorum_wait": 0.05}, id="failed call is retried"),
    ],
    indirect=True,
)
async def test_interrupted_creation_reports_the_lost_quorum_and_the_unknown_outcome(
    cluster: Cluster, world: ControlWorld
):
    reached = asyncio.Event()

    async def hang(command: bytes, request_id: bytes) -> int:
        reached.set()
        return await asyncio.Future()

    world.consensus.propose = hang
    creating = asyncio.create_task(cluster.control.create_service(make_spec(), b"1"))
    await reached.wait()
    cluster.follower.absence, cluster.follower.has_quorum = NoQuorum(1, 3), False
    cluster.follower.follow("", "")
    with pytest.raises(UnknownOutcome, match=r"1 of 3 managers can be reached.*may have been made"):
        await creating


@waits(quorum_wait=0.05)
async def test_lost_quorum_is_reported_rather_than_an_unreachable_leader(cluster: Cluster):
    await cluster.leaders[0].stop()
    cluster.follower.absence, cluster.follower.has_quorum = NoQuorum(1, 3), False
    with pytest.raises(NoQuorum):
        await cluster.control.remove_service("web")


@waits(quorum_wait=1e9)
async def test_leader_without_a_quorum_refuses_at_once(cluster: Cluster):
    async def no_quorum(command: bytes, request_id: bytes) -> int:
        raise NoQuorum(2, 5)

    cluster.local.consensus.leadership = Leadership(is_leader=True)
    await cluster.local.create_cluster()
    await cluster.local.create("web")
    cluster.local.consensus.propose = no_quorum
    cluster.follower.absence, cluster.follower.has_quorum = NoQuorum(2, 5), False
    cluster.follower.follow(cluster.credentials.identity.node_id, "", is_leader=True)
    with pytest.raises(NoQuorum):
        await cluster.control.remove_service("web")


@waits(leader_wait=0.05)
@pytest.mark.parametrize(("call", "error"), [("explain_service", Unavailable), ("remove_service", UnknownOutcome)])
async def test_call_to_an_unresponsive_leader_ends_when_the_leader_is_lost(
    cluster: Cluster, world: ControlWorld, call: str, error: type[Exception]
):
    await world.create("web")
    reached = asyncio.Event()

    async def hang(*_: object) -> int:
        reached.set()
        return await asyncio.Future()

    world.consensus.propose = hang
    world.read_barrier = hang
    calling = asyncio.create_task(getattr(cluster.control, call)("web"))
    await reached.wait()
    cluster.follower.follow("", "")
    with pytest.raises(error, match=r"was lost|no leader"):
        await calling


@waits(leader_wait=0.05)
async def test_error_after_the_wait_says_that_the_cluster_has_no_leader(cluster: Cluster):
    cluster.follower.follow("", "")
    with pytest.raises(NotLeader, match="the cluster has no leader"):
        await cluster.control.explain_service("web")
    with pytest.raises(NotLeader, match="the cluster has no leader"):
        await cluster.control.remove_service("web")


@waits(leader_wait=0.05)
async def test_error_has_the_address_of_an_unreachable_leader(cluster: Cluster):
    leader = cluster.leaders[0]
    await leader.stop()
    for call in (cluster.control.explain_service("web"), cluster.control.remove_service("web")):
        with pytest.raises(Unavailable, match=f"the leader, {leader.addr}, cannot be reached; try again"):
            await call


@waits(leader_wait=0.05)
async def test_follower_with_a_quorum_does_not_report_that_its_leader_has_none(cluster: Cluster, world: ControlWorld):
    async def no_quorum(command: bytes, request_id: bytes) -> int:
        raise NoQuorum(1, 3)

    world.consensus.propose = no_quorum
    with pytest.raises(NotLeader, match="the cluster has no leader"):
        await cluster.control.create_service(make_spec(), b"1")


async def test_write_that_a_leader_without_a_quorum_refuses_goes_to_the_next_one(cluster: Cluster, world: ControlWorld):
    async def no_quorum(command: bytes, request_id: bytes) -> int:
        raise NoQuorum(1, 3)

    async def elect(*_: object) -> None:
        cluster.follow(successor)

    successor = await cluster.add_leader()
    await world.create("web")
    await successor.world.create("web")
    world.consensus.propose = no_quorum
    cluster.control._wait_for_new_leader = elect
    await cluster.control.remove_service("web")
    assert successor.world.store.service_by_name("web") is None


async def test_calls_work_after_the_followers_certificate_is_replaced(cluster: Cluster):
    await cluster.control.create_service(make_spec(), b"1")
    new = cluster.authority.credentials(cluster.credentials.identity.node_id).bundle
    cluster.credentials.replace(new)
    await cluster.control.remove_service("web")


@waits(leader_wait=0.05)
async def test_another_manager_at_the_leaders_address_is_refused(cluster: Cluster):
    cluster.follower.follow(new_id(), cluster.leaders[0].addr)
    with pytest.raises(Unavailable):
        await cluster.control.explain_service("web")


@waits(leader_wait=0.05)
async def test_leader_of_another_cluster_is_refused(cluster: Cluster):
    stranger = await Leader(Authority()).start()
    cluster.leaders.append(stranger)
    cluster.follow(stranger)
    with pytest.raises(Unavailable, match=f"{stranger.addr}: the server has no valid certificate"):
        await cluster.control.remove_service("web")
