"""The certificates of routes. docs/reference/routes.md describes the behaviour."""

from collections.abc import Mapping
from dataclasses import dataclass, field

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
    labels: Mapping[str, str] = field(default_factory=dict)
    issuer: str = ""
    """ACME, INTERNAL or OWN."""


@dataclass(frozen=True, slots=True)
class PendingOrder:
    """An ACME order, which a new leader continues."""

    url: str = ""
    key: bytes = field(default=b"", repr=False)
    """The private key of the ordered certificate (PEM)."""
    directory: str = ""
