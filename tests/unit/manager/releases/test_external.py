"""Rollbacks and reverts keep the newest version of the secrets and configs that the stack does not own."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import Config, ConfigReference, ConfigSpec, FileTarget, Secret, SecretReference, SecretSpec, ServiceSpec
from core.model.secrets_and_configs import key_of, references_of
from core.settings.labels import STACK
from core.settings.releases import State
from manager.transactions import secrets_and_configs
from tests.support.memory.releases import server
from tests.support.memory.shop import Shop


class KeyShop(Shop):
    """Has the secret or config `key`, which a user has created."""

    def __init__(self, kind) -> None:
        super().__init__()
        self.kind = kind
        self.write(lambda tx: secrets_and_configs.create(tx, self.new_id(), self.key(b"leaked")))

    def key(self, data: bytes, **labels: str):
        return (SecretSpec if self.kind is Secret else ConfigSpec)("key", labels, data)

    def user(self, name: str, image: str) -> ServiceSpec:
        spec, file = server(name, image), FileTarget("key")
        if self.kind is Secret:
            container = replace(spec.task.container, secrets=(SecretReference("", "key", file),))
        else:
            container = replace(spec.task.container, configs=(ConfigReference("", "key", file),))
        return replace(spec, task=replace(spec.task, container=container))

    def replace_key(self) -> None:
        self.write(lambda tx: secrets_and_configs.add_version(tx, self.kind, "key", b"new", self.new_id()))

    def running_with(self, name: str) -> list[tuple[str, bytes]]:
        """Return the image and the key's data for each running task of the service."""
        return [
            (task.spec.container.image, self.store.secret_or_config(key_of(reference)).spec.data)
            for task in self.running(self.named(name).id)
            for reference in references_of(task.spec.container)
        ]


@pytest.fixture(params=[Secret, Config])
def shop(request) -> KeyShop:
    return KeyShop(request.param)


@pytest.mark.parametrize("number", [0, 1])
def test_rollback_keeps_the_newest_version(shop, number):
    shop.deploy(shop.user("web", "web:1"), shop.user("old", "old:1"))
    shop.deploy(shop.user("web", "web:2"), prune=True)
    shop.replace_key()
    shop.run(30)
    assert shop.deploy(is_rollback=True, rollback_to=number).state == State.SUCCEEDED
    assert (shop.running_with("web"), shop.running_with("old")) == ([("web:1", b"new")], [("old:1", b"new")])


def test_rollback_undoes_a_version_that_a_deployment_has_stored(shop):
    shop.deploy(shop.user("web", "web:1"))
    files = {"secrets" if shop.kind is Secret else "configs": (shop.key(b"from a file", **{STACK: "shop"}),)}
    shop.deploy(shop.user("web", "web:2"), **files)
    assert shop.running_with("web") == [("web:2", b"from a file")]
    shop.deploy(is_rollback=True)
    assert shop.running_with("web") == [("web:1", b"leaked")]


@pytest.mark.parametrize("is_superseded", [False, True])
def test_revert_keeps_a_version_from_during_the_release(shop, is_superseded):
    shop.deploy(shop.user("web", "web:1"), server("api", "api:1"))
    shop.send(shop.user("web", "web:2"), server("api", "slow:500"), timeout=100 * SECOND)
    shop.run(30)
    shop.replace_key()
    shop.run(30)
    if is_superseded:
        shop.send(shop.user("web", "fails:1"), server("api", "api:1"))
    assert shop.finish(3 if is_superseded else 2).state == State.REVERTED
    assert shop.running_with("web") == [("web:1", b"new")]


def test_revert_undoes_a_version_that_the_release_has_given_the_service(shop):
    shop.deploy(shop.user("web", "web:1"))
    shop.write(lambda tx: secrets_and_configs.add_version(tx, shop.kind, "key", b"bad", "v2", keep_services=True))
    assert shop.deploy(shop.user("web", "fails:1")).state == State.REVERTED
    assert shop.running_with("web") == [("web:1", b"leaked")]
