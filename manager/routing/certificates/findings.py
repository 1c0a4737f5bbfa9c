"""Findings about the certificate of a route's or the gateway's host name."""

from collections.abc import Iterator

from core.model import Certificate
from core.model.certificates import OWN
from core.settings.acme import has_consent
from core.settings.label_families import quoted
from core.settings.routes import AUTO, is_internal
from manager.finding import CLUSTER, Code, Finding, Remedy, Severity, about, roughly
from manager.routing.certificates.choice import Choice, certificate_for, expires_soon
from manager.routing.certificates.pem import missing_issuer
from manager.routing.settings import router_of
from manager.rules.teams import gateway_of
from manager.state.store import View

_LIST = Remedy("to see all certificates", "pyswarm cert ls")


def of_certificate(choice: Choice, host: str, is_redirect: bool, now: int) -> Iterator[Finding]:
    """Yield what is wrong with the certificate. A route answers without the certificate of a name that redirects."""
    severity_if_unusable = Severity.WARNING if is_redirect else Severity.ERROR
    certificate = choice.certificate
    if certificate is None:
        yield _missing(choice, host, severity_if_unusable)
        return
    if issuer := missing_issuer(certificate):
        message = f"the certificate for {host} lacks its intermediate, so clients such as curl may reject it"
        advice = f"append the certificate of {quoted(issuer)} to {certificate.spec.name}, as in fullchain.pem"
        yield Finding(Code.CERTIFICATE, Severity.WARNING, message, advice)
    left = certificate.not_after - now
    if left <= 0:
        severity = severity_if_unusable
        message = f"the certificate for {host} expired {roughly(-left)} ago"
    elif expires_soon(certificate, now):
        severity = Severity.WARNING
        message = f"the certificate for {host} expires in {roughly(left)}"
    elif choice.problem:
        severity = Severity.WARNING if choice.is_blocked else Severity.NOTE
        message = f"the certificate for {host} is valid for {roughly(left)}, but cannot be renewed"
    else:
        return
    remedy = _how_to_renew(certificate, choice.problem)
    yield Finding(Code.CERTIFICATE, severity, message, remedy.words, command=remedy.command)


def _missing(choice: Choice, host: str, severity_if_blocked: Severity) -> Finding:
    message = choice.problem if choice.names_host else f"no certificate for {host}: {choice.problem}"
    if choice.is_blocked:
        return Finding(Code.CERTIFICATE, severity_if_blocked, message, _LIST.words, command=_LIST.command)
    return Finding(Code.CERTIFICATE, Severity.PROGRESS, message, is_undecided=True)


def _how_to_renew(certificate: Certificate, problem: str) -> Remedy:
    if problem:
        return Remedy(problem)
    if certificate.spec.issuer == OWN:
        return Remedy(f"store a new one in {certificate.spec.name}, with `pyswarm secret update`")
    return _LIST


def of_gateway(view: View, now: int) -> list[Finding]:
    """Return what is wrong with the gateway's certificate for browsers. Commands do not need it."""
    if (gateway := gateway_of(view)) is None:
        return []
    host = gateway.spec.host
    if is_internal(host) or has_consent(router_of(view).spec.acme):
        return about(CLUSTER, of_certificate(certificate_for(view, host, AUTO), host, True, now))
    message, command = f"browsers get no certificate for {host}", "pyswarm router update --acme-accept-terms"
    return [Finding(Code.CERTIFICATE, Severity.NOTE, message, "to order one", command=command, subject=CLUSTER)]
