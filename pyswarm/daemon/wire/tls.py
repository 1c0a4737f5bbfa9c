"""TLSInfo: the root certificate that the cluster or a node trusts, and the issuer of node certificates."""

import base64
import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from core.model import Node, NodeState, RootCA
from core.words import absent_nodes
from manager.ca import signing
from manager.ca.rotation import waiting_nodes
from pyswarm.common import api


@dataclass(frozen=True, slots=True)
class Roots:
    """The cluster's root certificates.

    Both dicts are indexed by digests, because nodes report only the digests of their certificates.
    """

    issuers: dict[str, api.TLSInfo]
    """Issuers of node certificates. Each key is the SHA-256 of the root certificate in DER."""
    trusted: dict[str, str]
    """Trusted root certificates in PEM. Each key is the SHA-256 of the PEM text."""


@lru_cache(maxsize=4)
def roots_of(root_ca: RootCA) -> Roots:
    """Return the cluster's current root certificate, and during a rotation also the new root certificate."""
    now = signing(root_ca)
    return Roots(
        issuers={_digest_of(pem): _issuer(pem) for pem in (root_ca.cert, now.cert)},
        trusted={_sha256(pem): pem.decode() for pem in (root_ca.cert, now.cert, now.trusted)},
    )


def show_cluster_tls(root_ca: RootCA) -> api.TLSInfo:
    """Return the trusted root and the issuer of new certificates. They differ while the root is rotated."""
    return {"TrustRoot": root_ca.cert.decode(), **_issuer(signing(root_ca).cert)}


def show_node_tls(node: Node, roots: Roots) -> api.TLSInfo:
    """Return the root certificate that the node trusts, and the issuer of the node's certificate.

    A root certificate or issuer that `roots` does not contain is omitted.
    """
    if node.description is None:
        return {}
    trusted = roots.trusted.get(node.description.trust_root)
    issuer = roots.issuers.get(node.description.certificate_issuer, {})
    return {**({"TrustRoot": trusted} if trusted else {}), **issuer}


def rotation_warnings(root_ca: RootCA, nodes: Iterable[Node]) -> list[str]:
    """Return a warning if the rotation of the root certificate waits for nodes that are down."""
    if root_ca.rotation is None:
        return []
    waiting = waiting_nodes(nodes, _digest_of(root_ca.rotation.cert))
    down = [node for node in waiting if node.status.state is NodeState.DOWN]
    names = sorted(node.description.hostname if node.description else node.id for node in down)
    return [f"WARNING: the rotation of the root certificate waits for {absent_nodes(names)}."] if names else []


@lru_cache(maxsize=8)
def _issuer(pem: bytes) -> api.TLSInfo:
    root = x509.load_pem_x509_certificate(pem)
    public_key = root.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return {
        "CertIssuerSubject": base64.b64encode(root.subject.public_bytes()).decode(),
        "CertIssuerPublicKey": base64.b64encode(public_key).decode(),
    }


def _digest_of(pem: bytes) -> str:
    return _sha256(x509.load_pem_x509_certificate(pem).public_bytes(Encoding.DER))


def _sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()
