"""The cluster's own authority for `.test` and `.internal` names.

Users add its root to their browsers. So it is not the root of the nodes, and name constraints limit it to these names.
"""

import asyncio
from datetime import UTC, datetime
from ipaddress import ip_network

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from core.clock import SECOND, Clock
from core.model import Certificate
from core.model.certificates import ROOT
from core.settings.routes import INTERNAL_DOMAINS
from identity.keys import key_pem, load_key, new_key
from identity.root import ROOT_LIFETIME, root_validity
from manager.routing.certificates.issuer import Issued
from manager.routing.certificates.pem import leaf_of
from manager.state.store import View

_DAY = 24 * 3600 * SECOND
LIFETIME = 90 * _DAY
_BACKDATING = 300 * _DAY
"""Lets clients accept a certificate that was signed with a clock that is ahead. Some refuse more than 398 days."""
_MAX_COMMON_NAME = 64
_ORGANIZATION = x509.NameAttribute(NameOID.ORGANIZATION_NAME, "pyswarm")


class InternalIssuer:
    """Implements `Issuer`."""

    concurrency = 50

    def __init__(self, view: View, clock: Clock) -> None:
        self._view = view
        self._clock = clock

    async def issue(self, certificate: Certificate) -> Issued:
        now = self._clock.now()
        if certificate.spec.name == ROOT:
            return issue_root(certificate.id, certificate.key, now)
        root = self._view.named(Certificate, ROOT)
        assert root is not None, "the root is issued before all other certificates, and removed after them"
        return await asyncio.to_thread(issue_leaf, certificate.spec.name, root, now)


def issue_root(root_id: str, former_key: bytes, now: int) -> Issued:
    """Return a root. A renewal keeps the name and the key, so that clients with the former root notice nothing."""
    key = load_key(former_key) if former_key else new_key()
    name = x509.Name([_ORGANIZATION, x509.NameAttribute(NameOID.COMMON_NAME, f"pyswarm internal CA {root_id}")])
    constraints = x509.NameConstraints(
        permitted_subtrees=[x509.DNSName(domain) for domain in INTERNAL_DOMAINS],
        excluded_subtrees=[x509.IPAddress(ip_network(addresses)) for addresses in ("0.0.0.0/0", "::/0")],
    )
    begins, expires = root_validity(now)
    builder = _builder(name, name, key, begins, expires, is_root=True).add_extension(constraints, critical=True)
    chain = builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)
    return Issued(chain, key_pem(key), renew_at=expires - ROOT_LIFETIME // 3)


def issue_leaf(host: str, root: Certificate, now: int) -> Issued:
    key, signer = new_key(), load_key(root.key)
    common_name = [x509.NameAttribute(NameOID.COMMON_NAME, host)] if len(host) <= _MAX_COMMON_NAME else []
    subject = x509.Name([_ORGANIZATION, *common_name])
    builder = (
        _builder(subject, leaf_of(root.chain).subject, key, now - _BACKDATING, now + LIFETIME, is_root=False)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
    )
    chain = builder.sign(signer, hashes.SHA256()).public_bytes(Encoding.PEM)
    return Issued(chain, key_pem(key), renew_at=now + LIFETIME * 2 // 3)


def _builder(
    subject: x509.Name, issuer: x509.Name, key: EllipticCurvePrivateKey, begins: int, expires: int, is_root: bool
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=not is_root,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_root,
        crl_sign=is_root,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(begins // SECOND, UTC))
        .not_valid_after(datetime.fromtimestamp(expires // SECOND, UTC))
        .add_extension(x509.BasicConstraints(ca=is_root, path_length=0 if is_root else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )
