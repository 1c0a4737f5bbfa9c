"""The certificates of routes. docs/reference/routes.md describes the behaviour."""

from dataclasses import dataclass, field

from core.model.meta import Meta

ACME = "acme"
INTERNAL = "internal"
"""The cluster's own authority."""
OWN = "secret"
"""The issuer of a copy of a user's own certificate."""
ROOT = "@root"
"""The name of the internal authority's own certificate. No host has this name."""


@dataclass(frozen=True, slots=True)
class CertificateSpec:
    name: str = ""
    """A host name, ROOT, or the `tls` value of the routes that use an own certificate, such as `secret:shop`."""
    labels: frozendict[str, str] = frozendict()
    issuer: str = ""
    """ACME, INTERNAL or OWN."""


@dataclass(frozen=True, slots=True)
class PendingOrder:
    """An ACME order, which a new leader continues."""

    url: str = ""
    key: bytes = field(default=b"", repr=False)
    """The private key of the ordered certificate (PEM)."""
    directory: str = ""


@dataclass(frozen=True, slots=True)
class Certificate:
    """The certificate of a host name, the root of the internal authority, or the last valid content of secrets."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: CertificateSpec = field(default_factory=CertificateSpec)
    is_used: bool = False
    """Whether a route needs the certificate. Only then is it issued and renewed."""
    chain: bytes = b""
    """PEM, with the host's certificate first. Empty until it is issued."""
    key: bytes = field(default=b"", repr=False)
    """PEM."""
    names: tuple[str, ...] = ()
    """The host names in the certificate."""
    not_before: int = 0
    not_after: int = 0
    renew_at: int = 0
    """0 if a new certificate is needed at once."""
    directory: str = ""
    """The ACME directory that has issued `chain`."""
    order: PendingOrder | None = None
    error: str = ""
    """Why the latest attempt has failed. An earlier `chain` is still served."""
    is_blocked: bool = False
    """Whether only the user can remove the cause of `error`."""
    failures: int = 0
    """The number of failed attempts since the last success."""
    next_attempt: int = 0
    """The end of the backoff."""
