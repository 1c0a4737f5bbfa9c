"""A node's identity, and its key and certificates in PEM.

Import no large modules here: the relay process (ingress.relay) imports this module, and must stay small.
"""

from dataclasses import dataclass, field

from core.errors import Unauthenticated
from core.model.states import Role

MANAGER_NAME = "swarm-manager"
WORKER_NAME = "swarm-worker"
_NAMES = {Role.MANAGER: MANAGER_NAME, Role.WORKER: WORKER_NAME}
_ROLES = {name: role for role, name in _NAMES.items()}


@dataclass(frozen=True, slots=True)
class NodeIdentity:
    """A certificate's subject: common name, organisational unit and organisation."""

    node_id: str
    role: Role
    cluster_id: str


@dataclass(frozen=True, slots=True)
class PemBundle:
    """A node's key and certificates, in PEM."""

    key: bytes = field(repr=False)
    certificate: bytes
    """The node's certificate. While the cluster's root is being replaced, a second certificate follows: the new root,
    signed by the old root."""
    root: bytes
    """The trusted root. While the root is being replaced, this field contains the old root and the new root."""


def role_name(role: Role) -> str:
    """Return the role's name in certificates. It is the organisational unit and also one of the DNS names."""
    return _NAMES[role]


def identity_of(common_names: list[str], units: list[str], organisations: list[str]) -> NodeIdentity:
    """Return the identity in a subject's fields. Raises Unauthenticated if the subject names no node."""
    if len(common_names) != 1 or len(units) != 1 or len(organisations) != 1 or units[0] not in _ROLES:
        raise Unauthenticated("the certificate does not identify a node of a cluster")
    return NodeIdentity(common_names[0], _ROLES[units[0]], organisations[0])
