"""The data keys that encrypt a member's log, and the file that stores them.

During a rotation, the log's files may have different keys. So each file contains the id of its key.
"""

import os
from pathlib import Path

from google.protobuf.message import DecodeError

from core.errors import InvalidArgument
from core.files import replace_private_file
from proto import raft_pb2 as pb
from raft.storage.errors import DamagedState, Locked, reading, writing
from raft.storage.frame import Damaged, Torn, frame, read_frames
from raft.storage.seal import KEY_SIZE, DataKey, DecryptionError

KEY_FILE = "data-key"
_PLACE = b"pyswarm data keys"


class KeyRing:
    """The first key encrypts, all keys decrypt. Only the Raft thread may change the ring."""

    def __init__(self, path: Path, keys: list[bytes], unlock_key: bytes) -> None:
        self._path = path
        self._take(keys, unlock_key)

    @property
    def locked(self) -> bool:
        """Whether the key file is encrypted with an unlock key."""
        return bool(self._unlock_key)

    @property
    def count(self) -> int:
        return len(self._secrets)

    @property
    def rotating(self) -> bool:
        """Whether a file may still be encrypted with an earlier key."""
        return self.count > 1

    def holds(self, key_id: bytes) -> bool:
        return any(key.id == key_id for key in self._keys)

    def find(self, key_id: bytes, path: Path) -> DataKey:
        """Return the key that the file `path` needs. Raises DamagedState."""
        for key in self._keys:
            if key.id == key_id:
                return key
        raise DamagedState(path, None, f"it is encrypted with a data key that {self._path} does not contain")

    def rotate(self, unlock_key: bytes | None = None) -> None:
        """Create a new key for encryption. If `unlock_key` is None, keep the present unlock key.

        Raises StorageFailed, and InvalidArgument if the unlock key has a wrong length.
        """
        self._write([os.urandom(KEY_SIZE), *self._secrets], self._unlock_key if unlock_key is None else unlock_key)

    def retire(self) -> None:
        """Delete all earlier keys. Call this only when no file is encrypted with them. Raises StorageFailed."""
        self._write(self._secrets[:1], self._unlock_key)

    def _write(self, keys: list[bytes], unlock_key: bytes) -> None:
        file = pb.RaftKeyFile(keys=keys)
        if unlock_key:
            check_unlock_key(unlock_key)
            file = pb.RaftKeyFile(locked=DataKey(unlock_key).seal(file.SerializeToString(), _PLACE))
        with writing(self._path):
            replace_private_file(self._path, frame(file.SerializeToString()))
        self._take(keys, unlock_key)

    def _take(self, keys: list[bytes], unlock_key: bytes) -> None:
        self._unlock_key = unlock_key
        self._secrets = keys
        self._keys = tuple(map(DataKey, keys))
        self.current = self._keys[0]


def check_unlock_key(unlock_key: bytes) -> None:
    """Raise InvalidArgument for a wrong length. An empty value means that there is no key."""
    if len(unlock_key) not in (0, KEY_SIZE):
        raise InvalidArgument(f"an unlock key must have {KEY_SIZE} bytes, not {len(unlock_key)}")


def create_keys(folder: Path, unlock_key: bytes = b"") -> KeyRing:
    """Raises StorageFailed, InvalidArgument."""
    ring = KeyRing(folder / KEY_FILE, [os.urandom(KEY_SIZE)], unlock_key)
    ring.retire()  # writes the key file
    return ring


def load_keys(folder: Path, unlock_key: bytes = b"") -> KeyRing:
    """Raises Locked, DamagedState, UnreadableState."""
    path = folder / KEY_FILE
    check_unlock_key(unlock_key)
    if not path.exists():
        raise DamagedState(path, None, "the file is missing, and the log cannot be read without it")
    with reading(path):
        data = path.read_bytes()
    file = _parse(path, data)
    if file.locked:
        keys = _unlock(path, file.locked, unlock_key)
    else:
        keys, unlock_key = list(file.keys), b""
    if not keys or any(len(key) != KEY_SIZE for key in keys):
        raise DamagedState(path, None, "the file contains no valid data keys")
    return KeyRing(path, keys, unlock_key)


def _unlock(path: Path, locked: bytes, unlock_key: bytes) -> list[bytes]:
    if not unlock_key:
        raise Locked(f"{path} is locked: reading this manager's log needs the cluster's unlock key")
    try:
        return list(pb.RaftKeyFile.FromString(DataKey(unlock_key).open(locked, _PLACE)).keys)
    except DecryptionError, DecodeError:
        raise Locked(
            f"{path} is locked with another unlock key than the given one; if the unlock key was changed while this "
            "manager was stopped, give the previous unlock key"
        ) from None


def _parse(path: Path, data: bytes) -> pb.RaftKeyFile:
    try:
        ((_, payload),) = read_frames(data)
        return pb.RaftKeyFile.FromString(payload)
    except (Torn, Damaged, DecodeError, ValueError) as error:
        raise DamagedState(path, None, "the data keys are damaged") from error
