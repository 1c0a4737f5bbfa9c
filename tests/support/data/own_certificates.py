"""Certificates and keys as users bring them: from an authority with a root and an intermediate."""

import time
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from core.clock import SECOND
from identity.keys import key_pem as pem_of
from identity.keys import new_key


class Files(NamedTuple):
    leaf: bytes
    intermediate: bytes
    key: bytes

    @property
    def chain(self) -> bytes:
        return self.leaf + self.intermediate

    @property
    def both(self) -> bytes:
        return self.chain + self.key


class OwnAuthority:
    def __init__(self, now: int = 0) -> None:
        self._now = datetime.fromtimestamp((now or time.time_ns()) // SECOND, UTC)
        root_key, self._key = new_key(), new_key()
        is_authority = x509.BasicConstraints(ca=True, path_length=None)
        self.root = self._sign("Root", root_key, "Root", root_key, is_authority)
        self._intermediate = self._sign("Intermediate", self._key, "Root", root_key, is_authority)

    def issue(self, *names: str, key: Any = None, days: tuple[int, int] = (-1, 90)) -> Files:
        """Return a certificate for `names`. `days` are the beginning and the end of its validity, from now."""
        key = key or new_key()
        extension = x509.SubjectAlternativeName([x509.DNSName(name) for name in names]) if names else None
        leaf = self._sign("Shop", key, "Intermediate", self._key, extension, days)
        return Files(leaf, self._intermediate, pem_of(key))

    def _sign(
        self, subject: str, key: Any, issuer: str, signer: Any, extension: Any, days: tuple[int, int] = (-400, 400)
    ) -> bytes:
        names = (x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]) for name in (issuer, subject))
        start, end = (self._now + timedelta(days=each) for each in days)
        builder = x509.CertificateBuilder(*names, key.public_key(), x509.random_serial_number(), start, end)
        if extension is not None:
            builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
        return builder.sign(signer, hashes.SHA256()).public_bytes(Encoding.PEM)
