"""Checks the ACME settings of the router."""

import re
from collections.abc import Callable, Iterable
from ipaddress import ip_address
from urllib.parse import urlsplit

from cryptography import x509

from core.errors import InvalidArgument
from core.model import AcmeSettings
from core.settings.acme import resolver_address
from core.text import has_control_characters

_MAX_ROOTS = 64 << 10
_MAX_ITEMS = 100
_MAX_TEXT = 4096


def validate_acme_settings(settings: AcmeSettings) -> None:
    """Raise InvalidArgument for a value that cannot work."""
    secret_names = (*settings.dns_secrets, *filter(None, [settings.eab_secret]))
    _check(filter(None, [settings.directory]), _is_https_url, "ACME directory", "an https:// URL")
    _check(filter(None, [settings.email]), _matches(r"[!-+\--?A-~]+@[\w.-]+"), "email address", "one NAME@DOMAIN")
    _check(filter(None, [settings.eab_key_id]), _matches(r"\S+"), "key id", "the id from the authority")
    _check(filter(None, [settings.dns_image]), _matches(r"[\w./:@-]+"), "image", "a name such as user/dns:1")
    _check(secret_names, _matches(r"[A-Za-z0-9][\w.-]*"), "secret", "the name of a secret")
    _check(settings.dns_names, _matches(r"[a-z0-9*._-]+"), "name for DNS-01", "a name or pattern in lower case")
    _check(settings.dns_command, lambda word: "\0" not in word, "command", "text")
    _check(settings.resolvers, resolver_address, "resolver", "an IP address, or ADDRESS:PORT")
    _check(settings.public_addresses, _is_address, "public address", "an IP address in its shortest form")
    if not all(re.fullmatch(r"[^=\0]+=[^\0]*", item) and len(item) <= _MAX_TEXT for item in settings.dns_env):
        raise InvalidArgument("invalid variable for the DNS job: give NAME=VALUE")
    if len(set(settings.dns_secrets)) < len(settings.dns_secrets):
        raise InvalidArgument("a secret of the DNS job is named twice: name each one once")
    if bool(settings.eab_key_id) != bool(settings.eab_secret):
        raise InvalidArgument("an external account binding needs both --acme-eab-key-id and --acme-eab-secret")
    lists = (settings.dns_command, settings.dns_env, settings.dns_names, settings.resolvers, settings.public_addresses)
    if max(map(len, (secret_names, *lists))) > _MAX_ITEMS:
        raise InvalidArgument(f"a list in the ACME settings can have {_MAX_ITEMS} items: give fewer")
    if settings.ca:
        _check_roots(settings.ca)


def _check(values: Iterable[str], is_valid: Callable[[str], object], noun: str, expected: str) -> None:
    for value in values:
        try:
            if len(value) <= _MAX_TEXT and is_valid(value):
                continue
        except ValueError:
            pass
        raise InvalidArgument(f"invalid {noun} {value[:100]!r}: give {expected}")


def _matches(pattern: str) -> Callable[[str], object]:
    return re.compile(pattern, re.ASCII).fullmatch


def _is_address(text: str) -> bool:
    return str(ip_address(text)) == text


def _is_https_url(text: str) -> bool:
    url = urlsplit(text)
    is_plain = text.isascii() and " " not in text and not has_control_characters(text) and "@" not in url.netloc
    return is_plain and url.scheme == "https" and bool(url.hostname) and url.port != 0


def _check_roots(roots: str) -> None:
    if len(roots) > _MAX_ROOTS or "PRIVATE KEY" in roots:
        raise InvalidArgument("--acme-ca takes at most 64 kB and no private key: give only the root certificate")
    try:
        x509.load_pem_x509_certificates(roots.encode("ascii"))
    except ValueError, x509.InvalidVersion:
        raise InvalidArgument("--acme-ca has no readable certificate: give a file in PEM") from None
