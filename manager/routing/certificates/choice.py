"""Decides which certificate the routers serve for a host."""

from dataclasses import dataclass

from core.clock import SECOND
from core.model import Certificate
from core.settings.routes import OFF, SECRET
from manager.routing.certificates.pem import covers, not_covered
from manager.state.store import View

_WARNING_TIME = 14 * 24 * 3600 * SECOND
_LAST_PART = 6
"""A short-lived certificate causes a warning only in the last sixth of its lifetime. It is renewed before that."""


@dataclass(frozen=True, slots=True)
class Choice:
    certificate: Certificate | None = None
    """None if the routers have no certificate for the host. An expired one is served until it is replaced."""
    problem: str = ""
    """Why there is no certificate, or why its latest renewal has failed."""
    is_blocked: bool = False
    """Whether only the user can solve the problem."""
    names_host: bool = False
    """Whether `problem` is a whole message about the host's certificate."""

    @property
    def id(self) -> str:
        return self.certificate.id if self.certificate else ""

    @property
    def pem(self) -> bytes:
        """The key and the chain; empty without a certificate."""
        return self.certificate.key + self.certificate.chain if self.certificate else b""

    @property
    def not_after(self) -> int:
        return self.certificate.not_after if self.certificate else 0


def name_for(host: str, tls: str) -> str:
    """Return the name of the Certificate object for a host whose routes have this `tls` value; empty for `off`."""
    if tls == OFF:
        return ""
    return tls.lower() if tls.startswith(SECRET) else host


def certificate_for(view: View, host: str, tls: str) -> Choice:
    """Return the certificate for a host whose routes have this `tls` value.

    A host never gets the wildcard certificate of another route, which may belong to another stack.
    """
    name = name_for(host, tls)
    if not name:
        return Choice()
    found = view.named(Certificate, name)
    if found is None or not (found.chain or found.error):
        return Choice(problem=f"the certificate for {host} has not been issued yet", names_host=True)
    if not found.chain:
        return Choice(None, found.error, found.is_blocked)
    if not covers(found.names, host):
        return Choice(None, not_covered(name, found.names, host), is_blocked=True, names_host=True)
    return Choice(found, found.error, found.is_blocked)


def expires_soon(certificate: Certificate, now: int) -> bool:
    """Return whether users must be warned of the expiry of an issued certificate."""
    lifetime = certificate.not_after - certificate.not_before
    return certificate.not_after - now < min(_WARNING_TIME, lifetime // _LAST_PART)
