"""Runs the product's renewal of certificates on each node, and models the check of their dates in TLS."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from random import Random
from types import SimpleNamespace

from core.clock import SECOND
from core.errors import Unavailable
from identity.credentials import Credentials
from identity.keys import new_key_and_csr
from identity.model import NodeIdentity
from identity.root import issue
from manager.ca.authority import Authority
from manager.ca.cluster import new_cluster
from manager.state.store import Transaction
from proto import ca_pb2
from pyswarm.daemon.node.renewal import Renewer
from tests.support.cluster_sim.mixed.specs import DAY
from tests.support.memory.small_cluster import Writer
from tests.support.raft_sim.loop import SimulatedLoop
lazy from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
lazy from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld

_PERIOD = 5
"""The seconds for which the renewals run at a time."""


class Certificates:
    """The cluster is two months old. The nodes' first certificates are not yet due for renewal."""

    def __init__(self, world: UnevenWorld) -> None:
        self._world = world
        self._rng = Random(world.rng.random())
        self._loop = SimulatedLoop(self._rng)
        self._credentials: dict[str, Credentials] = {}
        self._renewals: dict[str, asyncio.Task[None]] = {}
        root_ca = new_cluster(world.now - 60 * DAY, lambda: "").root_ca
        world.cluster.write(lambda tx: tx.update(replace(tx.cluster, root_ca=root_ca)))
        self._run()

    def is_valid(self, agent: UnevenAgent, time: int) -> bool:
        credentials = self._credentials[agent.id]
        return credentials.not_before <= time < credentials.expires_at

    def allow_connection(self, one: UnevenAgent, other: UnevenAgent) -> bool:
        return self.is_valid(one, other.system_time()) and self.is_valid(other, one.system_time())

    def start_renewals(self, agent: UnevenAgent) -> None:
        if agent.id not in self._credentials:
            self._credentials[agent.id] = self._first_credentials(agent)
        ask = partial(self._ask, agent)
        renewer = Renewer(self._credentials[agent.id], lambda bundle: None, ask, agent.machine, self._rng)
        self._renewals[agent.id] = self._loop.spawn(renewer.run())

    def stop_renewals(self, agent: UnevenAgent) -> None:
        self._renewals[agent.id].cancel()

    def close(self) -> None:
        for task in self._renewals.values():
            task.cancel()
        with self._loop.running():
            self._loop.run(0)

    def _run(self) -> None:
        self._world.after(_PERIOD * SECOND, self._run)
        with self._loop.running():
            self._loop.run(_PERIOD)

    def _first_credentials(self, agent: UnevenAgent) -> Credentials:
        cluster = self._world.cluster.store.cluster
        root = cluster.root_ca
        identity = NodeIdentity(agent.id, self._world.usual_spec(agent.id).role, cluster.id)
        issued_at = self._world.now - self._rng.randint(2, 40) * DAY
        key, csr = new_key_and_csr()
        certificate = issue(root.cert, root.key, csr, identity, issued_at, cluster.spec.node_cert_expiry)
        credentials = Credentials(key, certificate, root.cert)
        self._world.cluster.change_node(agent.id, certificate_expires_at=credentials.expires_at)
        credentials.subscribe(lambda: self._tell_renewal(agent))
        return credentials

    def _tell_renewal(self, agent: UnevenAgent) -> None:
        days = (self._credentials[agent.id].expires_at - self._world.now) // DAY
        self._world.story.tell(f"{agent.id} has a new certificate, which expires in {days} days")

    async def _ask(self, agent: UnevenAgent, csr: bytes) -> ca_pb2.IssueCertificateResponse:
        """Ask as a daemon does: its own manager, and then the leader."""
        leader = self._world.leader
        if agent.id in self._world.manager_ids:
            with suppress(Unavailable):
                return await self._authority(agent).renew_own(csr)
        if leader is None or agent.is_cut or not self.allow_connection(agent, leader):
            raise Unavailable("no manager can be reached")
        return await self._authority(leader).renew(agent.id, csr)

    def _authority(self, manager: UnevenAgent) -> Authority:
        world = self._world
        consensus = SimpleNamespace(leadership=SimpleNamespace(is_leader=world.leader is manager, leader_addr=""))
        replicator = SimpleNamespace(update=self._write)
        credentials = self._credentials[manager.id]
        return Authority(
            world.view, replicator, consensus, credentials, manager.machine, world.cluster.new_id, lambda: world.view
        )

    async def _write[T](self, decide: Callable[[Transaction], T]) -> T:
        return self._world.cluster.write(decide, Writer.AGENTS)
