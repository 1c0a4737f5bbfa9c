"""Simulated clusters with encrypted networks. `tunnels` has the rules for their keys."""

from dataclasses import replace
from itertools import permutations
from random import Random

from core.clock import MILLISECOND
from core.model.tunnels import ConversionStage
from manager.rules.encryption import conversion_stage
from manager.rules.ingress_network import create_ingress_network
from manager.rules.nodes import is_lost
from manager.state.store import Transaction
from manager.transactions.cluster import Rotations, update_cluster
from manager.transactions.networks import remove_network
from tests.support.cluster_sim.run import Simulation

ENCRYPTED_SHARE = 0.7


class EncryptionSimulation(Simulation):
    """Most networks are encrypted, and nodes rotate their keys."""

    CHANCES = (*Simulation.CHANCES, "create_network", "deploy", "renew_certificates", "renew_certificates")

    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        super().__init__(rng, nodes, history)
        cluster = self.world.cluster
        cluster.write(self._choose_default)
        cluster.write(lambda tx: remove_network(tx, "ingress"))
        cluster.settle()
        cluster.write(lambda tx: create_ingress_network(tx, cluster.new_id()))
        for _ in range(2):
            self.act("create_network")

    def act(self, name: str) -> None:
        if name == "renew_certificates":
            self._renew_certificates()
            return
        if name == "create_network":
            self.world.cluster.write(self._choose_default)
        super().act(name)

    def settle(self) -> None:
        super().settle()
        self.world.volume_rules.outcomes.update(self.world.network_rules.checked)

    def _choose_default(self, tx: Transaction) -> None:
        assert tx.cluster is not None
        encrypts = self.world.rng.random() < ENCRYPTED_SHARE
        tx.update(replace(tx.cluster, spec=replace(tx.cluster.spec, encrypt_networks=encrypts)))

    def _renew_certificates(self) -> None:
        """Let all nodes begin a rotation of their keys. A node with a new certificate opens a new session."""
        for agent in list(self.world.sessions.values()):
            agent.networks_held.keys.rotate()
            self.world.cut(agent, 0)


class ConversionSimulation(Simulation):
    """A cluster with plain networks, which are encrypted at some time."""

    CHANCES = (*Simulation.CHANCES, "create_network", "deploy", "encrypt")

    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        super().__init__(rng, nodes, history)
        self._behind: set[str] = set()
        """The nodes that were lost, and so may have missed a stage."""
        self.act("create_network")

    def act(self, name: str) -> None:
        if name == "encrypt":
            self._encrypt()
        else:
            super().act(name)

    def settle(self) -> None:
        super().settle()
        cluster = self.world.cluster.store.cluster
        assert conversion_stage(self.world.cluster.store) is ConversionStage.NONE
        for agent in filter(self.world.in_cluster, self.world.agents.values()):
            for network in agent.networks_held.known.values():
                assert network.accepts_plain != cluster.spec.encrypt_networks
        self.world.volume_rules.outcomes["converted"] += cluster.spec.encrypt_networks

    def _encrypt(self) -> None:
        def begin(tx: Transaction) -> None:
            spec = replace(tx.cluster.spec, encrypt_networks=True)
            update_cluster(tx, tx.cluster.meta.version, spec, Rotations(), self.world.now)

        self.world.cluster.write(begin)
        self._check_until_the_end()

    def _check_until_the_end(self) -> None:
        """Check that each node accepts the kind of packets that the others send."""
        store = self.world.cluster.store
        self._behind |= {node.id for node in store.nodes() if is_lost(node)}
        held = [self.world.agents[node.id].networks_held.known for node in store.nodes() if node.id not in self._behind]
        for sender, receiver in permutations(held, 2):
            for key in sender.keys() & receiver.keys():
                assert receiver[key].uses_tunnel if sender[key].is_encrypted else receiver[key].accepts_plain
        if conversion_stage(store) is not ConversionStage.NONE:
            self.world.after(20 * MILLISECOND, self._check_until_the_end)
