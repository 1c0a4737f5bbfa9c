"""Rotation of the root certificate with real nodes over gRPC and a fake Docker Engine.

The id CA_06 refers to docs/internals/swarm-behaviour.md.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from core.errors import FailedPrecondition, OutOfSequence, PermissionDenied
from core.model import RootCA
from identity.certificates import root_fingerprint
from identity.credentials import Credentials
from identity.root import create_root
from manager.control import Rotations
from pyswarm.daemon.node_api import JoinRequest
from tests.support.saved_credentials import load_credentials
from tests.support.servers.local_nodes import LocalNode, local_nodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.fixture
async def nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[list[LocalNode]]:
    """Start two managers and a worker, and a fourth node outside the cluster."""
    async with local_nodes(tmp_path, 4, monkeypatch) as made:
        one, two, worker, _ = made
        await one.init()
        await two.join_as_manager(one)
        await join_as_worker(worker, one)
        yield made


async def join_as_worker(node: LocalNode, other: LocalNode, token: str = "") -> None:
    token = token or (await other.api.control().get_cluster()).root_ca.worker_token
    await node.api.join(JoinRequest(node.addr, node.addr, remote_addrs=(other.addr,), join_token=token))


async def rotate(node: LocalNode, rotations: Rotations | None = None) -> RootCA:
    """Start a rotation and return the root that it replaces."""
    control = node.api.control()
    while True:
        cluster = await control.get_cluster()
        spec = cluster.spec if rotations else replace(cluster.spec, force_rotate=cluster.spec.force_rotate + 1)
        try:
            await control.update_cluster(cluster.meta.version, spec, rotations or Rotations())
        except OutOfSequence:
            continue
        return cluster.root_ca


def root_of(node: LocalNode) -> RootCA:
    assert node.api.manager is not None
    assert node.api.manager.store.cluster is not None
    return node.api.manager.store.cluster.root_ca


def on_disk(node: LocalNode) -> Credentials:
    found = load_credentials(node.folder / "certificates")
    assert found is not None
    return found


async def wait_until_rotated(nodes: list[LocalNode], old: RootCA) -> RootCA:
    """Wait until all `nodes` have replaced the root `old`, and return the new root.

    The first node must be a manager.
    """
    first = nodes[0]
    await eventually(
        "the rotation is finished", lambda: root_of(first).rotation is None and root_of(first).cert != old.cert
    )
    new = root_of(first)
    for node in nodes:
        await eventually("the node trusts only the new root", lambda node=node: on_disk(node).bundle.root == new.cert)
        assert on_disk(node).issuer == root_fingerprint(new.cert)
    return new


@asynccontextmanager
async def calls(*managers: LocalNode) -> AsyncIterator[list[int]]:
    """Send requests to `managers` until the end of the block. A failed request fails the test.

    Followers answer `get_cluster` themselves. For `list_nodes`, they also call the leader. The yielded list
    has one item: the number of answered `list_nodes` calls.
    """
    answered = [0]

    async def call(node: LocalNode) -> None:
        while True:
            await node.api.control().get_cluster()
            await node.api.control().list_nodes({})
            answered[0] += 1
            await asyncio.sleep(0)

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(call(node)) for node in managers]
        yield answered
        for task in tasks:
            task.cancel()


async def test_CA_06_rotation_reaches_all_nodes_without_a_failed_call(nodes: list[LocalNode]) -> None:
    *members, late = nodes
    one, two, _ = members
    async with calls(one, two) as answered:
        old = await rotate(two)
        new = await wait_until_rotated(members, old)
        count = answered[0]
        await eventually("more calls are answered", lambda: answered[0] > count + 20)
    with pytest.raises(PermissionDenied, match="another cluster"):
        await join_as_worker(late, one, old.worker_token)
    await join_as_worker(late, one)
    assert on_disk(late).bundle.root == new.cert
    for node in nodes:
        await eventually("the node has a session", lambda node=node: node.api.connected)


async def test_CA_06_nodes_can_join_and_restart_during_a_rotation(
    nodes: list[LocalNode],
) -> None:
    one, two, worker, late = nodes
    await worker.stop()  # the rotation cannot end while a node is stopped
    old = await rotate(one)
    await eventually("the node trusts both roots", lambda: on_disk(two).bundle.root != old.cert)
    assert root_of(one).rotation is not None
    await join_as_worker(late, two)
    assert on_disk(late).bundle.root == on_disk(two).bundle.root
    await two.stop()
    two.start()
    await two.api.resume()
    await eventually("both managers are reachable", lambda: one.reachable == two.reachable == 2)
    assert root_of(one).rotation is not None
    worker.start()
    await worker.api.resume()
    await wait_until_rotated([one, two, worker, late], old)


async def test_CA_06_rotation_waits_for_stopped_nodes(nodes: list[LocalNode]) -> None:
    one, two, worker, late = nodes
    await late.join_as_manager(one)
    await two.stop()
    old = await rotate(one)
    await eventually(
        "the other nodes use the new root",
        lambda: _has_new_certificate(worker, old) and _has_new_certificate(late, old),
    )
    assert root_of(one).rotation is not None
    two.start()
    await two.api.resume()
    new = await wait_until_rotated([one, two, worker, late], old)

    removed = worker.api.status().node_id
    await worker.stop()
    await rotate(one)
    await eventually(
        "the other nodes use the new root", lambda: _has_new_certificate(two, new) and _has_new_certificate(late, new)
    )
    assert root_of(one).rotation is not None
    await one.api.control().remove_node(removed, force=True)
    await wait_until_rotated([one, two, late], new)


async def test_CA_06_new_rotation_replaces_an_unfinished_one(nodes: list[LocalNode]) -> None:
    one, two, worker, _ = nodes
    await worker.stop()
    old = await rotate(one)
    await eventually("the first rotation has begun", lambda: _has_new_certificate(two, old))
    cert, key = create_root(1_700_000_000 * 10**9)
    await rotate(two)
    await rotate(two, Rotations(root_cert=cert, root_key=key))
    worker.start()
    await worker.api.resume()
    new = await wait_until_rotated([one, two, worker], old)
    assert new.cert == cert

    await worker.stop()
    await rotate(one)
    await eventually("another rotation has begun", lambda: _has_new_certificate(two, new))
    with pytest.raises(FailedPrecondition, match="is the cluster's present one"):
        await rotate(one, Rotations(root_cert=new.cert, root_key=key))
    worker.start()
    await worker.api.resume()
    await wait_until_rotated([one, two, worker], new)
    for node in (one, two, worker):
        await eventually("the node has a session", lambda node=node: node.api.connected)


def _has_new_certificate(node: LocalNode, old: RootCA) -> bool:
    return on_disk(node).issuer not in ("", root_fingerprint(old.cert))
