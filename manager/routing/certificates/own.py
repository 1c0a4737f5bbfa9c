"""Reads and checks a user's own certificate and key. No error quotes the files."""

import base64
import binascii
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, load_der_private_key

from core.errors import InvalidArgument
from core.text import decode
from identity.keys import SigningKey, key_pem
from manager.routing.certificates.pem import covers, names_of, not_covered, show_time, validity_of

MAX_SIZE = 64 << 10
"""The maximum size of one file, in bytes."""
_BEGIN = re.compile(r"-----BEGIN ([A-Z0-9 ]{1,40})-----")
_CURVES = (ec.SECP256R1, ec.SECP384R1)
_MIN_RSA, _MAX_RSA = 2048, 8192


class Mismatch(InvalidArgument):
    """The key belongs to none of the certificates."""


class Bundle(NamedTuple):
    chain: bytes
    key: bytes


def read_bundle(name: str, files: Sequence[bytes]) -> Bundle:
    """Return the chain and the key from PEM files with blocks in any order. `name` names the files in errors.

    The chain begins with the key's certificate, and follows its issuers. Raise InvalidArgument.
    """
    certificates, keys = _contents(name, files)
    if not certificates:
        raise InvalidArgument(f"{name} has no certificate: add it in PEM (BEGIN CERTIFICATE), with its chain")
    if not keys:
        raise InvalidArgument(
            f"{name} has no private key: append it to the certificate, or name two secrets, as in secret:CHAIN+KEY"
        )
    if len(keys) > 1:
        raise InvalidArgument(f"{name} has {len(keys)} private keys: keep only the certificate's key")
    key = keys[0]
    leaves = [certificate for certificate in certificates if certificate.public_key() == key.public_key()]
    if not leaves:
        raise Mismatch(
            f"the private key in {name} does not match the certificate: use the key with which it was requested"
        )
    leaf = max(leaves, key=lambda certificate: certificate.not_valid_after_utc)
    if isinstance(leaf.signature_hash_algorithm, hashes.SHA1 | hashes.MD5):
        raise InvalidArgument(f"the certificate in {name} is signed with SHA-1 or MD5: get one with SHA-256")
    chain = _chain(leaf, [certificate for certificate in certificates if certificate not in leaves])
    return Bundle(b"".join(certificate.public_bytes(Encoding.PEM) for certificate in chain), key_pem(key))


def check_chain(name: str, chain: bytes, hosts: Iterable[str], now: int) -> None:
    """Raise InvalidArgument unless the first certificate of `chain` is valid for all `hosts` at `now` (ns)."""
    not_before, not_after = validity_of(chain)
    if now >= not_after:
        raise InvalidArgument(f"the certificate in {name} expired on {show_time(not_after)}: use a new one")
    if now < not_before:
        raise InvalidArgument(
            f"the certificate in {name} is not valid before {show_time(not_before)}: wait, or correct the clock"
        )
    names = names_of(chain)
    for host in hosts:
        if not covers(names, host):
            raise InvalidArgument(not_covered(name, names, host))


def check_half(name: str, data: bytes, hosts: Iterable[str], now: int) -> None:
    """Check one of two files without the other. Raise InvalidArgument if its certificate does not fit the hosts."""
    certificates, keys = _contents(name, [data])
    issuers = {certificate.issuer for certificate in certificates if certificate.issuer != certificate.subject}
    leaf = next((certificate for certificate in certificates if certificate.subject not in issuers), None)
    if leaf is not None and not keys:
        check_chain(name, leaf.public_bytes(Encoding.PEM), hosts, now)


def _chain(leaf: x509.Certificate, others: list[x509.Certificate]) -> list[x509.Certificate]:
    """Return `leaf`, its issuers in their order, and then the rest, with which clients may find other paths."""
    chain = [leaf]
    while issuer := next((other for other in others if other.subject == chain[-1].issuer), None):
        chain.append(issuer)
        others.remove(issuer)
    return chain + others


def _contents(name: str, files: Sequence[bytes]) -> tuple[list[x509.Certificate], list[SigningKey]]:
    """Return the distinct certificates and keys. Other blocks, such as parameters and requests, are ignored."""
    blocks = dict.fromkeys(block for data in files for block in _blocks(name, data))
    certificates = [_certificate(name, data) for label, data in blocks if label == "CERTIFICATE"]
    keys = [_key(name, data) for label, data in blocks if label.endswith("PRIVATE KEY")]
    return certificates, list({key_pem(key): key for key in keys}.values())


def _blocks(name: str, data: bytes) -> Iterator[tuple[str, bytes]]:
    if len(data) > MAX_SIZE:
        raise InvalidArgument(f"{name} is larger than {MAX_SIZE >> 10} KiB: keep only the key and its chain")
    if not data.strip():
        raise InvalidArgument(f"{name} has an empty file: give the certificate and its key in PEM")
    parts = _BEGIN.split(decode(data, errors="replace"))  # the text between the blocks may have any encoding
    if len(parts) == 1:
        raise InvalidArgument(
            f"{name} is not in PEM: convert it with `openssl x509 -inform der` or `openssl pkcs12 -nodes`"
        )
    for label, text in zip(parts[1::2], parts[2::2], strict=True):
        body, end, _ = text.partition(f"-----END {label}-----")
        if "ENCRYPTED" in label or "Proc-Type:" in body:
            raise InvalidArgument(f"the private key in {name} is encrypted: decrypt it with `openssl pkey -in FILE`")
        try:
            decoded = base64.b64decode("".join(body.split()), validate=True) if end else b""
        except binascii.Error, ValueError:
            decoded = b""
        if not decoded:
            raise _damaged(name, f"the block {label}")
        yield label, decoded


def _certificate(name: str, data: bytes) -> x509.Certificate:
    try:
        certificate = x509.load_der_x509_certificate(data)
        # These parts are parsed at their first use.
        _ = certificate.public_key(), certificate.subject, certificate.issuer, certificate.extensions
        _ = certificate.not_valid_before_utc, certificate.not_valid_after_utc, certificate.signature_hash_algorithm
    except Exception:  # the library has many unrelated classes for malformed parts
        raise _damaged(name, "a certificate") from None
    return certificate


def _key(name: str, data: bytes) -> SigningKey:
    try:
        # The library's tests for primes would block the leader for up to seconds.
        key = load_der_private_key(data, password=None, unsafe_skip_rsa_key_validation=True)
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise _damaged(name, "the private key") from None
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, _CURVES):
        return key
    if isinstance(key, rsa.RSAPrivateKey) and _MIN_RSA <= key.key_size <= _MAX_RSA:
        if not _is_consistent(key.private_numbers()):
            raise _damaged(name, "the private key")
        return key
    raise InvalidArgument(
        f"browsers do not accept the kind of key in {name}: use ECDSA on P-256 or P-384, or RSA of {_MIN_RSA} to "
        f"{_MAX_RSA} bits"
    )


def _is_consistent(key: rsa.RSAPrivateNumbers) -> bool:
    p, q, public = key.p, key.q, key.public_numbers
    return (
        min(p, q) > 2
        and p * q == public.n
        and (key.dmp1, key.dmq1) == (key.d % (p - 1), key.d % (q - 1))
        and public.e * key.dmp1 % (p - 1) == public.e * key.dmq1 % (q - 1) == key.iqmp * q % p == 1
    )


def _damaged(name: str, part: str) -> InvalidArgument:
    return InvalidArgument(f"{part} in {name} is incomplete or damaged: copy the file again")
