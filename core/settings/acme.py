"""What the ACME settings mean: the authority, the consent, and the kind of challenge for a name."""

from fnmatch import fnmatchcase
from ipaddress import ip_address
from urllib.parse import urlsplit

from core.model.router_settings import AcmeSettings

LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
LETS_ENCRYPT_TERMS = "https://letsencrypt.org/repository/"


def directory_of(settings: AcmeSettings) -> str:
    return settings.directory or LETS_ENCRYPT


def has_consent(settings: AcmeSettings) -> bool:
    """Return whether the user has accepted the terms of the current authority. Until then, nothing contacts it."""
    return settings.accepted_directory == directory_of(settings)


def describe_terms(settings: AcmeSettings) -> str:
    if directory_of(settings) == LETS_ENCRYPT:
        return f"the terms of Let's Encrypt ({LETS_ENCRYPT_TERMS})"
    return f"the terms of the authority (see termsOfService in {settings.directory})"


def uses_dns_challenge(settings: AcmeSettings, name: str) -> bool:
    """Return whether `name` is validated by DNS-01. Other names use HTTP-01."""
    return name.startswith("*.") or any(fnmatchcase(name, pattern) for pattern in settings.dns_names)


def missing_setting(settings: AcmeSettings, name: str) -> str:
    """Return what the user must set before a certificate for `name` can be ordered; empty if nothing."""
    if not has_consent(settings):
        return (
            f"a certificate for {name} needs your consent to {describe_terms(settings)}: run "
            "`pyswarm router update --acme-accept-terms`, or give the route tls=secret:NAME or tls=off"
        )
    if uses_dns_challenge(settings, name) and not settings.dns_image:
        return (
            f"a certificate for {name} needs a job that sets a DNS record: run "
            "`pyswarm router update --acme-dns-image IMAGE`, or give the route tls=secret:NAME or tls=off"
        )
    return ""


def resolver_address(text: str) -> tuple[str, int]:
    """Return the address and port in `ADDRESS`, `ADDRESS:PORT` or `[ADDRESS]:PORT`. Raise ValueError."""
    try:
        return str(ip_address(text)), 53
    except ValueError:
        parts = urlsplit(f"//{text}")
        if parts.netloc != text or "@" in text or not parts.port:
            raise
        return str(ip_address(parts.hostname or "")), parts.port
