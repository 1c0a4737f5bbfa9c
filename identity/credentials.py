"""A node's credentials for mutual TLS."""

import hashlib
import ssl
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any

import grpc
from cryptography import x509

from core.errors import InvalidArgument
from identity import tls
from identity.certificates import (
    Leaf,
    fingerprint,
    issuing_root,
    leads_to,
    load_certificate,
    load_certificates,
    read_leaf,
    validity_of,
)
from identity.channels import Option, secure_channel
from identity.keys import load_key
from identity.model import MANAGER_NAME, NodeIdentity, PemBundle


class Credentials:
    """`replace` does not affect open channels: they keep the old certificate.

    So the owner of a channel must `subscribe`, and open a new channel after each replacement.

    Raises InvalidArgument if key, certificate and root do not match. An expired certificate is accepted, because the
    node needs it to request a new certificate.
    """

    def __init__(self, key_pem: bytes, cert_pem: bytes, root_pem: bytes) -> None:
        self._bundle = PemBundle(key_pem, cert_pem, root_pem)
        self._leaf = _check_bundle(self._bundle)
        self._subscribers: list[Callable[[], None]] = []
        self.timeout_factor = 1
        """Multiplies the timeouts of connections to other nodes. Slow networks need a higher factor."""

    def __repr__(self) -> str:
        return f"Credentials({self._leaf})"

    @property
    def identity(self) -> NodeIdentity:
        return self._leaf.identity

    @property
    def not_before(self) -> int:
        """Nanoseconds since the epoch."""
        return self._leaf.not_before

    @property
    def expires_at(self) -> int:
        """Nanoseconds since the epoch."""
        return self._leaf.expires_at

    @property
    def root_not_before(self) -> int:
        """When (ns) the root that signed the certificate becomes valid."""
        root = _find_root(self._bundle.certificate, self._bundle.root)
        return validity_of(root)[0] if root is not None else 0

    def is_valid_at(self, now: int) -> bool:
        """Return whether TLS accepts the certificate on a machine whose clock shows `now` (ns)."""
        return max(self.not_before, self.root_not_before) <= now < self.expires_at

    @property
    def issuer(self) -> str:
        """The fingerprint of the trusted root that signed the certificate directly; empty if there is none."""
        root = _find_root(self._bundle.certificate, self._bundle.root)
        return fingerprint(root) if root is not None else ""

    @property
    def trust_root(self) -> str:
        """The SHA-256 digest (hex) of the trusted roots in PEM."""
        return hashlib.sha256(self._bundle.root).hexdigest()

    @property
    def bundle(self) -> PemBundle:
        return self._bundle

    def check(self, bundle: PemBundle) -> Leaf:
        """Raises InvalidArgument if the parts of `bundle` do not match, or if the certificate is for another node."""
        leaf = _check_bundle(bundle)
        old, new = self._leaf.identity, leaf.identity
        if (new.node_id, new.cluster_id) != (old.node_id, old.cluster_id):
            raise InvalidArgument("the new certificate is for another node")
        return leaf

    def replace(self, bundle: PemBundle) -> None:
        """Use `bundle` for new connections. Raises the errors of `check`."""
        leaf = self.check(bundle)
        self._bundle, self._leaf = bundle, leaf
        for notify in tuple(self._subscribers):
            notify()

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` after each replacement. Return a function that ends the subscription."""
        self._subscribers.append(callback)
        return lambda: self._subscribers.remove(callback)

    def server_credentials(self) -> grpc.ServerCredentials:
        """Clients need a certificate that a trusted root has signed."""
        return self._dynamic(mutual=True)

    def bootstrap_server_credentials(self) -> grpc.ServerCredentials:
        """Clients need no certificate, because joining nodes have none yet."""
        return self._dynamic(mutual=False)

    def channel(self, addr: str, server: str = MANAGER_NAME, options: Sequence[Option] = ()) -> grpc.aio.Channel:
        """`server` is the node id or role name that the server must have. `options` replace default options."""
        bundle = self._bundle
        credentials = grpc.ssl_channel_credentials(bundle.root, bundle.key, bundle.certificate)
        return secure_channel(addr, server, credentials, options, self.timeout_factor)

    def tls_context(self, server_side: bool) -> ssl.SSLContext:
        return tls.tls_context(self._bundle, server_side)

    def _dynamic(self, *, mutual: bool) -> grpc.ServerCredentials:
        served = self._bundle

        def newest() -> Any:
            """Return the new configuration, or None if the certificate has not changed.

            gRPC calls this in another thread at every handshake. The return type is Any, because gRPC's stubs do not
            allow None.
            """
            nonlocal served
            current = self._bundle
            if current is served:
                return None
            served = current
            return _configuration(current, mutual)

        return grpc.dynamic_ssl_server_credentials(_configuration(served, mutual), newest, mutual)


def _configuration(bundle: PemBundle, mutual: bool) -> grpc.ServerCertificateConfiguration:
    pair = (bundle.key, bundle.certificate)
    return grpc.ssl_server_certificate_configuration([pair], bundle.root if mutual else None)


@lru_cache(maxsize=4)  # the renewal asks every few seconds
def _find_root(certificate: bytes, roots: bytes) -> x509.Certificate | None:
    return issuing_root(load_certificate(certificate), load_certificates(roots))


def _check_bundle(bundle: PemBundle) -> Leaf:
    chain, roots = load_certificates(bundle.certificate), load_certificates(bundle.root)
    if load_key(bundle.key).public_key() != chain[0].public_key():
        raise InvalidArgument("the private key does not match the certificate")
    if not leads_to(chain, roots):
        raise InvalidArgument("the certificate is not signed by the cluster's root")
    return read_leaf(bundle.certificate)
