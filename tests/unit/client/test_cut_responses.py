"""A response that is cut at any byte is an error. `cp`, `logs`, `backup` and `image push` rely on this."""

import socket

import pytest

from core.errors import Unavailable
from pyswarm.client.connection import Client
from pyswarm.client.unix_http import UnixConnection

HEAD = b"HTTP/1.1 200 OK\r\n"
CHUNKED = HEAD + b"Transfer-Encoding: chunked\r\n\r\n2\r\n12\r\n2\r\n34\r\n0\r\n\r\n"
SIZED = HEAD + b"Content-Length: 4\r\n\r\n1234"


@pytest.mark.parametrize("response", [CHUNKED, SIZED], ids=["chunked", "sized"])
@pytest.mark.parametrize("in_parts", [True, False])
def test_only_the_whole_response_is_accepted(monkeypatch, response, in_parts):
    responses = []

    def connect(connection):
        connection.sock, daemon = socket.socketpair()
        with daemon:
            daemon.sendall(responses.pop(0))

    def read(size):
        responses[:] = [SIZED, response[:size]]  # the first call is a ping
        client = Client("unix:///daemon")
        return int(b"".join(client.stream("/data"))) if in_parts else client.get("/data")

    monkeypatch.setattr(UnixConnection, "connect", connect)
    assert read(len(response)) == 1234
    for size in range(len(response)):
        with pytest.raises(Unavailable, match="the response is incomplete"):
            read(size)
