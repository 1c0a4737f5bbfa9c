"""Who gets a new certificate for one that TLS refuses because of its dates."""

from dataclasses import replace

import pytest

from core.errors import InvalidArgument, PermissionDenied, Removed
from core.ids import new_id
from core.model import Availability, Node, NodeState, NodeStatus, Role
from identity.certificates import read_leaf
from identity.keys import new_key_and_csr, sign_request
from identity.model import NodeIdentity, PemBundle
from identity.root import create_root, issue
from manager.ca import begin_rotation, rotate_tokens, with_removed_node
from manager.ca.rotation import finish_rotation
from manager.ca.signing import admit, replace_invalid
from manager.diagnosis.nodes import of_nodes
from tests.support.data.certificates import DAY
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import OneManager

NODE = "n" * 25
CSR = new_key_and_csr()[1]


class World(OneManager):
    def token(self, role: Role) -> str:
        root = self.cluster.root_ca
        return root.manager_token if role is Role.MANAGER else root.worker_token

    async def join(self, role: Role = Role.WORKER, node_id: str = NODE) -> PemBundle:
        key, csr = new_key_and_csr()
        now = self.clock.now()
        issued = await self.replicator.update(
            lambda tx: admit(tx, self.token(role), csr, Availability.ACTIVE, node_id, now)
        )
        return PemBundle(key, issued.certificate, issued.root)

    async def ask(self, held: PemBundle, token: str, signed: bytes = CSR) -> NodeIdentity:
        signature, now = sign_request(held.key, signed), self.clock.now()
        issued = await self.replicator.update(
            lambda tx: replace_invalid(tx, held.certificate, CSR, signature, token, now)
        )
        leaf = read_leaf(issued.certificate)
        assert leaf.expires_at == now + 90 * DAY
        return leaf.identity

    async def set_state(self, state: NodeState) -> None:
        await self.change(lambda tx: tx.change(self.node(NODE), status=NodeStatus(state)))


@pytest.fixture
async def world() -> World:
    made = World(ManualClock())
    await made.create_cluster()
    return made


@pytest.fixture
async def expired(world: World) -> PemBundle:
    held = await world.join()
    world.clock.advance(200 * DAY)
    return held


@pytest.mark.parametrize("token_role", Role)
async def test_key_and_token_renew_the_same_node_with_its_role(world: World, expired: PemBundle, token_role: Role):
    assert await world.ask(expired, world.token(token_role)) == NodeIdentity(NODE, Role.WORKER, world.cluster.id)
    assert [node.id for node in world.store.nodes()] == [NODE]


async def test_only_an_expired_certificate_needs_a_token(world: World) -> None:
    held = await world.join()
    await world.ask(held, "")
    world.clock.advance(90 * DAY)
    with pytest.raises(PermissionDenied, match="pyswarm join-token worker"):
        await world.ask(held, "")


async def test_rotated_token_is_refused(world: World, expired: PemBundle) -> None:
    old = world.token(Role.WORKER)
    await world.change(lambda tx: tx.update(rotate_tokens(world.cluster, worker=True, manager=False)))
    with pytest.raises(PermissionDenied, match="rotated"):
        await world.ask(expired, old)


async def test_manager_needs_the_managers_token(world: World) -> None:
    held = await world.join(Role.MANAGER)
    world.clock.advance(200 * DAY)
    with pytest.raises(PermissionDenied, match="pyswarm join-token manager"):
        await world.ask(held, world.token(Role.WORKER))
    assert (await world.ask(held, world.token(Role.MANAGER))).role is Role.MANAGER


async def test_caller_must_sign_this_request_with_the_certificates_key(world: World, expired: PemBundle) -> None:
    other_key, other_csr = new_key_and_csr()
    with pytest.raises(PermissionDenied):
        await world.ask(replace(expired, key=other_key), world.token(Role.WORKER))
    with pytest.raises(PermissionDenied):
        await world.ask(expired, world.token(Role.WORKER), signed=other_csr)
    with pytest.raises(InvalidArgument):
        await world.ask(replace(expired, certificate=b"no certificate"), world.token(Role.WORKER))


async def test_certificate_that_another_node_has_signed_is_refused(world: World, expired: PemBundle) -> None:
    other = await world.join(node_id=new_id())
    key, csr = new_key_and_csr()
    leaf = issue(other.certificate, other.key, csr, read_leaf(expired.certificate).identity, world.clock.now(), DAY)
    with pytest.raises(PermissionDenied, match="not from the cluster's present root"):
        await world.ask(PemBundle(key, leaf + other.certificate, other.root), world.token(Role.WORKER))


async def test_old_root_counts_until_the_end_of_a_rotation(world: World, expired: PemBundle) -> None:
    now = world.clock.now()
    await world.change(lambda tx: tx.update(begin_rotation(world.cluster, *create_root(now), now)))
    await world.ask(expired, world.token(Role.WORKER))
    await world.change(lambda tx: tx.update(finish_rotation(world.cluster)))
    with pytest.raises(PermissionDenied, match="not from the cluster's present root"):
        await world.ask(expired, world.token(Role.WORKER))


@pytest.mark.parametrize("is_listed", [True, False])
async def test_CA_10_removed_node_is_refused(world: World, expired: PemBundle, is_listed: bool) -> None:
    if is_listed:
        await world.change(lambda tx: tx.update(with_removed_node(world.cluster, world.node(NODE), world.clock.now())))
    await world.change(lambda tx: tx.delete(Node, NODE))
    with pytest.raises(Removed):
        await world.ask(expired, world.token(Role.MANAGER))


async def test_old_copy_cannot_take_the_place_of_a_connected_node(world: World, expired: PemBundle) -> None:
    await world.set_state(NodeState.READY)
    await world.ask(expired, world.token(Role.WORKER))  # a session can outlast a step of the clock
    with pytest.raises(PermissionDenied, match="connected with a newer certificate"):
        await world.ask(expired, world.token(Role.WORKER))


async def test_status_names_the_command_for_a_worker_whose_certificate_has_expired(world: World) -> None:
    await world.join()
    await world.set_state(NodeState.DOWN)
    for days, command in ((89, f"pyswarm node rm {NODE}"), (90, "pyswarm join-token worker")):
        (finding,) = of_nodes(world.store, world.clock.now() + days * DAY)
        assert finding.command == command
