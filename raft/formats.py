"""The formats of the members' versions and of the log's contents, and the rule that the newest version leads.

A leader serves only nodes of its own version. If an earlier version went on leading during an upgrade, it would replace
the tasks to which upgraded nodes still send clients.
"""

from contextlib import suppress
from pathlib import Path

from core.errors import FailedPrecondition
from core.files import replace_private_file
from core.formats import FORMAT
from proto import raft_pb2 as pb
from raft.membership import Peer

_FILE = "format"
_PAUSE = 5.0
"""Seconds between two attempts to replace a leader. One that fails leaves the cluster without a leader for a moment."""


def mark_log(folder: Path) -> None:
    """Record that the log has entries of this version's format, so that earlier versions do not open it."""
    with suppress(OSError):  # without the file, they stop at the first such entry
        if _format_of_log(folder) < FORMAT:
            replace_private_file(folder / _FILE, b"%d\n" % FORMAT)


def check_log(folder: Path) -> None:
    """Raise FailedPrecondition if a newer version has marked the log."""
    if _format_of_log(folder) > FORMAT:
        raise FailedPrecondition(
            f"a newer version of pyswarm wrote {folder}, so this version leaves it as it is: install that version again"
        )


def _format_of_log(folder: Path) -> int:
    try:
        return int((folder / _FILE).read_bytes())
    except FileNotFoundError, ValueError:
        return 0


def hello_of(own: Peer, receiver: Peer) -> pb.RaftMessage.Hello:
    return pb.RaftMessage.Hello(
        incarnation=own.incarnation, expected=receiver.incarnation, addr=own.addr, format=FORMAT
    )


def join_request_of(own: Peer) -> pb.RaftJoinRequest:
    return pb.RaftJoinRequest(addr=own.addr, incarnation=own.incarnation, format=FORMAT)


def check_new_member(node_id: str, request: pb.RaftJoinRequest) -> None:
    """Raise FailedPrecondition if the node has another version."""
    if request.format != FORMAT:
        raise FailedPrecondition(
            f"node {node_id} cannot become a manager, because it runs another version of pyswarm than the leader: "
            "run `pyswarm node upgrade`"
        )


class Formats:
    def __init__(self, own_id: str) -> None:
        self._known = {own_id: FORMAT}
        self._next_attempt = 0.0

    def record(self, node_id: str, hello: pb.RaftMessage.Hello) -> None:
        self._known[node_id] = hello.format

    def has_same_version(self, node_id: str) -> bool | None:
        """Return None if the member has not connected yet."""
        return self._known[node_id] == FORMAT if node_id in self._known else None

    def should_replace(self, leader_id: str, now: float) -> bool:
        """Return whether to start an election now, because the leader has an earlier version. `now` is in seconds."""
        if self._known.get(leader_id, FORMAT) >= FORMAT or now < self._next_attempt:
            return False
        self._next_attempt = now + _PAUSE
        return True
