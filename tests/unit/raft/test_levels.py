"""Tests members with a lower feature level (`core.levels`) than the stored state requires."""

from pathlib import Path

import pytest

from core.errors import FailedPrecondition
from core.levels import LEVEL
from raft.levels import Levels
from raft.messages import Message, PreVoteRequest, VoteRequest
from tests.support.raft.managers import cluster


def test_lowest_level_falls_while_an_older_member_joins() -> None:
    levels = Levels("own", lambda: {"own", "other"})
    assert levels.lowest == 0, "0 means that a member's level is unknown"
    levels.record("other", LEVEL)
    assert levels.lowest == LEVEL
    levels.begin_join("joiner", 0)
    assert levels.lowest == 1, "a member that states no level has the first level"
    levels.end_join("joiner")
    assert levels.lowest == LEVEL


def test_joining_member_below_the_required_level_is_refused() -> None:
    levels = Levels("own", lambda: {"own"})
    levels.required = LEVEL
    with pytest.raises(FailedPrecondition, match="install the version of the cluster's managers"):
        levels.begin_join("joiner", 0)
    levels.begin_join("joiner", LEVEL)


async def test_vote_requests_of_an_outdated_member_are_ignored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with cluster(tmp_path, 2) as group:
        node, other = group.managers[0].raft, group.managers[1].id
        taken: list[Message] = []
        real_post = node._algorithm.post

        def post(event: object) -> None:
            message = getattr(event, "message", None)
            if isinstance(message, VoteRequest | PreVoteRequest):
                taken.append(message)
            else:
                real_post(event)  # type: ignore[arg-type]

        monkeypatch.setattr(node._algorithm, "post", post)
        requests = (VoteRequest(1, 1, 1, False), PreVoteRequest(1, 1, 1, 1))
        for request in requests:
            await node.received(other, request, 0)
        assert taken == list(requests)
        node.levels.required = LEVEL
        node.levels.record(other, 1)
        for request in requests:
            await node.received(other, request, 0)
        assert taken == list(requests)
