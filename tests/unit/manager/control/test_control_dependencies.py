"""Secrets and configs through the control API. The ids in the test names refer to docs/internals/swarm-behaviour.md."""

import pytest

from core.errors import (
    AlreadyExists,
    NotFound,
    OutOfSequence,
    ResourceExhausted,
)
from core.model import (
    Config,
    Mount,
    MountType,
    Secret,
    SecretOrConfigKind,
    ServiceMode,
    Task,
    UpdateState,
)
from tests.support.memory.control_world import ControlWorld
from tests.unit.manager.control.secrets_and_configs import (
    KINDS,
    UNDER_WAY,
    create,
    get,
    make,
    refused,
    set_state,
    using,
)


@pytest.fixture
def world() -> ControlWorld:
    return ControlWorld()


async def test_secret_is_found_by_id_name_or_prefix_and_returned_without_its_data(world: ControlWorld) -> None:
    secret_id = await create(world, data=b"hidden words")
    for ref in (secret_id, "one", "ONE", secret_id[:5]):
        found = await world.control.get_object(Secret, ref)
        assert (found.id, found.spec.name, found.spec.data, found.revision) == (secret_id, "one", b"", 1)
    assert [secret.spec.data for secret in await world.control.list_objects(Secret, {})] == [b""]
    held = world.store.secret(secret_id)
    assert held is not None
    assert held.spec.data == b"hidden words"
    assert world.barriers == 5, "every read must wait until the store is up to date"


async def test_answers_contain_the_data_of_configs(world: ControlWorld) -> None:
    await create(world, Config, data=b"read me")
    assert (await world.control.get_object(Config, "one")).spec.data == b"read me"
    assert [config.spec.data for config in await world.control.list_objects(Config, {})] == [b"read me"]


@pytest.mark.parametrize("kind", KINDS)
async def test_names_are_unique_and_repeated_requests_create_one_object(world, kind) -> None:
    first = await create(world, kind)
    assert await create(world, kind) == first
    noun = kind.__name__.lower()
    await refused(
        world.control.create_object(kind(spec=make(kind, "One")), b"2"), f"^{noun} One already exists$", AlreadyExists
    )
    await refused(
        world.control.create_object(kind(spec=make(kind, "two")), f"make {kind.__name__} one".encode()), "already used"
    )
    await refused(get(world, kind, "nosuch"), f"^{noun} nosuch not found$", NotFound)


async def test_secret_and_config_may_have_the_same_name(world: ControlWorld) -> None:
    await create(world, Secret)
    await create(world, Config)


@pytest.mark.parametrize(("kind", "limit"), [(Secret, 500 << 10), (Config, 1000 << 10)])
async def test_API_04_empty_and_too_large_data_is_refused(
    world: ControlWorld, kind: SecretOrConfigKind, limit: int
) -> None:
    noun = kind.__name__.lower()
    for data in (b"", b"x" * limit):
        words = f"^{noun} data must be larger than 0 and less than {limit} bytes$"
        await refused(world.control.create_object(kind(spec=make(kind, data=data)), b"1"), words)
    await create(world, kind, data=b"x" * (limit - 1))
    await refused(world.control.add_secret_or_config_version(kind, "one", b"", b"2"), "must be larger than 0")


@pytest.mark.parametrize("name", ["", "-a", "a-", "a b", "ä", "a/b", "a\n", "x" * 65, "."])
async def test_API_04_invalid_names_are_refused(world: ControlWorld, name: str) -> None:
    await refused(world.control.create_object(Secret(spec=make(Secret, name)), b"1"), "name")


@pytest.mark.parametrize("name", ["a", "A1", "a.b-c_d", "x" * 64])
async def test_API_04_valid_names_are_accepted(world: ControlWorld, name: str) -> None:
    await create(world, Secret, name)


@pytest.mark.parametrize("kind", KINDS)
async def test_API_04_only_labels_can_be_updated(world: ControlWorld, kind: SecretOrConfigKind) -> None:
    item_id = await create(world, kind)
    item = await get(world, kind, item_id)
    labelled = make(kind, labels={"a": "b"})
    await world.control.update_secret_or_config(item_id, item.meta.version, labelled)
    stale = world.control.update_secret_or_config(item_id, item.meta.version, labelled)
    await refused(stale, "out of sequence", OutOfSequence)
    version = (await get(world, kind, item_id)).meta.version
    for spec in (make(kind, "other"), make(kind, data=b"else")):
        await refused(
            world.control.update_secret_or_config(item_id, version, spec), "^only updates to Labels are allowed$"
        )
    await world.control.update_secret_or_config(item_id, version, make(kind, data=b""))
    held = world.store.secret_or_config((kind, item_id))
    assert held is not None
    assert (held.spec.labels, held.spec.data, held.revision) == ({}, b"data", 1)
    await refused(world.control.update_secret_or_config("nosuch", 1, make(kind)), "nosuch not found", NotFound)


async def test_too_large_labels_are_refused(world: ControlWorld) -> None:
    spec = make(Config, labels={"a": "x" * (16 << 10)})
    await refused(world.control.create_object(Config(spec=spec), b"1"), "the limit is 16KiB", ResourceExhausted)


async def test_unknown_template_driver_is_refused(world: ControlWorld) -> None:
    await refused(world.control.create_object(Config(spec=make(Config, templating="jinja")), b"1"), "jinja")


