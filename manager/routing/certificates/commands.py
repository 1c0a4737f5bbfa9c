"""Transactions with which users renew and remove certificates."""

from core.errors import InvalidArgument
from core.model import Certificate, CertificateSpec
from core.model.certificates import INTERNAL, OWN, ROOT
from manager.routing.certificates.keeper import ROOT_SPEC
from manager.rules.teams import gateway_of
from manager.state.store import Transaction, lookup


def request(tx: Transaction, new_id: str, spec: CertificateSpec) -> None:
    """Request a new certificate at once, also during a backoff. ROOT is only created, if it is missing.

    Raise NotFound for an unknown name, and InvalidArgument if the cluster does not renew the certificate.
    """
    if spec.name == ROOT:
        if tx.named(Certificate, ROOT) is None:
            tx.create(Certificate(new_id, spec=ROOT_SPEC, is_used=True))
        return
    certificate = lookup(tx, Certificate, spec.name)
    name = certificate.spec.name
    if certificate.spec.issuer == OWN:
        raise InvalidArgument(f"{name} is your own certificate: replace it with `pyswarm secret update NAME FILE`")
    if not certificate.is_used:
        raise InvalidArgument(f"no route uses the certificate {name}: add a route, and it is renewed when needed")
    tx.change(certificate, renew_at=0, next_attempt=0, error="", is_blocked=False)


def remove(tx: Transaction, ref: str) -> None:
    """Delete a certificate and its key. Raise NotFound, or InvalidArgument if a route needs it."""
    certificate = lookup(tx, Certificate, ref)
    name = certificate.spec.name
    if name == ROOT:
        if gateway_of(tx) is not None:
            raise InvalidArgument("the gateway's clients trust this root: run `pyswarm gateway disable` first")
        if signed := next((each for each in tx.all(Certificate) if _is_internal_leaf(each)), None):
            raise InvalidArgument(f"the root has signed the certificate of {signed.spec.name}: remove its routes first")
    elif certificate.is_used:
        raise InvalidArgument(
            f"a route uses the certificate {name}: remove the route first, or get a new key with `pyswarm cert renew`"
        )
    tx.delete(Certificate, certificate.id)


def _is_internal_leaf(certificate: Certificate) -> bool:
    return certificate.spec.issuer == INTERNAL and certificate.spec.name != ROOT
