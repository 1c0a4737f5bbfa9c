"""Random Raft messages. A member may refuse them or stop with an error, but its log stays readable.

pyswarm corrects the defects S9 and S11 of the Raft library pysyncobj; see docs/internals/raft.md.
"""

import tempfile
from pathlib import Path
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from core.errors import Internal, InvalidArgument
from core.ids import new_id
from proto import raft_pb2 as pb
from raft import Timing, codec
from raft.algorithm import events as ev
from raft.algorithm.algorithm import Algorithm
from raft.membership import Change, Peer
from raft.messages import Entry, Message
from raft.storage import state as storage
from raft.storage.snapshot import check_state
from tests.property.wire import messages

CLUSTER, NODE, OTHER, THIRD, STRANGER = (new_id() for _ in range(5))
TIMING = Timing()


@given(messages(pb.RaftMessage))
def test_S11_random_message_is_refused_or_decoded_without_loss(wire: pb.RaftMessage) -> None:
    try:
        message = codec.decode_message(wire)
    except InvalidArgument:
        return
    assert codec.decode_message(codec.encode_message(message)) == message


@given(st.binary(max_size=300) | messages(pb.RaftCommand).map(lambda command: b"\0" + command.SerializeToString()))
def test_S11_random_command_is_refused_or_valid(command: bytes) -> None:
    try:
        request_id, body = codec.decode_command(command)
    except InvalidArgument:
        return
    assert len(request_id) <= 64
    assert isinstance(body, bytes | Change | None)


@given(messages(pb.RaftSnapshotState))
def test_S9_random_snapshot_state_is_refused_or_valid(state: pb.RaftSnapshotState) -> None:
    try:
        check_state(state)
    except InvalidArgument:
        return
    codec.decode_configuration(state)
    assert codec.decode_entry(state.entry).idx > 1


class Discard:
    """Discards the messages and outputs of the Raft algorithm."""

    def send(self, sent: list[tuple[str, Message]]) -> None:
        for _, message in sent:
            codec.encode_message(message)

    def give(self, outputs: list[ev.Output]) -> None:
        pass


def member(folder: Path, entries: int) -> storage.State:
    """Return the state of one of three members, with `entries` entries of term 3."""
    state = storage.create(folder, CLUSTER, NODE, "10.0.0.1:2377", no_sync)
    for number, node_id in enumerate((OTHER, THIRD), 3):
        change = Change(Peer(node_id, f"10.0.0.{number}:2377", number))
        state.journal.append(Entry(codec.encode_change(b"%d" % number, change), number, 1))
    for number in range(5, 5 + entries):
        state.journal.append(Entry(codec.encode_proposal(b"%d" % number, b"x"), number, 3))
    state.journal.vote(3, "")
    state.journal.close()
    return storage.load(folder, CLUSTER, NODE, no_sync)


def no_sync(_: int) -> None:
    """Replace the sync of files, which these tests do not need."""


def plausible(wire: pb.RaftMessage) -> pb.RaftMessage:
    """Reduce all numbers in `wire` to less than 12, because the log in these tests is short."""
    for field, value in wire.ListFields():
        if field.message_type is not None:
            for part in value if field.is_repeated else [value]:
                plausible(part)
        elif field.type == field.TYPE_UINT64:
            setattr(wire, field.name, value % 12)
    return wire


wires = messages(pb.RaftMessage) | messages(pb.RaftMessage).map(plausible)
senders = st.sampled_from([OTHER, THIRD, STRANGER])


@settings(max_examples=200)
@given(st.integers(0, 4), st.lists(st.tuples(senders, wires, st.sampled_from([0, 0.1, 3])), max_size=12))
@pytest.mark.slow
def test_S11_random_messages_leave_a_readable_log(entries: int, sent: list[tuple[str, pb.RaftMessage, float]]) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary) / "raft"
        now = 1000.0
        algorithm = Algorithm(member(folder, entries), TIMING, Discard(), Random(1), lambda: now)
        try:
            for node_id in (OTHER, THIRD):
                algorithm.post(ev.Connected(node_id))
            for sender, wire, later in sent:
                now += later
                try:
                    algorithm.post(ev.Received(sender, codec.decode_message(wire)))
                except InvalidArgument:
                    continue
                algorithm.step(block=False)
        except Internal as stop:
            assert "to protect the cluster's data, this manager stops" in stop.message  # noqa: PT017 - the error is optional
        finally:
            algorithm.close()
        again = storage.load(folder, CLUSTER, NODE, no_sync)
        again.journal.close()
        assert [entry.idx for entry in again.journal.entries][:4] == [1, 2, 3, 4]


def test_algorithm_handles_messages_of_its_peers(tmp_path: Path) -> None:
    """Show that the algorithm does not ignore all messages. If it did, the test above would also pass."""
    state = member(tmp_path / "raft", 0)
    algorithm = Algorithm(state, TIMING, Discard(), Random(1), lambda: 1000.0)
    wire = pb.RaftMessage(term=4)
    wire.append.prev_index, wire.append.prev_term = 4, 1
    wire.append.entries.add(index=5, term=4)
    algorithm.post(ev.Received(OTHER, codec.decode_message(wire)))
    algorithm.step(block=False)
    algorithm.close()
    assert (state.journal.term, state.journal.entries[-1].idx) == (4, 5)
