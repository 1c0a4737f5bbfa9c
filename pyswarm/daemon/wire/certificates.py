"""The certificates of routes, without their private keys."""

from collections.abc import Sequence

from cryptography.hazmat.primitives import hashes

from core.model import Certificate
from core.model.certificates import OWN
from manager.routing.certificates.choice import expires_soon
from manager.routing.certificates.pem import leaf_of, missing_issuer
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.wire.json_types import optional_time, show_meta


def show_certificate(certificate: Certificate, users: Sequence[str], now: int) -> api.Certificate:
    """Return the JSON of a certificate. `users` are the names of the services whose routes need it."""
    is_renewed = certificate.is_used and certificate.spec.issuer != OWN
    leaf = leaf_of(certificate.chain) if certificate.chain else None
    return {
        **show_meta(certificate.id, certificate.meta),
        "Name": certificate.spec.name,
        "Issuer": certificate.spec.issuer,
        "State": state_of(certificate, now),
        "Hosts": list(certificate.names),
        "UsedBy": list(users),
        **omit_zero(
            NotBefore=optional_time(certificate.not_before),
            NotAfter=optional_time(certificate.not_after),
            RenewAt=is_renewed and optional_time(certificate.renew_at),
            NextAttempt=is_renewed and optional_time(certificate.next_attempt),
        ),
        "SignedBy": leaf.issuer.rfc4514_string() if leaf else "",
        "Fingerprint": leaf.fingerprint(hashes.SHA256()).hex() if leaf else "",
        "Directory": certificate.directory,
        "Failures": certificate.failures,
        "Error": certificate.error,
        "Chain": certificate.chain.decode(),
    }


def state_of(certificate: Certificate, now: int) -> str:
    if not certificate.is_used:
        return "unused"
    if not certificate.chain:
        return "failed" if certificate.error else "pending"
    if certificate.not_after <= now:
        return "expired"
    if certificate.error:
        return "renewal failed"
    if certificate.spec.issuer != OWN and certificate.renew_at <= now:
        return "renewing"
    if expires_soon(certificate, now):
        return "expires soon"
    return "no intermediate" if missing_issuer(certificate) else "valid"
