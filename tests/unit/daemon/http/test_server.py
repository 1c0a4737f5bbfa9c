import os
import stat
from grp import getgrgid

import aiohttp
import pytest

from core.errors import FailedPrecondition
from pyswarm.daemon.api.app import make_app
from pyswarm.daemon.http.server import Server
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.api_server import serve


@pytest.fixture
def path(tmp_path):
    return tmp_path / "run" / "pyswarm.sock"


async def ping(session: aiohttp.ClientSession) -> str:
    async with session.get("http://docker/_ping") as response:
        return await response.text()


async def test_socket_has_mode_660_and_is_removed_when_the_server_stops(path):
    async with serve(FakeNode(), path) as session:
        assert stat.S_IMODE(path.stat().st_mode) == 0o660
        assert await ping(session) == "OK"
    assert not path.exists()


@pytest.mark.root
async def test_socket_belongs_to_the_configured_group(path):
    group = getgrgid(1)
    server = Server(make_app(FakeNode()), path, group=group.gr_name)
    await server.start()
    assert path.stat().st_gid == group.gr_gid
    await server.stop()


async def test_socket_of_a_killed_daemon_is_replaced(path):
    path.parent.mkdir()
    os.mknod(path, stat.S_IFSOCK | 0o600)
    async with serve(FakeNode(), path) as session:
        assert await ping(session) == "OK"


async def test_empty_folder_that_the_engine_has_created_for_a_mount_is_replaced(path):
    path.mkdir(parents=True)
    async with serve(FakeNode(), path) as session:
        assert await ping(session) == "OK"


async def test_second_daemon_is_refused_and_the_first_still_answers(path):
    async with serve(FakeNode(), path) as session:
        second = Server(make_app(FakeNode()), path)
        with pytest.raises(FailedPrecondition, match="another daemon serves"):
            await second.start()
        await second.stop()
        assert await ping(session) == "OK"


async def test_file_that_is_not_a_socket_is_not_replaced(path):
    path.parent.mkdir()
    path.write_text("precious")
    with pytest.raises(FailedPrecondition, match="is not a socket"):
        await Server(make_app(FakeNode()), path).start()
    assert path.read_text() == "precious"
