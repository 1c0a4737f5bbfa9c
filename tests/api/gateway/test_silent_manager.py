"""The client leaves a manager that stays silent. A relay on another loopback address stands for that manager."""

import asyncio
from contextlib import closing
from dataclasses import replace

import pytest

from core.errors import MAY_BE_MADE, FailedPrecondition
from pyswarm.client.connection import Client
from pyswarm.client.errors import ConnectionLost
from pyswarm.client.gateway import dialer, tunnel
from pyswarm.client.images.upload import across_managers
from pyswarm.daemon.access import logins
from tests.support.servers.cutting_relay import CuttingRelay

SILENT, WORKING = "127.0.0.2", "127.0.0.1"


@pytest.fixture
def relay(gateway):
    with closing(CuttingRelay((SILENT, gateway.link.port), (WORKING, gateway.link.port))) as made:
        yield made


@pytest.fixture
async def client(gateway, relay, monkeypatch):
    """A client that is logged in through the relay."""
    monkeypatch.setattr(dialer, "_HEAD_START", 60)
    monkeypatch.setattr(dialer, "SILENCE", 2)
    monkeypatch.setattr(tunnel, "PROBE_INTERVAL", 0.1)
    link = replace(await gateway.add_user("ada", "admin"), host=WORKING, addresses=(SILENT,))
    made = Client(tunnel.GatewayTunnel(dialer.Dialer(link)))
    await asyncio.to_thread(made.get, "/services")
    yield made
    await asyncio.to_thread(made.close)


@pytest.mark.slow
async def test_read_goes_on_with_another_manager(client, relay):
    relay.stall()
    assert await asyncio.to_thread(client.get, "/services") == []
    assert client.interruptions


@pytest.mark.slow
async def test_change_is_not_sent_to_another_manager(client, cluster, relay):
    relay.stall()
    with pytest.raises(ConnectionLost, match=MAY_BE_MADE):
        await asyncio.to_thread(client.post, "/configs/create", {"Name": "page", "Data": "eA=="})
    assert await asyncio.to_thread(client.get, "/configs") == []


@pytest.mark.slow
async def test_upload_begins_again_if_the_manager_has_changed_before_its_end(client, relay):
    attempts = []

    def upload() -> None:
        attempts.append(client.interruptions)
        if len(attempts) == 1:
            relay.stall()
            client.get("/services")
            raise FailedPrecondition("a blob is missing")

    await asyncio.to_thread(across_managers, client, upload, "", print)
    assert len(attempts) == 2


@pytest.mark.slow
async def test_daemon_keeps_connections_after_its_own_stall(client, cluster, monkeypatch):
    """After a stall, the first check for a leader fails, and the clock has jumped."""
    real_clock = logins.monotonic
    read_state = cluster.control.read_state
    checked_again = asyncio.Event()

    async def next_check():
        checked_again.set()
        return await read_state()

    async def stalled_check():
        monkeypatch.setattr(logins, "monotonic", lambda: real_clock() + 15)
        monkeypatch.setattr(cluster.control, "read_state", next_check)
        raise TimeoutError

    monkeypatch.setattr(tunnel, "PROBE_INTERVAL", 600)
    await asyncio.sleep(0.5)  # the client's last check ends
    events = await asyncio.to_thread(client.open_stream, "/events")
    monkeypatch.setattr(cluster.control, "read_state", stalled_check)
    await asyncio.wait_for(checked_again.wait(), 30)
    await cluster.run("web")
    assert await asyncio.to_thread(next, events)
