"""Parse certificates, and check their signatures."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from core.clock import SECOND
from core.errors import InvalidArgument
from identity.model import NodeIdentity, identity_of

_REMEMBERED = 2048
"""The number of certificates whose contents and signatures are remembered, because one call reads the caller's
certificate several times. Each needs 1 KB of memory, so a leader of 10,000 nodes does not remember all."""


@dataclass(frozen=True, slots=True)
class Leaf:
    """The identity in a node's certificate, and its validity in nanoseconds since the epoch."""

    identity: NodeIdentity
    not_before: int
    expires_at: int


@lru_cache(maxsize=16)  # one call reads the caller's certificate several times
def load_certificate(pem: bytes) -> x509.Certificate:
    """Return the first certificate in `pem`. Raises InvalidArgument if there is none."""
    return load_certificates(pem)[0]


def load_certificates(pem: bytes) -> list[x509.Certificate]:
    """Return all certificates in `pem`. Raises InvalidArgument if there is none."""
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        raise InvalidArgument("the certificate cannot be read") from None


def to_pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(Encoding.PEM)


def signed_by(certificate: x509.Certificate, root: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(root)
    except InvalidSignature, ValueError, TypeError:
        return False
    return True


@lru_cache(maxsize=_REMEMBERED)
def pem_signed_by(certificate: bytes, root: bytes) -> bool:
    """Do the same as `signed_by` for certificates in PEM, and remember the result."""
    return signed_by(load_certificate(certificate), _load_root(root))


@lru_cache(maxsize=16)
def _load_root(pem: bytes) -> x509.Certificate:
    return load_certificate(pem)


def issuing_root(leaf: x509.Certificate, roots: Iterable[x509.Certificate]) -> x509.Certificate | None:
    """Return the certificate in `roots` whose key signed `leaf`, or None if there is none."""
    return next((root for root in roots if signed_by(leaf, root)), None)


def leads_to(chain: Sequence[x509.Certificate], roots: Iterable[x509.Certificate]) -> bool:
    """Return whether one of `roots` signed `chain[0]`, either directly or through `chain[1]`."""
    trusted = list(roots)
    if issuing_root(chain[0], trusted) is not None:
        return True
    return len(chain) == 2 and signed_by(chain[0], chain[1]) and issuing_root(chain[1], trusted) is not None


def fingerprint(certificate: x509.Certificate) -> str:
    """Return the SHA-256 (hex) of the certificate in DER."""
    return certificate.fingerprint(hashes.SHA256()).hex()


@lru_cache(maxsize=16)
@lru_cache(maxsize=_REMEMBERED)
def root_fingerprint(pem: bytes) -> str:
    """Return the fingerprint of the certificate in `pem`."""
    return fingerprint(load_certificate(pem))


def validity_of(certificate: x509.Certificate) -> tuple[int, int]:
    """Return when the certificate becomes valid and when it expires, in nanoseconds since the epoch."""
    return _nanoseconds(certificate.not_valid_before_utc), _nanoseconds(certificate.not_valid_after_utc)


@lru_cache(maxsize=_REMEMBERED)
def read_leaf(pem: bytes) -> Leaf:
    """Return the contents of a node's certificate.

    Raises InvalidArgument if `pem` is not a certificate, and Unauthenticated if it is not a node's certificate.
    """
    certificate = load_certificate(pem)
    identity = identity_of(
        _texts(certificate, NameOID.COMMON_NAME),
        _texts(certificate, NameOID.ORGANIZATIONAL_UNIT_NAME),
        _texts(certificate, NameOID.ORGANIZATION_NAME),
    )
    return Leaf(identity, *validity_of(certificate))


def _texts(certificate: x509.Certificate, oid: x509.ObjectIdentifier) -> list[str]:
    return [str(attribute.value) for attribute in certificate.subject.get_attributes_for_oid(oid)]


def _nanoseconds(moment: datetime) -> int:
    return int(moment.timestamp()) * SECOND
