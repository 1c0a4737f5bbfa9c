"""How log entries and snapshots store the data of secrets and configs."""

from dataclasses import replace

import pytest

from core.model import Config, ConfigSpec, Secret, SecretOrConfig, SecretSpec
from core.model.secrets_and_configs import key_of, with_data
from manager.state.store import Store, Transaction, encode_entry

DATA = b"some data" * 1000
ITEMS: list[SecretOrConfig] = [
    Secret(id="s1", spec=SecretSpec(name="one", data=DATA)),
    Config(id="c1", spec=ConfigSpec(name="one", data=DATA)),
]


class Pair:
    """The stores of a leader and a follower. Only the follower's store decodes the log entries."""

    def __init__(self) -> None:
        self.leader, self.follower = Store(), Store()
        self.entries: list[bytes] = []

    def commit(self, tx: Transaction) -> None:
        changes = tx.changes()
        tx.rollback()
        self.entries.append(encode_entry(changes, 1, self.leader.spec))
        index = len(self.entries)
        self.leader.expect(b"%d" % index, changes, 1)
        for store in (self.leader, self.follower):
            store.apply(index, b"%d" % index, self.entries[-1])

    def create(self, item: SecretOrConfig) -> None:
        tx = self.leader.transaction()
        tx.create(item)
        self.commit(tx)

    def update(self, item: SecretOrConfig) -> None:
        tx = self.leader.transaction()
        held = tx.secret_or_config(key_of(item))
        assert held is not None
        tx.update(replace(item, meta=held.meta))
        self.commit(tx)


@pytest.mark.parametrize("item", ITEMS)
def test_only_the_first_log_entry_contains_the_data(item: SecretOrConfig) -> None:
    pair = Pair()
    pair.create(item)
    pair.update(replace(item, superseded_by="other"))
    assert DATA in pair.entries[0]
    assert DATA not in pair.entries[1]
    for store in (pair.leader, pair.follower):
        held = store.secret_or_config(key_of(item))
        assert held is not None
        assert (held.spec.data, held.superseded_by) == (DATA, "other")


@pytest.mark.parametrize("item", ITEMS)
def test_update_cannot_change_the_data(item: SecretOrConfig) -> None:
    pair = Pair()
    pair.create(item)
    pair.update(with_data(item, b"other"))
    for store in (pair.leader, pair.follower):
        held = store.secret_or_config(key_of(item))
        assert held is not None
        assert held.spec.data == DATA


def test_snapshot_contains_superseded_secrets_and_configs() -> None:
    pair = Pair()
    for item in ITEMS:
        pair.create(replace(item, superseded_by="newer", revision=3))
    restored = Store()
    restored.restore(2, pair.leader.freeze()())
    for item in ITEMS:
        assert restored.secret_or_config(key_of(item)) == pair.leader.secret_or_config(key_of(item))
        assert restored.secret_by_name("one") is None
