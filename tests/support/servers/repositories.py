"""Creates restic repositories that open quickly.

`restic init` chooses a key derivation that costs each later command half a second of CPU time.
"""

import hashlib
import json
import os
import subprocess
from base64 import b64encode
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

from core.settings.backup_credentials import for_repository, parse

PASSWORD = "hunter2"
CREDENTIALS = f"RESTIC_PASSWORD={PASSWORD}".encode()


def new_repository(folder: Path, *, for_workers: bool = True) -> str:
    """Create a repository as restic's design document describes it, and return its URL.

    With `for_workers`, it has the key that a manager would add for a worker's job.
    """
    for name in ("data", "index", "keys", "locks", "snapshots"):
        (folder / name).mkdir(parents=True)
    master, salt = os.urandom(64), os.urandom(64)
    fields = {"encrypt": _text(master[:32]), "mac": {"k": _text(master[32:48]), "r": _text(master[48:])}}
    derived = parse(for_repository(CREDENTIALS, folder.name))["RESTIC_PASSWORD"]
    for password in (PASSWORD, derived) if for_workers else (PASSWORD,):
        sealed = _sealed(hashlib.scrypt(password.encode(), salt=salt, n=2, r=1, p=1), fields)
        key = json.dumps({"kdf": "scrypt", "N": 2, "r": 1, "p": 1, "salt": _text(salt), "data": _text(sealed)}).encode()
        (folder / "keys" / hashlib.sha256(key).hexdigest()).write_bytes(key)
    config = {"version": 2, "id": os.urandom(32).hex(), "chunker_polynomial": "25b468838dcb75"}
    (folder / "config").write_bytes(_sealed(master, config))
    return str(folder)


def damage_snapshot(folder: Path, snapshot: str) -> None:
    """Overwrite the beginning of the snapshot's file. A restic that has it in its cache does not notice."""
    (file,) = (folder / "snapshots").glob(f"{snapshot}*")
    file.chmod(0o600)
    file.write_bytes(bytes(8) + file.read_bytes()[8:])


def start_restic(folder: Path, *arguments: str | Path, **options) -> subprocess.Popen[bytes]:
    """Start restic as a user would. `options` are those of Popen."""
    command = ["restic", "--repo", folder, "--no-cache", "--quiet", *arguments]
    return subprocess.Popen(command, env=os.environ | {"RESTIC_PASSWORD": PASSWORD}, **options)


def _sealed(key: bytes, fields: object) -> bytes:
    nonce = os.urandom(16)
    encrypted = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(json.dumps(fields).encode())
    mask = Cipher(algorithms.AES(key[32:48]), modes.ECB()).encryptor().update(nonce)
    return nonce + encrypted + Poly1305.generate_tag(key[48:] + mask, encrypted)


def _text(data: bytes) -> str:
    return b64encode(data).decode()
