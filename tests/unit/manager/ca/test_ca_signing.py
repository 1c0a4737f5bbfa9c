"""Join tokens, roles and lifetimes of certificates, and the list of removed nodes.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import InvalidArgument, NotFound, PermissionDenied, Unavailable
from core.ids import new_id
from core.model import Availability, ClusterSpec, Node, NodeSpec, Role
from identity.certificates import fingerprint, load_certificate, read_leaf
from identity.keys import new_key_and_csr
from identity.model import NodeIdentity
from identity.tokens import new_token, parse_token
from manager.ca import first_manager, new_cluster, rotate_tokens, with_removed_node
from manager.ca.signing import Issued, admit, reissue, renew
from manager.state.store import Store
from tests.support.data.certificates import DAY, HOUR
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import OneManager

CSR = new_key_and_csr()[1]
NODE = "n" * 25


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
async def manager(clock: ManualClock) -> OneManager:
    one = OneManager(clock)
    await one.create_cluster()
    return one


async def joined(manager: OneManager, clock: ManualClock, token: str, node_id: str = NODE) -> Issued:
    return await manager.replicator.update(lambda tx: admit(tx, token, CSR, Availability.ACTIVE, node_id, clock.now()))


async def renewed(manager: OneManager, clock: ManualClock, node_id: str = NODE) -> Issued:
    return await manager.replicator.update(lambda tx: renew(tx, node_id, CSR, clock.now()))


async def test_CA_01_token_decides_the_role(manager: OneManager, clock: ManualClock) -> None:
    tokens = {Role.WORKER: manager.cluster.root_ca.worker_token, Role.MANAGER: manager.cluster.root_ca.manager_token}
    for role, token in tokens.items():
        node_id = new_id()
        issued = await joined(manager, clock, token, node_id)
        assert read_leaf(issued.certificate).identity == NodeIdentity(node_id, role, manager.cluster.id)
        assert (issued.role, issued.cluster_id, issued.root) == (role, manager.cluster.id, manager.cluster.root_ca.cert)
        node = manager.node(node_id)
        assert (node.role, node.spec.role) == (role, role)


async def test_CA_01_node_object_records_the_certificate(manager: OneManager, clock: ManualClock) -> None:
    token = manager.cluster.root_ca.worker_token
    issued = await manager.replicator.update(lambda tx: admit(tx, token, CSR, Availability.DRAIN, NODE, clock.now()))
    node = manager.node(NODE)
    assert node.spec.availability is Availability.DRAIN
    assert node.certificate_expires_at == read_leaf(issued.certificate).expires_at
    assert node.certificate_issuer == fingerprint(load_certificate(manager.cluster.root_ca.cert))


async def test_CA_01_wrong_secret_creates_no_node(manager: OneManager, clock: ManualClock) -> None:
    forged = new_token(manager.cluster.root_ca.cert)
    with pytest.raises(PermissionDenied, match=r"rotated or mistyped; .* run `pyswarm join-token") as refusal:
        await joined(manager, clock, forged)
    assert parse_token(forged).secret not in refusal.value.message
    assert list(manager.store.nodes()) == []


async def test_CA_01_token_of_another_cluster_is_reported(manager: OneManager, clock: ManualClock) -> None:
    foreign = new_cluster(clock.now(), new_id).root_ca.worker_token
    with pytest.raises(PermissionDenied, match="for another cluster"):
        await joined(manager, clock, foreign)


async def test_CA_01_malformed_token_is_refused(manager: OneManager, clock: ManualClock) -> None:
    for text in ("", "letmein", manager.cluster.root_ca.worker_token + "0", "é" * 40):
        with pytest.raises(InvalidArgument, match="invalid join token"):
            await joined(manager, clock, text)


async def test_CA_02_rotated_token_is_refused_but_joined_nodes_renew(manager: OneManager, clock: ManualClock) -> None:
    old = manager.cluster.root_ca
    await joined(manager, clock, old.worker_token)
    await manager.change(lambda tx: tx.update(rotate_tokens(manager.cluster, worker=True, manager=False)))
    new = manager.cluster.root_ca
    assert new.manager_token == old.manager_token
    assert new.worker_token != old.worker_token
    assert (new.cert, new.key) == (old.cert, old.key)

    with pytest.raises(PermissionDenied, match="rotated"):
        await joined(manager, clock, old.worker_token, new_id())
    await joined(manager, clock, new.worker_token, new_id())
    await joined(manager, clock, old.manager_token, new_id())
    assert read_leaf((await renewed(manager, clock)).certificate).identity.node_id == NODE


async def test_CA_02_token_replaced_during_a_join_is_refused(manager: OneManager, clock: ManualClock) -> None:
    store, old = manager.store, manager.cluster.root_ca.worker_token
    tx = store.transaction()
    tx.update(rotate_tokens(manager.cluster, worker=True, manager=True))
    with pytest.raises(PermissionDenied):
        admit(tx, old, CSR, Availability.ACTIVE, NODE, clock.now())
    tx.rollback()


async def test_CA_05_cluster_setting_decides_the_certificates_lifetime(manager: OneManager, clock: ManualClock) -> None:
    token = manager.cluster.root_ca.worker_token
    for expiry, life in ((ClusterSpec().node_cert_expiry, 90 * DAY), (2 * HOUR, 2 * HOUR), (1 * SECOND, HOUR)):
        changed = replace(manager.cluster, spec=ClusterSpec(node_cert_expiry=expiry))
        await manager.change(lambda tx, changed=changed: tx.update(changed))  # type: ignore[misc]
        leaf = read_leaf((await joined(manager, clock, token, new_id())).certificate)
        assert leaf.expires_at == clock.now() + life


async def test_renewal_uses_the_nodes_present_role(manager: OneManager, clock: ManualClock) -> None:
    await joined(manager, clock, manager.cluster.root_ca.worker_token)
    promoted = replace(manager.node(NODE), spec=NodeSpec(role=Role.MANAGER), role=Role.MANAGER)
    await manager.change(lambda tx: tx.update(promoted))
    clock.advance(DAY)
    issued = await renewed(manager, clock)
    assert read_leaf(issued.certificate).identity.role is Role.MANAGER
    node = manager.node(NODE)
    assert node.role is Role.MANAGER
    assert node.certificate_expires_at == clock.now() + 90 * DAY


async def test_renewal_of_a_removed_node_is_refused(manager: OneManager, clock: ManualClock) -> None:
    with pytest.raises(NotFound):
        await renewed(manager, clock)
    with pytest.raises(NotFound):
        reissue(manager.store, NODE, CSR, clock.now())
    with pytest.raises(Unavailable):
        renew(Store().transaction(), NODE, CSR, clock.now())


@pytest.mark.parametrize("held", [Role.WORKER, Role.MANAGER])
async def test_renewal_ignores_a_role_change_that_is_not_applied_yet(
    manager: OneManager, clock: ManualClock, held: Role
) -> None:
    """A demoted manager keeps its role until it has left the Raft group."""
    await joined(manager, clock, manager.cluster.root_ca.worker_token)
    wanted = Role.WORKER if held is Role.MANAGER else Role.MANAGER
    await manager.change(lambda tx: tx.update(replace(manager.node(NODE), spec=NodeSpec(role=wanted), role=held)))
    assert read_leaf((await renewed(manager, clock)).certificate).identity.role is held
    assert manager.node(NODE).role is held


async def test_manager_can_issue_itself_a_certificate_valid_for_a_day(manager: OneManager, clock: ManualClock) -> None:
    await joined(manager, clock, manager.cluster.root_ca.manager_token)
    clock.advance(200 * DAY)
    leaf = read_leaf(reissue(manager.store, NODE, CSR, clock.now()).certificate)
    assert leaf.identity.role is Role.MANAGER
    assert leaf.expires_at == clock.now() + DAY
    worker = new_id()
    await joined(manager, clock, manager.cluster.root_ca.worker_token, worker)
    with pytest.raises(PermissionDenied):
        reissue(manager.store, worker, CSR, clock.now())


async def test_manager_whose_clock_is_behind_keeps_the_expiry_of_its_certificate(
    manager: OneManager, clock: ManualClock
) -> None:
    held = read_leaf((await joined(manager, clock, manager.cluster.root_ca.manager_token)).certificate)
    issued = reissue(manager.store, NODE, CSR, clock.now() - 200 * DAY, held.expires_at)
    assert read_leaf(issued.certificate).expires_at == held.expires_at


def test_first_manager_gets_a_certificate_without_a_store(clock: ManualClock) -> None:
    cluster = new_cluster(clock.now(), new_id)
    node, issued = first_manager(cluster, NODE, CSR, Availability.PAUSE, clock.now())
    assert read_leaf(issued.certificate).identity == NodeIdentity(NODE, Role.MANAGER, cluster.id)
    assert (node.id, node.role, node.spec) == (
        NODE,
        Role.MANAGER,
        NodeSpec(role=Role.MANAGER, availability=Availability.PAUSE),
    )
    assert node.certificate_expires_at == clock.now() + 90 * DAY


def test_new_clusters_have_different_secrets(clock: ManualClock) -> None:
    one, other = new_cluster(clock.now(), new_id), new_cluster(clock.now(), new_id)
    assert one.id != other.id
    assert one.root_ca.cert != other.root_ca.cert
    assert len({t for c in (one, other) for t in (c.root_ca.worker_token, c.root_ca.manager_token)}) == 4
    assert "PRIVATE KEY" not in repr(one)
    assert "SWMTKN" not in repr(one)


def test_CA_10_clock_that_is_ahead_drops_no_node_from_a_short_list_of_removed_nodes(clock: ManualClock) -> None:
    cluster = new_cluster(clock.now(), new_id)
    for node in (Node("w" * 25, never_manager=True), Node("m" * 25)):
        cluster = with_removed_node(cluster, node, clock.now())
    cluster = with_removed_node(cluster, Node("x" * 25), clock.now() + 3650 * DAY)
    assert set(cluster.removed_nodes) == {"w" * 25, "m" * 25, "x" * 25}


def test_CA_10_clock_that_is_ahead_drops_no_former_manager_from_a_long_list(clock: ManualClock) -> None:
    workers = {new_id(): clock.now() + 97 * DAY for _ in range(5000)}
    cluster = replace(new_cluster(clock.now(), new_id), removed_nodes=workers)
    cluster = with_removed_node(cluster, Node("m" * 25), clock.now())
    cluster = with_removed_node(cluster, Node("x" * 25), clock.now() + 3650 * DAY)
    assert set(cluster.removed_nodes) == {"m" * 25, "x" * 25}


def test_removed_worker_is_listed_for_only_a_week_if_the_list_is_long(clock: ManualClock) -> None:
    expires_at = clock.now() + 90 * DAY
    many = {new_id(): expires_at + 7 * DAY for _ in range(5000)}
    cluster = replace(new_cluster(clock.now(), new_id), removed_nodes=many)
    worker = Node("w" * 25, certificate_expires_at=expires_at, never_manager=True)
    cluster = with_removed_node(cluster, worker, clock.now())
    cluster = with_removed_node(cluster, Node("m" * 25, certificate_expires_at=expires_at), clock.now())
    clock.advance(7 * DAY)
    cluster = with_removed_node(cluster, Node("x" * 25), clock.now())
    assert cluster.removed_nodes.keys() == many.keys() | {"m" * 25, "x" * 25}


async def test_demoted_node_is_recorded_as_a_former_manager(manager: OneManager, clock: ManualClock) -> None:
    await joined(manager, clock, manager.cluster.root_ca.worker_token)
    assert manager.node(NODE).never_manager
    await manager.change(lambda tx: tx.update(replace(manager.node(NODE), role=Role.MANAGER)))
    await renewed(manager, clock)
    await manager.change(lambda tx: tx.update(replace(manager.node(NODE), role=Role.WORKER)))
    await renewed(manager, clock)
    assert not manager.node(NODE).never_manager
