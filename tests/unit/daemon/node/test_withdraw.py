"""`withdraw` removes a new node from the cluster if the node's manager could not start."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock

import grpc
import pytest
from structlog.testing import capture_logs

from core.errors import NotLeader, Unavailable
from core.model import Role
from identity.access import AccessInterceptor
from identity.credentials import Credentials
from manager.control import add_control_to_server
from pyswarm.daemon.node.enrollment import withdraw
from tests.support.data.certificates import Issuer
from tests.support.servers.local_nodes import NoRelay, local_nodes

UNREACHABLE = "127.0.0.1:1"


class FakeManager:
    """Records the ids of removed nodes. If `leader` is set, the manager refuses each removal and names this leader."""

    def __init__(self, leader: str | None = None) -> None:
        self.leader = leader
        self.removed: list[tuple[str, bool]] = []

    async def remove_node(self, ref: str, force: bool) -> None:
        if self.leader is not None:
            raise NotLeader(self.leader)
        self.removed.append((ref, force))


@asynccontextmanager
async def serving(manager: FakeManager, credentials: Credentials) -> AsyncIterator[str]:
    server = grpc.aio.server(interceptors=[AccessInterceptor(lambda identity, access: None)])
    add_control_to_server(manager, server)
    port = server.add_secure_port("127.0.0.1:0", credentials.server_credentials())
    await server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        await server.stop(0)


async def test_withdraw_skips_unreachable_managers_and_followers() -> None:
    credentials = Issuer().credentials(role=Role.MANAGER)
    leading = FakeManager()
    async with serving(leading, credentials) as leader, serving(FakeManager(leader), credentials) as follower:
        await withdraw([UNREACHABLE, follower], credentials)
    assert leading.removed == [(credentials.identity.node_id, True)]


async def test_withdraw_ends_if_a_refusing_manager_names_itself_as_leader() -> None:
    credentials = Issuer().credentials(role=Role.MANAGER)
    one = FakeManager()
    async with serving(one, credentials) as addr:
        one.leader = addr
        await withdraw([addr], credentials)
    assert one.removed == []


async def test_withdraw_without_managers_does_nothing() -> None:
    with capture_logs() as logged:
        await withdraw([], Issuer().credentials(role=Role.MANAGER))
    assert logged == []


@pytest.mark.slow
async def test_manager_whose_relay_does_not_start_leaves_the_quorum_as_it_was(tmp_path, monkeypatch) -> None:
    async with local_nodes(tmp_path, 2, monkeypatch) as (first, second):
        await first.init()
        with monkeypatch.context() as patch:
            patch.setattr(NoRelay, "start", AsyncMock(side_effect=Unavailable("the relay does not start")))
            with pytest.raises(Unavailable, match="the relay does not start"):
                await second.join_as_manager(first)
        assert (len(first.api.manager.members), second.api.status().state) == (1, "inactive")
        assert len(await first.api.control().list_nodes({})) == 1
        await second.join_as_manager(first)
        assert len(first.api.manager.members) == 2
