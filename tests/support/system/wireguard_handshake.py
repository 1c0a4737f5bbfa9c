"""The first message of a WireGuard handshake with a chosen time, so that a test needs no wrong clock."""

import hmac
import struct
from hashlib import blake2s

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from worker.network.tunnel.plan import KeyPair

_CONSTRUCTION = b"Noise_IKpsk2_25519_ChaChaPoly_BLAKE2s"
_IDENTIFIER = b"WireGuard v1 zx2c4 Jason@zx2c4.com"
_TAI64_EPOCH = 0x400000000000000A


def initiation(sender: KeyPair, receiver: bytes, seconds: int) -> bytes:
    """Return the message to the public key `receiver`, with a time in seconds since the epoch."""
    ephemeral = X25519PrivateKey.generate()
    public = ephemeral.public_key().public_bytes_raw()
    chain = _hash(_CONSTRUCTION)
    transcript = _hash(_hash(_hash(chain + _IDENTIFIER) + receiver) + public)
    chain, _ = _derive(chain, public)
    message = struct.pack("<II", 1, 1) + public
    timestamp = struct.pack("!QI", _TAI64_EPOCH + seconds, 0)
    static = X25519PrivateKey.from_private_bytes(sender.private)
    for private, field in ((ephemeral, sender.public), (static, timestamp)):
        chain, key = _derive(chain, private.exchange(X25519PublicKey.from_public_bytes(receiver)))
        encrypted = ChaCha20Poly1305(key).encrypt(bytes(12), field, transcript)
        transcript = _hash(transcript + encrypted)
        message += encrypted
    mac = blake2s(message, key=_hash(b"mac1----" + receiver), digest_size=16).digest()
    return message + mac + bytes(16)


def _hash(data: bytes) -> bytes:
    return blake2s(data).digest()


def _derive(chain: bytes, material: bytes) -> tuple[bytes, bytes]:
    secret = hmac.digest(chain, material, blake2s)
    first = hmac.digest(secret, b"\x01", blake2s)
    return first, hmac.digest(secret, first + b"\x02", blake2s)
