"""The reading of users' certificates and keys."""

import base64
import codecs
import ssl
from collections.abc import Callable
from contextlib import suppress

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, NoEncryption, PrivateFormat

from core.clock import SECOND
from core.errors import InvalidArgument
from identity.keys import new_key
from manager.routing.certificates.own import Bundle, check_chain, read_bundle
from manager.routing.certificates.pem import validity_of
from tests.support.data.own_certificates import Files, OwnAuthority

NOW = 1_800_000_000 * SECOND
AUTHORITY = OwnAuthority(NOW)
KEY = new_key()
FILES = AUTHORITY.issue("Shop.example.com", "*.cdn.example.com", key=KEY)
PARAMETERS = b"-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
FORMS: dict[str, Callable[[Files], list[bytes]]] = {
    "key first": lambda files: [files.key + files.chain],
    "reversed": lambda files: [files.intermediate + files.key + files.leaf],
    "certbot": lambda files: [files.chain, files.key],
    "certbot, key first": lambda files: [files.key, files.chain],
    "CRLF and BOM": lambda files: [codecs.BOM_UTF8 + files.both.replace(b"\n", b"\r\n")],
    "UTF-16": lambda files: [files.both.decode().encode("utf-16")],
    "indented": lambda files: [files.both.replace(b"\n", b" \n    ")],
    "one line": lambda files: [files.both.replace(b"\n", b"")],
    "pkcs12 output": lambda files: [files.both.replace(b"-----BEGIN", "Bag Attributes: Zoë\n-----BEGIN".encode())],
    "comment in Latin-1": lambda files: ["friendlyName: Zoë\n".encode("latin-1") + files.both],
    "EC parameters": lambda files: [PARAMETERS + files.both],
    "repeated blocks": lambda files: [files.leaf + files.both, files.both],
}


def refusal(*files: bytes) -> str:
    with pytest.raises(InvalidArgument) as raised:
        read_bundle("secret:shop", files)
    assert "secret:shop" in raised.value.message
    return raised.value.message


@pytest.mark.parametrize("form", FORMS)
def test_usual_forms_give_the_same_bundle(form: str) -> None:
    assert read_bundle("x", FORMS[form](FILES)) == Bundle(FILES.chain, FILES.key)


def test_chain_follows_the_issuers_and_drops_an_older_certificate_of_the_key() -> None:
    older = AUTHORITY.issue("shop.example.com", key=KEY, days=(-80, 10)).leaf
    assert read_bundle("x", [older + AUTHORITY.root + FILES.both]).chain == FILES.chain + AUTHORITY.root


@pytest.mark.parametrize("form", [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL])
@pytest.mark.parametrize("key", [rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP384R1())])
def test_rsa_and_ec_keys_are_read_unless_encrypted(key: rsa.RSAPrivateKey, form: PrivateFormat) -> None:
    files = AUTHORITY.issue("shop.example.com", key=key)
    assert read_bundle("x", [files.chain, key.private_bytes(Encoding.PEM, form, NoEncryption())]).key == files.key
    assert "is encrypted" in refusal(files.chain, key.private_bytes(Encoding.PEM, form, BestAvailableEncryption(b"x")))


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (FILES.chain, "has no private key"),
        (FILES.key, "has no certificate"),
        (b"\n", "has an empty file"),
        (FILES.chain + AUTHORITY.issue("a").key, "does not match"),
        (FILES.both + AUTHORITY.issue("a").key, "has 2 private keys"),
        (FILES.both[:-40], "incomplete or damaged"),
        (FILES.leaf[:300] + FILES.intermediate + FILES.key, "incomplete or damaged"),
        (ssl.PEM_cert_to_DER_cert(FILES.leaf.decode()), "is not in PEM"),
        (FILES.both * 100, "is larger than"),
        (AUTHORITY.issue("a", key=ed25519.Ed25519PrivateKey.generate()).both, "kind of key"),
        (AUTHORITY.issue("a", key=rsa.generate_private_key(65537, 1024)).both, "kind of key"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_wrong_file_is_refused_with_its_cause(data: bytes, message: str) -> None:
    assert message in refusal(data)


def _with_changed_byte(pem: bytes, position: int) -> bytes:
    first, *lines, last = pem.splitlines()
    data = bytearray(base64.b64decode(b"".join(lines)))
    data[position % len(data)] ^= 0x5A
    return b"\n".join([first, base64.b64encode(data), last])


def test_damaged_rsa_key_is_refused() -> None:
    files = AUTHORITY.issue("shop.example.com", key=rsa.generate_private_key(65537, 2048))
    for position in range(50, 1200, 100):
        assert "damaged" in refusal(files.chain, _with_changed_byte(files.key, position))


@pytest.mark.filterwarnings("ignore")
def test_no_damaged_byte_causes_another_kind_of_error() -> None:
    for position in range(400):
        for leaf, key in (
            (_with_changed_byte(FILES.leaf, position), FILES.key),
            (FILES.leaf, _with_changed_byte(FILES.key, position)),
        ):
            with suppress(InvalidArgument):
                check_chain("x", read_bundle("x", [leaf, key]).chain, ["shop.example.com"], NOW)


def test_wildcard_covers_exactly_one_label() -> None:
    check_chain("x", FILES.chain, ["shop.example.com", "a.cdn.example.com", "*.cdn.example.com"], NOW)
    for host in ("cdn.example.com", "a.b.cdn.example.com", "*.example.com", "www.shop.example.com"):
        with pytest.raises(InvalidArgument, match=r"it is for shop.example.com, \*.cdn.example.com"):
            check_chain("x", FILES.chain, [host], NOW)


@pytest.mark.parametrize(
    ("files", "message"),
    [
        (AUTHORITY.issue("shop", days=(-90, -1)), "expired on 2027-01-14"),
        (AUTHORITY.issue("shop", days=(1, 90)), "not valid before 2027-01-16"),
        (AUTHORITY.issue(), "no subject alternative names"),
    ],
    ids=["expired", "early", "common name"],
)
def test_certificate_that_browsers_refuse_is_refused(files: Files, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        check_chain("x", files.chain, ["shop"], NOW)


def test_times_of_a_certificate_without_expiry_fit_the_store() -> None:
    assert validity_of(AUTHORITY.issue("shop", days=(-1, 2_900_000)).chain)[1] == 2**63 - 1
