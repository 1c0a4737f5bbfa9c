"""The unencrypted header of log and snapshot files: the file's owner, and the id of the key that encrypts the rest."""

import os
from dataclasses import dataclass
from pathlib import Path

from google.protobuf.message import DecodeError

from core.errors import FailedPrecondition
from proto import raft_pb2 as pb
from raft.storage.errors import DamagedState, ForeignState
from raft.storage.seal import DataKey

FORMAT = 1


@dataclass(frozen=True, slots=True)
class Owner:
    """The member to which a log belongs."""

    cluster_id: str
    node_id: str
    incarnation: int
    """A random number that identifies the log."""


def new_header(owner: Owner, key: DataKey, sequence: int = 0) -> pb.RaftFileHeader:
    return pb.RaftFileHeader(
        format=FORMAT,
        cluster_id=owner.cluster_id,
        node_id=owner.node_id,
        incarnation=owner.incarnation,
        sequence=sequence,
        key_id=key.id,
        file_id=os.urandom(16),
    )


def read_header(path: Path, payload: bytes) -> pb.RaftFileHeader:
    """Decode a header. Raises DamagedState, and FailedPrecondition if the file has another format."""
    try:
        header = pb.RaftFileHeader.FromString(payload)
    except DecodeError as error:
        raise DamagedState(path, 0, "the file's header is damaged") from error
    if header.format != FORMAT:
        raise FailedPrecondition(
            f"{path} has format {header.format}, but this version of pyswarm reads format {FORMAT}: "
            f"start the version that wrote the file"
        )
    return header


def check_header(path: Path, payload: bytes, cluster_id: str, node_id: str) -> pb.RaftFileHeader:
    """Decode a header and check its owner. Raises ForeignState and the errors of `read_header`."""
    header = read_header(path, payload)
    if header.cluster_id != cluster_id:
        raise ForeignState(path.parent, "cluster", header.cluster_id, cluster_id, node_id)
    if header.node_id != node_id:
        raise ForeignState(path.parent, "node", header.node_id, node_id, node_id)
    return header


def place(file_id: bytes, ordinal: int) -> bytes:
    """Return the associated data for the encryption of a frame.

    It contains the position in the file, so a frame that was moved cannot be decrypted.
    """
    return file_id + ordinal.to_bytes(8, "little")
