"""Services through the control API. The ids in the test names refer to docs/internals/swarm-behaviour.md."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from core.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, OutOfSequence
from core.ids import is_id
from core.model import (
    LogLine,
    LogOptions,
    Node,
    NodeState,
    NodeStatus,
    PortConfig,
    PortError,
    Protocol,
    Role,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskState,
    UpdateDetails,
    UpdateState,
    UpdateStatus,
)
from manager.control import TaskCounts
from manager.state.store import Event, EventKind
from tests.support.memory.control_world import ControlWorld, host, ingress, make_spec


@pytest.fixture
async def world() -> ControlWorld:
    made = ControlWorld()
    await made.create_cluster()
    return made


async def test_repeated_request_creates_one_service(world: ControlWorld):
    first = await world.create("web", b"request")
    again = await world.create("web", b"request")
    assert again == first
    assert is_id(first.id)
    assert (first.spec_version, first.previous_spec) == (1, None)
    assert len(list(world.store.services())) == 1


async def test_request_id_cannot_be_reused_for_another_service(world: ControlWorld):
    await world.create("web", b"request")
    with pytest.raises(InvalidArgument, match="already used to create service web"):
        await world.create("other", b"request")


@pytest.mark.parametrize("request_id", [b"", b"x" * 65])
async def test_request_id_of_invalid_length_is_refused(world: ControlWorld, request_id: bytes):
    with pytest.raises(InvalidArgument, match="1 to 64 bytes"):
        await world.control.create_service(make_spec(), request_id)


async def test_names_are_unique_regardless_of_case(world: ControlWorld):
    await world.create("web", b"1")
    with pytest.raises(AlreadyExists, match="name conflicts with an existing object: service WEB already exists"):
        await world.create("WEB", b"2")


async def test_service_without_a_name_gets_a_generated_one(world: ControlWorld):
    first = await world.create("", b"1")
    again = await world.create("", b"1")
    other = await world.create("", b"2")
    assert first.spec.name == again.spec.name != other.spec.name
    assert first.spec.name.count("_") == 2


async def test_refused_service_is_not_stored(world: ControlWorld):
    index = world.store.index
    with pytest.raises(InvalidArgument):
        await world.create("we b", b"1")
    assert world.store.index == index


async def test_update_keeps_the_previous_spec_and_increases_the_version(world: ControlWorld):
    service = await world.create()
    changed = await world.change_service(service, replicas=3)
    assert (changed.spec.replicas, changed.previous_spec) == (3, service.spec)
    assert changed.spec_version == 2
    assert changed.meta.version > service.meta.version


async def test_update_of_an_old_version_is_refused(world: ControlWorld):
    service = await world.create()
    await world.change_service(service, replicas=3)
    with pytest.raises(OutOfSequence, match=r"^update out of sequence$"):
        await world.control.update_service(service.id, service.meta.version, service.spec)


async def test_update_with_the_same_spec_changes_only_the_metadata(world: ControlWorld):
    service = await world.create()
    same = await world.change_service(service)
    assert same.meta.version > service.meta.version
    assert replace(same, meta=service.meta) == service


async def test_update_with_the_same_spec_resumes_a_paused_update(world: ControlWorld):
    service = await world.create()
    paused = replace(service, update_status=UpdateStatus(UpdateState.PAUSED))
    await world.change(lambda tx: tx.update(paused))
    resumed = await world.change_service(service)
    assert (resumed.update_status, resumed.spec_version, resumed.previous_spec) == (None, 2, None)


async def test_API_01_renaming_and_changing_the_mode_are_refused(world: ControlWorld):
    service = await world.create()
    with pytest.raises(InvalidArgument, match="renaming services is not supported"):
        await world.change_service(service, name="other")
    with pytest.raises(InvalidArgument, match="service mode change is not allowed"):
        await world.change_service(service, mode=ServiceMode.GLOBAL)


async def test_UPD_11_rollback_exchanges_spec_and_previous_spec(world: ControlWorld):
    service = await world.create(replicas=1)
    with pytest.raises(FailedPrecondition, match=f"service {service.id} does not have a previous spec"):
        await world.control.rollback_service(service.id, service.meta.version)
    changed = await world.change_service(service, replicas=3)
    back = await world.control.rollback_service(service.id, changed.meta.version)
    assert (back.spec.replicas, back.previous_spec, back.spec_version) == (1, changed.spec, 3)
    assert back.update_status == UpdateStatus(
        UpdateState.ROLLBACK_STARTED,
        world.clock.now(),
        message="manually requested rollback",
        details=UpdateDetails("manually requested rollback", is_requested=True),
    )
    with pytest.raises(OutOfSequence):
        await world.control.rollback_service(service.id, changed.meta.version)
    again = await world.control.rollback_service(service.id, back.meta.version)
    assert (again.spec.replicas, again.previous_spec) == (3, back.spec)


async def test_user_of_a_change_is_stored(world: ControlWorld):
    await world.create_cluster()
    service = await world.control.create_service(make_spec(replicas=1), b"1", by="root on m1")
    assert (service.spec.replicas, service.changed_by) == (1, "root on m1")
    service = await world.control.update_service(
        service.id, service.meta.version, make_spec(replicas=2), by="eve on m2"
    )
    assert (service.spec.replicas, service.changed_by) == (2, "eve on m2")
    events: list[Event] = []
    world.store.watch(lambda commit: events.extend(commit.events))
    await world.control.remove_service("web", by="joe on m3")
    assert [(event.kind, event.object.changed_by) for event in events] == [(EventKind.DELETE, "joe on m3")]


@pytest.mark.parametrize("letters", [0, 12, 25])
async def test_service_is_removed_by_name_id_or_prefix(world: ControlWorld, letters: int):
    service = await world.create()
    await world.control.remove_service(service.id[:letters] or "web")
    assert world.store.service_by_name("web") is None
    with pytest.raises(NotFound, match="service web not found"):
        await world.control.remove_service("web")


@pytest.mark.parametrize(
    ("held", "wanted", "refused"),
    [
        (ingress(8080), ingress(8080), "as an ingress port"),
        (ingress(8080), host(8080), "as an ingress port"),
        (host(8080), ingress(8080), "as a host-published port"),
        (host(8080), host(8080), ""),
        (ingress(8080), ingress(8081), ""),
        (ingress(8080), ingress(0), ""),
    ],
)
async def test_API_03_two_services_can_share_a_port_only_in_host_mode(
    world: ControlWorld, held: object, wanted: object, refused: str
):
    first = await world.create("first", ports=[held])
    if not refused:
        second = await world.create("second", ports=[wanted])
        await world.change_service(second, replicas=2)
        return
    words = rf"port '8080' is already in use by service 'first' \({first.id}\) {refused}"
    with pytest.raises(InvalidArgument, match=words):
        await world.create("second", ports=[wanted])
    second = await world.create("second")
    with pytest.raises(InvalidArgument, match=words):
        await world.change_service(second, endpoint=make_spec(ports=[wanted]).endpoint)


async def test_API_03_allocated_port_of_another_service_is_refused(world: ControlWorld):
    service = await world.create("first", ports=[ingress(0)])
    allocated = replace(service, endpoint=replace(service.endpoint, ports=(ingress(30_000),)))
    await world.change(lambda tx: tx.update(allocated))
    with pytest.raises(InvalidArgument, match="port '30000' is already in use"):
        await world.create("second", ports=[ingress(30_000)])
    # The service itself can request the port that was allocated to it.
    await world.change_service(service, endpoint=make_spec(ports=[ingress(30_000)]).endpoint)


@pytest.mark.parametrize("publish", [ingress, host])
async def test_ports_of_pyswarm_itself_cannot_be_published(world: ControlWorld, publish: Callable[[int], PortConfig]):
    with pytest.raises(InvalidArgument, match="port '7947' is used by pyswarm itself"):
        await world.create("web", ports=[publish(7947)])
    await world.create("web", ports=[publish(7946)])


async def test_port_errors_of_down_nodes_are_not_shown(world: ControlWorld):
    service = await world.create("web", ports=[ingress(8080)])
    allocated = replace(service, endpoint=replace(service.endpoint, ports=(ingress(8080),)))
    errors = (PortError(8080, "it is taken"), PortError(8080, "it is taken for UDP", Protocol.UDP))
    for name, state in (("up", NodeState.READY), ("gone", NodeState.DOWN)):
        node = Node(id=name, status=NodeStatus(state), port_errors=errors)
        await world.change(lambda tx, node=node: tx.create(node))
    await world.change(lambda tx: tx.update(allocated))
    assert (await world.control.get_service("web")).error == "node up: it is taken"


async def test_rollback_to_a_port_of_another_service_is_refused(world: ControlWorld):
    service = await world.create("first", ports=[ingress(8080)])
    service = await world.change_service(service, endpoint=None)
    await world.create("second", ports=[ingress(8080)])
    with pytest.raises(InvalidArgument, match="port '8080' is already in use by service 'second'"):
        await world.control.rollback_service(service.id, service.meta.version)


async def test_list_has_the_task_counts_of_services(world: ControlWorld):
    web = await world.create("web", replicas=3)
    agents = await world.create("agents", mode=ServiceMode.GLOBAL)
    await world.create("plain")
    await world.add_task("t1", web)
    await world.add_task("t2", web, state=TaskState.STARTING)
    await world.add_task("t3", web, desired=TaskState.SHUTDOWN)
    await world.add_task("g1", agents, "n1", slot=0)
    await world.add_task("g2", agents, "n2", TaskState.PENDING, slot=0)
    await world.add_task("g3", agents, "n3", TaskState.SHUTDOWN, TaskState.SHUTDOWN, slot=0)
    listed = await world.control.list_services({})
    assert {service.spec.name: counts for service, counts in listed} == {
        "web": (1, 3, 0),
        "agents": (1, 2, 0),
        "plain": (0, 1, 0),
    }


async def test_every_read_waits_for_the_barrier(world: ControlWorld):
    """The barrier waits until the store has every change that was acknowledged before the read."""
    service = await world.create()
    await world.add_task("t", service)
    await world.add_node("n")
    before = world.barriers
    await world.control.get_cluster()
    await world.control.list_nodes({})
    await world.control.get_node("n")
    await world.control.list_services({})
    await world.control.get_service("web")
    await world.control.list_tasks({})
    await world.control.get_object(Task, "t")
    assert [batch async for batch in world.control.logs(["web"], [], LogOptions())] == []
    assert world.barriers == before + 8


async def test_log_broker_gets_ids_instead_of_names(world: ControlWorld):
    service = await world.create()
    await world.add_task("t1", service)
    world.lines = [LogLine(task_id="t1", data=b"hello\n")]
    options = LogOptions(tail=5)
    assert [line async for batch in world.control.logs(["web"], ["t1"], options) for line in batch] == world.lines
    assert world.log_calls == [([service.id], ["t1"], options)]
    with pytest.raises(NotFound, match="service gone not found"):
        async for _ in world.control.logs(["gone"], [], options):
            pass


async def test_spec_is_stored_without_added_defaults(world: ControlWorld):
    spec = ServiceSpec(name="web", task=make_spec().task)
    service = await world.control.create_service(spec, b"1")
    assert service.spec == spec
    assert (await world.control.get_service("web")).spec.replicas is None


async def test_tasks_of_a_failed_node_do_not_count_as_running(world: ControlWorld):
    await world.add_node("n1", Role.WORKER, NodeState.DOWN)
    service = await world.create("web", replicas=2)
    await world.add_task("t1", service, "n1", TaskState.ORPHANED)
    await world.add_task("t2", service, "n1", TaskState.FAILED)
    ((_, counts),) = await world.control.list_services({"name": ["web"]})
    assert counts == TaskCounts(0, 2)


@pytest.mark.parametrize("state", [UpdateState.UPDATING, UpdateState.COMPLETED, UpdateState.ROLLBACK_STARTED])
async def test_UPD_09_same_spec_does_not_restart_an_update(world: ControlWorld, state: UpdateState):
    service = await world.create()
    await world.change(lambda tx: tx.update(replace(service, update_status=UpdateStatus(state, started_at=7))))
    before = await world.control.get_service(service.id)
    assert replace(await world.change_service(service), meta=before.meta) == before
