"""Tests a member that is stopped before its start, which happens if the manager's port is in use."""

from pathlib import Path

from core.model import Role
from manager.state.store import Store
from raft import open_member
from tests.support.data.certificates import Issuer


async def test_unstarted_member_can_be_stopped_and_opened_again(tmp_path: Path) -> None:
    credentials = Issuer().credentials(role=Role.MANAGER)
    for _ in range(2):
        member = open_member(tmp_path / "raft", "127.0.0.1:1", credentials, Store(), bootstrap=True)
        await member.stop()
