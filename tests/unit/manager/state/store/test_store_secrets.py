"""Tests that the printed form of stored objects reveals no secrets."""

import re

from identity.model import PemBundle
from identity.tokens import parse_token
from manager.state.store import Commit
from pyswarm.daemon.node_api import JoinRequest
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import OneManager


def lines_of(key: bytes) -> list[str]:
    """Return the lines of a PEM file that contain the key."""
    return [line for line in key.decode().splitlines() if not line.startswith("-----")]


async def test_repr_reveals_no_secret() -> None:
    manager = OneManager(ManualClock(10**18))
    commits: list[Commit] = []
    manager.store.watch(commits.append)
    cluster = await manager.create_cluster()
    transaction = manager.store.transaction()
    transaction.update(cluster)
    root = cluster.root_ca
    secrets = [root.worker_token, root.manager_token, *lines_of(root.key)]
    assert all(len(secret) > 10 for secret in secrets[:-1])
    held = [cluster, root, commits, commits[0].events, transaction, transaction.changes(), manager.store]
    held += [JoinRequest(join_token=root.worker_token), PemBundle(root.key, root.cert, root.cert)]
    for printed in map(repr, held):
        assert [secret[:9] for secret in secrets if secret in printed] == []
    # Only the last part of a token is secret.
    secret = re.fullmatch(r"SWMTKN-1-\w+-(\w+)", root.worker_token)
    assert secret is not None
    assert secret[1] not in repr(parse_token(root.worker_token))
