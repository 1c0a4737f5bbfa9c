"""A simulated cluster in which most networks are encrypted, and nodes rotate their keys. `tunnels` has the rules."""

from dataclasses import replace
from random import Random

from manager.control.networks import remove_network
from manager.queries.ingress_network import create_ingress_network
from manager.state.store import Transaction
from tests.support.cluster_sim.run import Simulation

ENCRYPTED_SHARE = 0.7


class EncryptionSimulation(Simulation):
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
