"""The snapshot file: an unencrypted header, then encrypted frames with the log's state, the state machine's chunks and
an end mark.

A file without an end mark or with frames out of order is refused.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from threading import Lock

from google.protobuf.message import DecodeError

from core.errors import InvalidArgument
from core.files import create_private_file, move_file, write_all
from proto import raft_pb2 as pb
from raft import codec
from raft.api import MAX_CHUNK, MAX_REQUEST_ID
from raft.storage.errors import DamagedState, reading, writing
from raft.storage.file import FileBytes
from raft.storage.frame import Damaged, Torn, frame, read_frames
from raft.storage.header import Owner, check_header, new_header, place, read_header
from raft.storage.keys import KeyRing
from raft.storage.seal import DataKey, DecryptionError

FILE = "snapshot"
_CLOSED = -1


class SnapshotWriter:
    """Writes a snapshot to a temporary file, which `install_file` installs. Raises OSError."""

    def __init__(self, path: Path, owner: Owner, key: DataKey, state: pb.RaftSnapshotState) -> None:
        self.path = path
        self._key = key
        self._ordinal = 0
        self._open = Lock()
        header = new_header(owner, key)
        self._file_id = header.file_id
        self._descriptor = create_private_file(path)
        try:
            write_all(self._descriptor, frame(header.SerializeToString()))
            self._write(pb.RaftSnapshotPart(state=state))
        except BaseException:
            self.abandon()
            raise

    def write(self, chunk: bytes) -> None:
        if len(chunk) > MAX_CHUNK:
            raise InvalidArgument(f"a snapshot chunk of {len(chunk)} bytes exceeds the limit of {MAX_CHUNK}")
        self._write(pb.RaftSnapshotPart(chunk=chunk))

    def finish(self) -> None:
        self._write(pb.RaftSnapshotPart(end=self._ordinal - 1))
        with self._open:
            os.fsync(self._descriptor)
            self._close()

    def abandon(self) -> None:
        """Delete the file. Any thread may call this. Waits for a running `write`; later calls of `write` fail."""
        with self._open:
            self._close()
        self.path.unlink(missing_ok=True)

    def _write(self, part: pb.RaftSnapshotPart) -> None:
        sealed = frame(self._key.seal(part.SerializeToString(), place(self._file_id, self._ordinal)))
        with self._open:
            write_all(self._descriptor, sealed)
        self._ordinal += 1

    def _close(self) -> None:
        descriptor, self._descriptor = self._descriptor, _CLOSED
        if descriptor != _CLOSED:
            os.close(descriptor)


def install_file(temporary: Path, path: Path) -> None:
    """Replace the member's snapshot `path` with the finished snapshot `temporary`, atomically. Raises StorageFailed."""
    with writing(path):
        move_file(temporary, path)


def check_state(state: pb.RaftSnapshotState) -> None:
    """Raise InvalidArgument if the state is malformed."""
    codec.decode_configuration(state)
    entry = codec.decode_entry(state.entry)
    if entry.idx < 2 or state.prev_term > entry.term:
        raise InvalidArgument("a snapshot's last entry is malformed")
    if any(len(request.request_id) > MAX_REQUEST_ID for request in state.requests):
        raise InvalidArgument("a snapshot's request id is too long")


def key_id_of(path: Path) -> bytes:
    """Return the id of the snapshot's data key.

    Raises DamagedState or UnreadableState. Raises FailedPrecondition if the file has another format.
    """
    try:
        with reading(path):
            _, payload = next(read_frames(FileBytes(path)))
    except (Torn, Damaged, StopIteration) as error:
        raise DamagedState(path, 0, "the snapshot is damaged") from error
    return read_header(path, payload).key_id


class Snapshot:
    """An open snapshot. It stays readable after a later snapshot has replaced the file."""

    def __init__(self, path: Path, cluster_id: str, node_id: str, keys: KeyRing) -> None:
        """Open the file. Raises ForeignState and the errors of `key_id_of`."""
        self._path = path
        self._node_id = node_id
        with reading(path):
            self._data = FileBytes(path)
        first = next(self._frames(), None)
        if first is None:
            raise self._damaged(0, "the snapshot is empty")
        header = check_header(path, first[1], cluster_id, node_id)
        self._key = keys.find(header.key_id, path)
        self._file_id = header.file_id
        self.state = self._read_state()
        """The members, request ids and last entry."""

    @property
    def size(self) -> int:
        """The size of the file in bytes."""
        return len(self._data)

    @property
    def index(self) -> int:
        return self.state.entry.index

    @property
    def term(self) -> int:
        return self.state.entry.term

    def chunks(self) -> Iterator[bytes]:
        """Yield the state machine's chunks.

        Raises UnreadableState, and DamagedState if the file is damaged or incomplete.
        """
        count = 0
        end = None
        for number, part in enumerate(self._parts()):
            if end is not None:
                raise self._damaged(len(self._data), "there is data after the snapshot's end")
            match part.WhichOneof("body"):
                case "state" if number == 0:
                    pass
                case "chunk":
                    count += 1
                    yield part.chunk
                case "end" if part.end == count:
                    end = count
                case _:
                    raise self._damaged(0, "the snapshot's parts are out of order")
        if end is None:
            raise self._damaged(len(self._data), "the snapshot ends early")

    def _read_state(self) -> pb.RaftSnapshotState:
        part = next(self._parts(), None)
        if part is None:
            raise self._damaged(len(self._data), "the snapshot ends early")
        try:
            check_state(part.state)
        except InvalidArgument as error:
            raise self._damaged(0, "the snapshot's state is damaged") from error
        return part.state

    def _parts(self) -> Iterator[pb.RaftSnapshotPart]:
        for number, (offset, payload) in enumerate(self._frames()):
            if number == 0:
                continue
            try:
                yield pb.RaftSnapshotPart.FromString(self._key.open(payload, place(self._file_id, number - 1)))
            except (DecryptionError, DecodeError) as error:
                raise self._damaged(offset, "the snapshot is damaged") from error

    def _frames(self) -> Iterator[tuple[int, bytes]]:
        try:
            with reading(self._path):
                yield from read_frames(self._data)
        except (Torn, Damaged) as error:
            raise self._damaged(error.offset, "the snapshot is damaged") from error

    def _damaged(self, offset: int, what: str) -> DamagedState:
        return DamagedState(self._path, offset, what, self._node_id)