@pytest.mark.parametrize("kind", KINDS)
async def test_lists_support_dockers_filters(world: ControlWorld, kind: SecretOrConfigKind) -> None:
    ids = {name: await create(world, kind, name) for name in ("web", "web2", "db")}
    labelled = make(kind, "db", labels={"a": "b"})
    await world.control.update_secret_or_config(ids["db"], (await get(world, kind, "db")).meta.version, labelled)
    for filters, names in (
        ({"name": ["we"]}, {"web", "web2"}),
        ({"names": ["web"]}, {"web"}),
        ({"names": ["web", "db"]}, {"web", "db"}),
        ({"id": [ids["db"][:10]]}, {"db"}),
        ({"label": ["a=b"]}, {"db"}),
        ({"label": ["a"], "name": ["w"]}, set()),
    ):
        assert {item.spec.name for item in await world.control.list_objects(kind, filters)} == names, filters
    await refused(world.control.list_objects(Secret, {"driver": ["x"]}), "invalid filter 'driver'")


@pytest.mark.parametrize("kind", KINDS)
async def test_API_04_used_secrets_and_configs_cannot_be_removed(world: ControlWorld, kind: SecretOrConfigKind) -> None:
    item_id = await create(world, kind)
    task = using([(item_id, "one", "one")]) if kind is Secret else using(configs=[(item_id, "one", "one")])
    web = await world.create("web", task=task)
    noun = kind.__name__.lower()
    await refused(world.control.remove_object(kind, "one"), f"^{noun} 'one' is in use by the following service: web$")
    await world.create("api", task=task)
    await refused(world.control.remove_object(kind, item_id), "services: web, api$")
    await world.control.remove_service("api")
    await world.change_service(web, task=using())
    await world.control.remove_object(kind, "one")
    await refused(get(world, kind, "one"), "one not found", NotFound)


@pytest.mark.parametrize("kind", KINDS)
async def test_secrets_and_configs_needed_for_a_rollback_cannot_be_removed(
    world: ControlWorld, kind: SecretOrConfigKind
) -> None:
    item_id = await create(world, kind)
    task = using([(item_id, "one", "one")]) if kind is Secret else using(configs=[(item_id, "one", "one")])
    web = await world.change_service(await world.create("web", task=task), task=using())
    for state in UNDER_WAY:
        await set_state(world, web, state)
        await refused(world.control.remove_object(kind, "one"), "in use by the following service: web$")
    await set_state(world, web, UpdateState.COMPLETED)
    await world.control.remove_object(kind, "one")


async def test_secret_cannot_be_removed_until_an_update_has_replaced_its_tasks(world: ControlWorld) -> None:
    item_id = await create(world)
    web = await world.create("web", task=using([(item_id, "one", "one")]))
    await world.add_task("1", web)
    await world.change_service(web, task=using())
    await refused(world.control.remove_object(Secret, "one"), "in use by the following service: web$")
    await world.change(lambda tx: tx.delete(Task, "1"))
    await world.control.remove_object(Secret, "one")


async def test_secret_of_a_jobs_previous_spec_can_be_removed(world: ControlWorld) -> None:
    item_id = await create(world)
    job = await world.create(
        "job", mode=ServiceMode.REPLICATED_JOB, replicas=None, task=using([(item_id, "one", "one")])
    )
    await world.add_task("1", job)
    await world.change_service(job, task=using())
    await world.control.remove_object(Secret, "one")


async def test_rollback_to_a_removed_secret_is_refused(world: ControlWorld) -> None:
    web = await world.create("web", task=using([(await create(world), "one", "one")]))
    changed = await world.change_service(web, task=using())
    await world.control.remove_object(Secret, "one")
    await refused(world.control.rollback_service(web.id, changed.meta.version), "secret not found: one")


async def test_API_04_invalid_references_are_refused(world: ControlWorld) -> None:
    item_id = await create(world)
    for task, words in (
        (using([("nosuch", "one", "one")]), "^secret not found: one$"),
        (using([(item_id, "other", "one")]), "^secret not found: other$"),
        (using([("x", "a", "a"), ("y", "b", "b")]), "^secrets not found: a, b$"),
        (using(configs=[(item_id, "one", "one")]), "^config not found: one$"),
        (using([("", "one", "one")]), "malformed secret reference"),
        (using(configs=[(item_id, "", "one")]), "malformed config reference"),
    ):
        await refused(world.create("web", task=task), words)
    web = await world.create("web", task=using([(item_id, "one", "one")]))
    await refused(world.change_service(web, task=using([("nosuch", "one", "one")])), "^secret not found: one$")


async def test_API_04_conflicting_targets_are_refused(world: ControlWorld) -> None:
    one, two = await create(world), await create(world, Secret, "two")
    config = await create(world, Config)
    for task in (
        using([(one, "one", "x"), (two, "two", "x")]),
        using([(one, "one", "x"), (two, "two", "/run/secrets/x")]),
        using([(one, "one", "//run//x")], [(config, "one", "run/x")]),
        using([(one, "one", "/x")], mounts=(Mount(type=MountType.TMPFS, target="/x"),)),
    ):
        await refused(world.create("web", task=task), "have a conflicting target: '/")
    await world.create("web", task=using([(one, "one", "x"), (one, "one", "y")], [(config, "one", "x")]))


@pytest.mark.parametrize("target", ["", "/", "//", "a/", "..", "../../etc/passwd", "/run/../etc/passwd", ".", "a\0b"])
async def test_invalid_target_paths_are_refused(world: ControlWorld, target: str) -> None:
    one = await create(world)
    await refused(world.create("web", task=using([(one, "one", target)])), "target")


@pytest.mark.parametrize(
    "file",
    [{"uid": "root"}, {"gid": "-1"}, {"uid": "4294967295"}, {"uid": ""}, {"mode": 0o1000}, {"mode": -1}, {"uid": "²"}],
)
async def test_invalid_owners_and_modes_of_files_are_refused(world: ControlWorld, file: dict[str, object]) -> None:
    one = await create(world)
    await refused(world.create("web", task=using([(one, "one", "x")], **file)), "uid|gid|mode")
