"""Describes the changes of certificates, for the history of the services whose routes use them."""

from collections.abc import Iterator

from core.model import Certificate
from core.model.certificates import OWN
from manager.certificates.pem import show_time
from pyswarm.daemon.api.history.service_changes import Step


def certificate_steps(old: Certificate | None, new: Certificate) -> Iterator[Step]:
    """Yield a step for a new chain, or for a failure with a new cause."""
    old, name = old or Certificate(), new.spec.name
    if new.chain != old.chain:
        first, later = ("read", "replaced") if new.spec.issuer == OWN else ("issued", "renewed")
        yield Step("certificate", f"{name} was {later if old.chain else first}, valid until {show_time(new.not_after)}")
    elif new.error not in ("", old.error):
        yield Step("certificate failed", f"{name}: {new.error}")
