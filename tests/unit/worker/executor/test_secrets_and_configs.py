"""Tests how the agent stores secrets and configs.

Ids in test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
from dataclasses import replace
from pathlib import Path

from core.model import Config, ConfigSpec, ContainerSpec, Secret, SecretReference, SecretSpec, TaskSpec
from proto import dispatcher_pb2 as pb
from proto import model_pb2
from tests.support.data.tasks import make_task
from tests.support.fakes.dispatcher import FakeSession
from worker.database import SqliteDatabase
from worker.executor.secrets_and_configs import SecretsAndConfigs

S1 = Secret(id="s1", spec=SecretSpec(name="one", data=b"the secret"))
S2 = Secret(id="s2", spec=SecretSpec(name="two", data=b"another"))
C1 = Config(id="s1", spec=ConfigSpec(name="config of the same id", data=b"how it is set up"))


async def test_secret_and_config_may_have_the_same_id() -> None:
    secrets_and_configs = SecretsAndConfigs()
    secrets_and_configs.replace([S1, C1])
    assert await secrets_and_configs.get((Secret, "s1")) == S1
    assert await secrets_and_configs.get((Config, "s1")) == C1
    secrets_and_configs.update([S2], [(Secret, "s1"), (Secret, "unknown")])
    assert await secrets_and_configs.get((Secret, "s1")) is None
    assert await secrets_and_configs.get((Config, "s1")) == C1
    assert await secrets_and_configs.get((Secret, "s2")) == S2


async def test_get_waits_for_the_first_complete_assignments() -> None:
    """Complete assignments contain all secrets and configs of the node."""
    secrets_and_configs = SecretsAndConfigs()
    getting = asyncio.create_task(secrets_and_configs.get((Secret, "s1")))
    secrets_and_configs.update([S2], [])
    await asyncio.sleep(10)
    assert not getting.done()
    secrets_and_configs.replace([S1])
    assert await getting == S1
    secrets_and_configs.replace([])
    assert await secrets_and_configs.get((Secret, "s1")) is None


def message(kind: pb.Assignments.Kind, sequence: int, **fields: object) -> pb.Assignments:
    return pb.Assignments(kind=kind, applies_to=sequence - 1, results_in=sequence, **fields)


def secret(item: Secret) -> model_pb2.Secret:
    return model_pb2.Secret(id=item.id, spec=model_pb2.SecretSpec(name=item.spec.name, data=item.spec.data))


async def open_session(cluster) -> FakeSession:
    session = await cluster.managers["m1:2377"].session()
    session.welcome()
    return session


async def test_AGT_05_assignments_add_and_remove_secrets_and_configs(cluster, start_agent) -> None:
    secrets_and_configs = SecretsAndConfigs()
    start_agent(secrets_and_configs=secrets_and_configs)
    session = await open_session(cluster)
    config = model_pb2.Config(id="s1", spec=model_pb2.ConfigSpec(name="c", data=b"config"))
    session.send(assignments=message(pb.Assignments.COMPLETE, 1, secrets=[secret(S1)], configs=[config]))
    found = await secrets_and_configs.get((Secret, "s1"))
    assert found is not None
    assert (found.spec.name, found.spec.data) == ("one", b"the secret")
    session.send(assignments=message(pb.Assignments.INCREMENTAL, 2, secrets=[secret(S2)], removed_configs=["s1"]))
    await asyncio.sleep(1)
    assert await secrets_and_configs.get((Config, "s1")) is None
    assert await secrets_and_configs.get((Secret, "s1")) is not None
    assert await secrets_and_configs.get((Secret, "s2")) is not None


async def test_assignments_in_several_messages_take_effect_together(cluster, executor, start_agent) -> None:
    secrets_and_configs = SecretsAndConfigs()
    start_agent(secrets_and_configs=secrets_and_configs)
    session = await open_session(cluster)
    session.send(assignments=message(pb.Assignments.COMPLETE, 1, secrets=[secret(S1)], more=True))
    getting = asyncio.create_task(secrets_and_configs.get((Secret, "s1")))
    await asyncio.sleep(10)
    assert not getting.done()
    session.send(assignments=message(pb.Assignments.COMPLETE, 1, secrets=[secret(S2)]))
    assert await getting is not None
    assert await secrets_and_configs.get((Secret, "s2")) is not None


async def test_complete_assignments_of_a_new_session_replace_all_secrets(cluster, start_agent) -> None:
    secrets_and_configs = SecretsAndConfigs()
    agent = start_agent(secrets_and_configs=secrets_and_configs)
    session = await open_session(cluster)
    session.send(assignments=message(pb.Assignments.COMPLETE, 1, secrets=[secret(S1)]))
    assert await secrets_and_configs.get((Secret, "s1")) is not None
    agent.reconnect()
    session = await open_session(cluster)
    assert await secrets_and_configs.get((Secret, "s1")) is not None, (
        "the secret must stay until the new session sends complete assignments"
    )
    session.send(assignments=message(pb.Assignments.COMPLETE, 1, secrets=[secret(S2)]))
    await asyncio.sleep(1)
    assert await secrets_and_configs.get((Secret, "s1")) is None


def contents_of(folder: Path) -> bytes:
    return b"".join(path.read_bytes() for path in folder.iterdir())


async def test_database_of_the_agent_does_not_contain_the_data_of_secrets(tmp_path: Path) -> None:
    database = SqliteDatabase(tmp_path / "worker.db")
    container = ContainerSpec(secrets=(SecretReference("s1", "one"),))
    task = replace(make_task("a"), spec=TaskSpec(container=container))
    database.put_task(task)
    database.put_status("a", task.status)
    await database.close()
    written = contents_of(tmp_path)
    assert b"one" in written, "the database must contain the name of the task's secret"
    assert S1.spec.data not in written


def test_repr_does_not_show_data() -> None:
    secrets_and_configs = SecretsAndConfigs()
    secrets_and_configs.replace([S1, C1])
    for item in (S1, C1):
        for printed in map(repr, (item, item.spec, [item], secrets_and_configs)):
            assert item.spec.data.decode() not in printed
