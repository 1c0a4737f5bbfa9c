"""Reads chains of certificates, and matches their names."""

from collections.abc import Collection
from dataclasses import replace
from datetime import UTC, datetime

from cryptography import x509

from core.clock import SECOND
from core.model import Certificate
from core.model.certificates import OWN
from core.settings.routes import wildcard_of


def leaf_of(chain: bytes) -> x509.Certificate:
    """Return the first certificate of a chain in PEM. Raise ValueError if there is none."""
    return x509.load_pem_x509_certificate(chain)


def validity_of(chain: bytes) -> tuple[int, int]:
    """Return the times (ns) at which the first certificate of `chain` becomes valid and expires."""
    leaf = leaf_of(chain)
    return _nanoseconds(leaf.not_valid_before_utc), _nanoseconds(leaf.not_valid_after_utc)


def _nanoseconds(time: datetime) -> int:
    """Limit the time to 64 bits: certificates that never expire have the year 9999."""
    return min(max(1, int(time.timestamp()) * SECOND), (1 << 63) - 1)


def names_of(chain: bytes) -> tuple[str, ...]:
    """Return the host names of the first certificate of `chain`. Like browsers, ignore its common name."""
    try:
        names = leaf_of(chain).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    return tuple(name.lower() for name in names.get_values_for_type(x509.DNSName))


def missing_issuer(certificate: Certificate) -> str:
    """Return the name of the issuer of a user's own certificate, if the chain lacks the issuer's certificate."""
    if certificate.spec.issuer != OWN:
        return ""
    try:
        chain = x509.load_pem_x509_certificates(certificate.chain)
    except ValueError:
        return ""
    issuer = chain[0].issuer
    return "" if any(item.subject == issuer for item in chain) else issuer.rfc4514_string()


def covers(names: Collection[str], host: str) -> bool:
    """Return whether a certificate with `names` is valid for `host`. A wildcard stands for exactly one label."""
    return host in names or wildcard_of(host) in names


def not_covered(name: str, names: tuple[str, ...], host: str) -> str:
    shown = ", ".join(names[:5]) + (", ..." if len(names) > 5 else "")
    has = f"it is for {shown}" if names else "it has no subject alternative names"
    return f"the certificate in {name} is not valid for {host} ({has}): use a certificate for this name"


def show_time(time: int) -> str:
    """Return a time (ns) for a message."""
    return f"{datetime.fromtimestamp(time // SECOND, UTC):%Y-%m-%d %H:%M} UTC"


def with_chain(certificate: Certificate, chain: bytes, key: bytes) -> Certificate:
    """Return `certificate` with a new chain and key, and without the traces of earlier attempts."""
    not_before, not_after = validity_of(chain)
    made = Certificate(certificate.id, certificate.meta, certificate.spec, certificate.is_used, chain, key)
    return replace(made, names=names_of(chain), not_before=not_before, not_after=not_after)
