"""The cluster's root certificate, which signs the nodes' certificates.

Certificates have no start date: they are valid from 1970. A start date protects nothing, since nobody can use a
certificate before it exists. But with one, a signer whose clock is ahead makes certificates that nobody accepts, and a
node whose clock is behind accepts nobody. The time of signing is in the extension Private Key Usage Period instead.
"""

import hashlib
from datetime import UTC, datetime
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument
from core.ids import base36
from identity.certificates import load_certificate, load_certificates, signed_by, to_pem, validity_of
from identity.keys import key_pem, load_signing_key, new_key, requested_key
from identity.model import NodeIdentity, role_name

HOUR = 3600 * SECOND
BACKDATE = HOUR
"""Stored certificates from managers before 0.7.0 have become valid this many ns before their creation."""
ROOT_LIFETIME = 20 * 365 * 24 * HOUR
ROOT_NAME = "swarm-ca"
_NO_START = 0
_NO_END = int(datetime(9999, 12, 31, tzinfo=UTC).timestamp()) * SECOND
EARLIEST_TIME = int(datetime(2025, 1, 1, tzinfo=UTC).timestamp()) * SECOND
"""A clock that shows an earlier time is wrong, as on a machine that starts in 1970 without a clock battery."""


def root_validity(now: int) -> tuple[int, int]:
    """Return the start and the end (ns) of a new root, so that it also works if the clock is wrong."""
    return _NO_START, max(now, EARLIEST_TIME) + ROOT_LIFETIME


def create_root(now: int) -> tuple[bytes, bytes]:
    """Return the certificate and the private key in PEM."""
    key = new_key()
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, ROOT_NAME)])
    certificate = (
        _builder(name, name, key.public_key(), *root_validity(now))
        .add_extension(x509.BasicConstraints(ca=True, path_length=1), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return to_pem(certificate), key_pem(key)


def create_self_signed(address: str) -> tuple[bytes, bytes]:
    """Return the certificate and the private key in PEM for a server at this IP address. It signs nothing else."""
    key = new_key()
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "pyswarm")])
    certificate = (
        _builder(name, name, key.public_key(), _NO_START, _NO_END)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))]), critical=False)
        .sign(key, hashes.SHA256())
    )
    return to_pem(certificate), key_pem(key)


def root_digest(cert_pem: bytes) -> str:
    """Return the SHA-256 of the PEM text as 50 digits in base 36. Join tokens contain this digest."""
    return base36(int.from_bytes(hashlib.sha256(cert_pem).digest(), "big"), 50)


def issue(
    root_cert: bytes, root_key: bytes, csr_pem: bytes, identity: NodeIdentity, now: int, lifetime_ns: int
) -> bytes:
    """Return a certificate (PEM) for the request's public key. Names in the request are ignored.

    No certificate outlives the root. Raises InvalidArgument for an invalid request, and FailedPrecondition if the root
    has expired.
    """
    root = load_certificate(root_cert)
    expires = min(now + lifetime_ns, validity_of(root)[1])
    _check_not_expired(expires, now)
    subject = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, identity.cluster_id),
            x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, role_name(identity.role)),
            x509.NameAttribute(NameOID.COMMON_NAME, identity.node_id),
        ]
    )
    names = [x509.DNSName(identity.node_id), x509.DNSName(role_name(identity.role))]
    uses = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    issuer_key = load_signing_key(root_key)
    key = requested_key(csr_pem)
    certificate = (
        _builder(subject, root.subject, key, _NO_START, expires)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(_issuers_key_id(root), critical=False)
        .add_extension(x509.PrivateKeyUsagePeriod(not_before=_seconds(now), not_after=None), critical=False)
        .sign(issuer_key, hashes.SHA256())
    )
    return to_pem(certificate)


def issued_at(certificate_pem: bytes) -> int:
    """Return when (ns) a node's certificate was signed, by the signer's clock."""
    certificate = load_certificate(certificate_pem)
    period = _extension(certificate, x509.PrivateKeyUsagePeriod)
    if period is None or period.not_before is None:  # from a manager before 0.7.0
        return validity_of(certificate)[0] + BACKDATE
    return int(period.not_before.replace(tzinfo=UTC).timestamp()) * SECOND


def check_root(certificate: bytes, private_key: bytes, now: int) -> tuple[bytes, bytes]:
    """Return `certificate` and `private_key` in PEM. Raises InvalidArgument if they cannot be the cluster's root."""
    certificates = load_certificates(certificate)
    root, key = certificates[0], load_signing_key(private_key)
    begins, expires = validity_of(root)
    if len(certificates) != 1 or not signed_by(root, root):
        raise InvalidArgument("the root certificate must be one self-signed certificate, without intermediates")
    if key.public_key() != root.public_key():
        raise InvalidArgument("the private key does not match the root certificate")
    if not begins <= now < expires:
        raise InvalidArgument("the root certificate is not valid now: it has expired or is not valid yet")
    constraints = _extension(root, x509.BasicConstraints)
    if constraints is None or not constraints.ca:
        raise InvalidArgument("the root certificate is not a CA certificate: it needs the basic constraint CA:TRUE")
    if constraints.path_length == 0:
        raise InvalidArgument(
            "the root certificate's path length is 0, so it could not sign the next root: use a certificate with path "
            "length 1 or more"
        )
    usage = _extension(root, x509.KeyUsage)
    if usage is not None and not usage.key_cert_sign:
        raise InvalidArgument("the root certificate may not sign other certificates: its key usage lacks keyCertSign")
    return to_pem(root), key_pem(key)


def cross_sign(root_cert: bytes, root_key: bytes, successor: bytes, now: int) -> bytes:
    """Sign the new root `successor` with the old root's key, and return the resulting certificate (PEM).

    Through this certificate, nodes that trust only the old root also trust the new root. Raises FailedPrecondition if
    the old root has expired.
    """
    old, new = load_certificate(root_cert), load_certificate(successor)
    expires = min(validity_of(old)[1], validity_of(new)[1])
    _check_not_expired(expires, now)
    key = load_signing_key(root_key)
    own_id = _extension(new, x509.SubjectKeyIdentifier)
    certificate = (
        _builder(new.subject, old.subject, new.public_key(), _NO_START, expires)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
        .add_extension(own_id or x509.SubjectKeyIdentifier.from_public_key(new.public_key()), critical=False)
        .add_extension(_issuers_key_id(old), critical=False)
        .sign(key, hashes.SHA256())
    )
    return to_pem(certificate)


def _check_not_expired(expires: int, now: int) -> None:
    if expires <= now:
        raise FailedPrecondition(
            "the cluster's root certificate has expired: correct the manager's clock, or else make a new cluster"
        )


def _issuers_key_id(root: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    """Return the identifier of the root's key. It distinguishes roots with the same name."""
    key_id = _extension(root, x509.SubjectKeyIdentifier)
    if key_id is not None:
        return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(key_id)
    return x509.AuthorityKeyIdentifier.from_issuer_public_key(root.public_key())  # type: ignore[arg-type]


def _extension[E: x509.ExtensionType](certificate: x509.Certificate, kind: type[E]) -> E | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _builder(
    subject: x509.Name, issuer: x509.Name, key: CertificatePublicKeyTypes, begins: int, expires: int
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(_seconds(begins))
        .not_valid_after(_seconds(expires))
    )


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _seconds(nanoseconds: int) -> datetime:
    return datetime.fromtimestamp(nanoseconds // SECOND, UTC)
