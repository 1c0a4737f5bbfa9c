"""New versions of secrets and configs through the control API."""

from dataclasses import replace

import pytest

from core.errors import (
    FailedPrecondition,
)
from core.model import (
    Config,
    Secret,
    SecretOrConfigKind,
    Task,
    UpdateState,
)
from core.model.secrets_and_configs import references_of
from tests.support.memory.control_world import ControlWorld
from tests.unit.manager.control.secrets_and_configs import (
    KINDS,
    UNDER_WAY,
    create,
    get,
    refused,
    set_state,
    used_by,
    using,
)


@pytest.fixture
def world() -> ControlWorld:
    return ControlWorld()


@pytest.mark.parametrize("kind", KINDS)
async def test_new_version_updates_every_service_that_uses_the_old_one(world: ControlWorld, kind) -> None:
    old = await create(world, kind)
    other = await create(world, kind, "other")
    pairs = [(old, "one", "a"), (other, "other", "b"), (old, "one", "c")]
    task = using(pairs) if kind is Secret else using(configs=pairs)
    web, idle = await world.create("web", task=task), await world.create("idle", task=using())
    new = await world.control.add_secret_or_config_version(kind, "one", b"newer", b"v2")
    newest = world.store.secret_or_config((kind, new))
    former = world.store.secret_or_config((kind, old))
    assert newest is not None
    assert former is not None
    assert (newest.spec.data, newest.revision, newest.spec.name, newest.superseded_by) == (b"newer", 2, "one", "")
    assert (former.spec.data, former.revision, former.superseded_by) == (b"data", 1, new)
    assert (await get(world, kind, "one")).id == new
    assert (await get(world, kind, old)).id == old
    assert [item.id for item in await world.control.list_objects(kind, {"name": ["one"]})] == [new]
    rolled = await world.control.get_service(web.id)
    assert used_by(rolled) == {"one": new, "other": other}
    assert [item.file.name for item in references_of(rolled.spec.task.container)] == ["a", "b", "c"]
    assert (rolled.spec_version, rolled.previous_spec, rolled.update_status) == (web.spec_version + 1, web.spec, None)
    assert await world.control.get_service(idle.id) == idle


async def test_services_can_keep_the_old_version(world: ControlWorld) -> None:
    old = await create(world)
    web = await world.create("web", task=using([(old, "one", "one")]))
    new = await world.control.add_secret_or_config_version(Secret, "one", b"newer", b"v2", keep_services=True)
    assert new != old
    assert await world.control.get_service(web.id) == web
    assert await world.control.has_data(Secret, "one", b"newer")
    assert not await world.control.has_data(Secret, "one", b"data")


async def test_new_version_updates_services_in_the_same_log_entry(world: ControlWorld) -> None:
    task = using([(await create(world), "one", "one")])
    for name in ("a", "b", "c"):
        await world.create(name, task=task)
    before = world.store.index
    await world.control.add_secret_or_config_version(Secret, "one", b"newer", b"v2")
    assert world.store.index == before + 1


async def test_many_service_updates_are_split_over_several_log_entries(world: ControlWorld) -> None:
    item_id = await create(world, Config)
    labels = {"long": "x" * 50_000}
    for number in range(20):
        await world.create(f"s{number}", task=using(configs=[(item_id, "one", "one")]), labels=labels)
    before = world.store.index
    new = await world.control.add_secret_or_config_version(Config, "one", b"x" * (1000 << 10 - 1), b"v2")
    assert world.store.index > before + 2
    assert all(used_by(service) == {"one": new} for service in world.store.services())


async def test_repeated_request_or_the_same_data_creates_no_new_version(world: ControlWorld) -> None:
    old = await create(world)
    assert await world.control.add_secret_or_config_version(Secret, "one", b"data", b"v2") == old
    new = await world.control.add_secret_or_config_version(Secret, "one", b"newer", b"v3")
    before = world.store.index
    assert await world.control.add_secret_or_config_version(Secret, "one", b"newer", b"v3") == new
    assert world.store.index == before


async def test_repeated_request_does_not_replace_a_later_version(world: ControlWorld) -> None:
    web = await world.create("web", task=using([(await create(world), "one", "one")]))
    await world.control.add_secret_or_config_version(Secret, "one", b"mine", b"v2")
    theirs = await world.control.add_secret_or_config_version(Secret, "one", b"theirs", b"v3")
    before = world.store.index
    await world.control.add_secret_or_config_version(Secret, "one", b"mine", b"v2")
    assert world.store.index == before
    assert (await world.control.get_object(Secret, "one")).id == theirs
    assert used_by(await world.control.get_service(web.id)) == {"one": theirs}


@pytest.mark.parametrize("kind", KINDS)
async def test_new_version_is_refused_during_a_service_update(world: ControlWorld, kind) -> None:
    old = await create(world, kind)
    task = using([(old, "one", "one")]) if kind is Secret else using(configs=[(old, "one", "one")])
    web = await world.create("web", task=task)
    for name in ("first", "idle"):
        await world.create(name, task=task)
    await world.change_service(web, replicas=2)
    for state in UNDER_WAY:
        await set_state(world, web, state)
        before = world.store.index
        await refused(
            world.control.add_secret_or_config_version(kind, "one", b"newer", b"v2"),
            r"following service: web\. .* update the service again or roll it back$",
            FailedPrecondition,
        )
        assert world.store.index == before
    for done, state in enumerate((UpdateState.COMPLETED, UpdateState.ROLLBACK_COMPLETED)):
        await set_state(world, web, state)
        newest = await world.control.add_secret_or_config_version(kind, "one", f"{done}".encode(), f"v{done}".encode())
        assert all(used_by(service) == {"one": newest} for service in world.store.services())


async def test_new_version_is_refused_while_a_task_has_an_old_spec(world: ControlWorld) -> None:
    pairs = [(await create(world), "one", "one")]
    web = await world.create("web", task=using(pairs))
    await world.add_task("1", web)
    changed = await world.change_service(web, task=replace(web.spec.task, force_update=1))
    call = world.control.add_secret_or_config_version
    await refused(call(Secret, "one", b"newer", b"v2"), r"following service: web\.", FailedPrecondition)
    assert await world.control.get_service(web.id) == changed
    await world.change(lambda tx: tx.delete(Task, "1"))
    await call(Secret, "one", b"newer", b"v2")


async def test_next_version_also_updates_a_service_that_was_rolled_back(world: ControlWorld) -> None:
    old = await create(world)
    web = await world.create("web", task=using([(old, "one", "one")]))
    await world.control.add_secret_or_config_version(Secret, "one", b"bad", b"v2")
    current = await world.control.get_service(web.id)
    await world.control.rollback_service(web.id, current.meta.version)
    assert used_by(await world.control.get_service(web.id)) == {"one": old}
    await set_state(world, web, UpdateState.ROLLBACK_COMPLETED)
    newest = await world.control.add_secret_or_config_version(Secret, old, b"good", b"v3")
    assert used_by(await world.control.get_service(web.id)) == {"one": newest}
    assert (await world.control.get_object(Secret, "one")).revision == 3


@pytest.mark.parametrize("kind", KINDS)
async def test_removal_deletes_all_versions_unless_one_is_used(world: ControlWorld, kind: SecretOrConfigKind) -> None:
    old = await create(world, kind)
    task = using([(old, "one", "one")]) if kind is Secret else using(configs=[(old, "one", "one")])
    web = await world.create("web", task=task)
    new = await world.control.add_secret_or_config_version(kind, "one", b"newer", b"v2")
    current = await world.control.get_service(web.id)
    await world.control.rollback_service(web.id, current.meta.version)
    for ref in ("one", old, new):
        await refused(world.control.remove_object(kind, ref), "in use by the following service: web")
    await world.control.remove_service("web")
    await world.control.remove_object(kind, old)
    assert (list(world.store.secrets()), list(world.store.configs())) == ([], [])
    assert await create(world, kind) != new


async def test_rollback_without_a_previous_spec_is_refused(world: ControlWorld) -> None:
    web = await world.create("web", task=using([(await create(world), "one", "one")]))
    await refused(world.control.rollback_service(web.id, web.meta.version), "previous spec", FailedPrecondition)
