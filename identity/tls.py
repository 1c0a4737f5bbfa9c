"""Mutual TLS for the relay process, with the standard library only."""

import os
import ssl
from typing import Any

from core.errors import PermissionDenied, Unauthenticated
from core.memory_files import create_memory_file
from identity.model import NodeIdentity, PemBundle, identity_of


def tls_context(bundle: PemBundle, server_side: bool) -> ssl.SSLContext:
    """Return a context for mutual TLS, version 1.2 or later.

    Clients must pass the expected node ID or role name as `server_hostname`. After the handshake, call `verified_peer`.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server_side else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=bundle.root.decode())
    load_certificate(context, bundle.key + bundle.certificate)
    return context


def load_certificate(context: ssl.SSLContext, key_and_chain: bytes) -> None:
    # The ssl module reads keys only from files. This file is in memory and has no name, so other users cannot open it.
    descriptor = create_memory_file("certificate")
    with os.fdopen(descriptor, "wb") as file:
        file.write(key_and_chain)
        file.flush()
        context.load_cert_chain(f"/proc/self/fd/{descriptor}")


def verified_peer(connection: ssl.SSLObject | ssl.SSLSocket, cluster_id: str) -> NodeIdentity:
    """Return the identity of the peer.

    Raises Unauthenticated if the peer sent no certificate, and PermissionDenied if the peer belongs to another cluster.
    """
    certificate = connection.getpeercert()
    if not certificate:
        raise Unauthenticated("the peer sent no certificate")
    fields: dict[str, list[str]] = {}
    subject: Any = certificate["subject"]
    for relative_name in subject:
        for name, value in relative_name:
            fields.setdefault(name, []).append(value)
    identity = identity_of(
        fields.get("commonName", []), fields.get("organizationalUnitName", []), fields.get("organizationName", [])
    )
    if identity.cluster_id != cluster_id:
        raise PermissionDenied(f"node {identity.node_id} belongs to another cluster")
    return identity
