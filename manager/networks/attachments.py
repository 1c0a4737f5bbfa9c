"""Transactions that change the attached containers of a node.

An attached container is connected to networks of the cluster, but belongs to no service. Its object in the store is
called its attachment.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from core.errors import FailedPrecondition, PermissionDenied
from core.model import AttachedContainer, Network, Node
from core.settings.network_options import is_encrypted
from manager.rules.encryption import encryption_problem
from manager.state.store import Transaction, View, lookup


@dataclass(frozen=True, slots=True)
class Reported:
    """A container that a node reports."""

    id: str = ""
    """The attachment's id, from the container's label; empty if the container has no such label."""
    container_id: str = ""
    name: str = ""
    stopped: bool = False
    network_ids: tuple[str, ...] = ()


def find_attachable(view: View, ref: str) -> Network:
    """Return the network `ref`. Raise PermissionDenied if it is not attachable."""
    network = lookup(view, Network, ref)
    if not network.spec.attachable:
        raise not_attachable(network)
    return network


def not_attachable(network: Network) -> PermissionDenied:
    return PermissionDenied(
        f"network {network.spec.name} not manually attachable: use a network that was created with --attachable"
    )


def attach(tx: Transaction, node_id: str, wanted: AttachedContainer) -> str:
    """Add the networks of `wanted` to the container's attachment. Return the attachment's id.

    Create the attachment if there is none. Raise NotFound for an unknown network, PermissionDenied for a network that
    is not attachable, and FailedPrecondition for a network that the node does not support.
    """
    for reference in wanted.networks:
        _check_support(tx.node(node_id), find_attachable(tx, reference.network_id))
    existing = _existing(tx, node_id, wanted.id, wanted.container_id)
    if existing is None:
        tx.create(replace(wanted, node_id=node_id))
        return wanted.id
    added = wanted.network_ids
    changed = replace(
        existing,
        networks=(*(one for one in existing.networks if one.network_id not in added), *wanted.networks),
        requested=(*(one for one in existing.requested if one.network_id not in added), *wanted.requested),
        error="",
    )
    if changed != existing:
        tx.update(changed)
    return existing.id


def detach(tx: Transaction, attachment_id: str, network_ids: Collection[str]) -> None:
    """Remove the networks from the attachment. If no network is left, delete the attachment."""
    existing = tx.attached_container(attachment_id)
    if existing is not None:
        _keep_networks(tx, existing, existing.network_ids.difference(network_ids))


def report(tx: Transaction, node_id: str, reported: Iterable[Reported], pending: Collection[str]) -> list[str]:
    """Update the node's attachments. Return the ids of reported containers without an attachment.

    `pending` contains the ids of attachments and containers that are being connected. Their attachments do not change.
    """
    present: dict[str, Reported] = {}
    unknown = []
    for container in reported:
        existing = _existing(tx, node_id, container.id, container.container_id)
        if existing is not None:
            present[existing.id] = container
        elif container.container_id not in pending:
            unknown.append(container.container_id)
    for item in tx.attached_containers_of_node(node_id):
        if item.id in pending or item.container_id in pending:
            continue
        container = present.get(item.id, Reported())
        kept = _keep_networks(tx, item, container.network_ids)
        if kept is not None:
            now = replace(kept, container_id=container.container_id, name=container.name, stopped=container.stopped)
            if now != kept:
                tx.update(now)
    return unknown


def _existing(view: View, node_id: str, attachment_id: str, container_id: str) -> AttachedContainer | None:
    """Return the node's attachment of this container.

    A container has its attachment's id as a label. `docker commit` copies labels, so another container can have the
    same `attachment_id`.
    """
    item = view.attached_container(attachment_id)
    if item is not None and item.node_id == node_id and item.container_id in ("", container_id):
        return item
    if not container_id:
        return None
    found = view.attached_containers_of_node(node_id)
    return next((item for item in found if item.container_id == container_id), None)


def _keep_networks(tx: Transaction, item: AttachedContainer, kept: Collection[str]) -> AttachedContainer | None:
    """Remove all networks but `kept`. If no network is left, delete the attachment and return None."""
    networks = tuple(reference for reference in item.networks if reference.network_id in kept)
    if not networks:
        tx.delete(AttachedContainer, item.id)
        return None
    if networks == item.networks:
        return item
    requested = tuple(address for address in item.requested if address.network_id in kept)
    return tx.change(item, networks=networks, requested=requested, error="")


def _check_support(node: Node | None, network: Network) -> None:
    description = node.description if node is not None else None
    problem = ""
    if node is None or description is None or "overlay" not in description.network_features:
        problems = description.network_problems if description is not None else ()
        problem = "; ".join(problems) or "its kernel lacks the feature overlay"
    elif is_encrypted(network.spec.options):
        problem = encryption_problem(node)
    if problem:
        raise FailedPrecondition(f"this node does not support the network {network.spec.name}: {problem}")
