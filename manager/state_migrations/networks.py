"""Gives a cluster without networks its ingress network."""

from core.ids import id_from
from manager.rules.ingress_network import create_ingress_network
from manager.state.store import Transaction


def add_ingress_network(tx: Transaction) -> None:
    assert tx.cluster is not None
    if not any(network.spec.ingress for network in tx.networks()):
        create_ingress_network(tx, id_from(tx.cluster.id))
