"""Certificate requests, and the private keys of nodes and root certificates."""

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from core.errors import InvalidArgument

type SigningKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

_MIN_RSA = 2048
_MAX_RSA = 8192
MAX_CSR_SIZE = 8192
"""The maximum size of a certificate request, in bytes."""
_SIGNED_PREFIX = b"pyswarm certificate request\0"
"""Keeps the signatures of requests apart from those of TLS, which uses the same key."""


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def key_pem(key: SigningKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def new_key_and_csr() -> tuple[bytes, bytes]:
    """Return a new private key and a certificate request for this key, both in PEM.

    The request has no name, because the signer sets it.
    """
    key = new_key()
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, hashes.SHA256())
    return key_pem(key), request.public_bytes(Encoding.PEM)


def sign_request(private_key: bytes, csr_pem: bytes) -> bytes:
    """Return a signature which proves that the holder of `private_key` (PEM) makes this certificate request."""
    return load_key(private_key).sign(_SIGNED_PREFIX + csr_pem, ec.ECDSA(hashes.SHA256()))


def is_request_signed(certificate: x509.Certificate, csr_pem: bytes, signature: bytes) -> bool:
    """Return whether `signature` is from `sign_request`, with the key of `certificate`."""
    key = certificate.public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey):
        return False
    try:
        key.verify(signature, _SIGNED_PREFIX + csr_pem, ec.ECDSA(hashes.SHA256()))
    except InvalidSignature:
        return False
    return True


def load_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    """Return the private key in `pem`. Raises InvalidArgument unless it is on the curve P-256."""
    key = _read(pem)
    if not isinstance(key, ec.EllipticCurvePrivateKey) or not isinstance(key.curve, ec.SECP256R1):
        raise InvalidArgument("the private key is not on the curve P-256")
    return key


def load_signing_key(pem: bytes) -> SigningKey:
    """Return the private key of a root certificate.

    Raises InvalidArgument unless the key is ECDSA on P-256 or P-384, or RSA of 2048 to 8192 bits.
    """
    key = _read(pem)
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP256R1 | ec.SECP384R1):
        return key
    if isinstance(key, rsa.RSAPrivateKey) and _MIN_RSA <= key.key_size <= _MAX_RSA:
        return key
    raise InvalidArgument("the root's private key must be ECDSA on P-256 or P-384, or RSA of 2048 to 8192 bits")


def _read(pem: bytes) -> object:
    try:
        return load_pem_private_key(pem, password=None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise InvalidArgument("the private key cannot be read: give it as unencrypted PEM") from None


def requested_key(csr_pem: bytes) -> ec.EllipticCurvePublicKey:
    """Return the public key of a certificate request. The rest of the request is ignored.

    Raises InvalidArgument if the request is invalid or its key is not on the curve P-256.
    """
    if len(csr_pem) > MAX_CSR_SIZE:
        raise InvalidArgument(f"the certificate request is larger than {MAX_CSR_SIZE} bytes")
    try:
        request = x509.load_pem_x509_csr(csr_pem)
        key = request.public_key()
        if isinstance(key, ec.EllipticCurvePublicKey) and isinstance(key.curve, ec.SECP256R1):
            if request.is_signature_valid:
                return key
            raise InvalidArgument("the certificate request is not signed with its own key")
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise InvalidArgument("the certificate request is malformed") from None
    raise InvalidArgument("the certificate request is not for a key on the curve P-256")
