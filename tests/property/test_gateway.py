"""The gateway's own parsers accept any input."""

import asyncio
import socket
from contextlib import suppress

from hypothesis import example, given
from hypothesis import strategies as st

from core.errors import InvalidArgument, PyswarmError
from pyswarm.common.gateway import Link, exchange, join, parse_link

LINK = Link("ops.example.com", 2376, "a" * 64, ("192.0.2.1", "2001:db8::1"), "psi_" + "b" * 64)


@given(st.integers(0, len(LINK.text)), st.integers(0, 5), st.text(max_size=5))
@example(LINK.text.index(",psi_"), 5, "")
@example(LINK.text.index("_"), 5, ".")
def test_changed_link_is_parsed_or_refused_without_its_secret(at: int, cut: int, added: str) -> None:
    text, message = LINK.text[:at] + added + LINK.text[at + cut :], ""
    try:
        link = parse_link(text)
    except InvalidArgument as error:
        message = error.message
    else:
        assert parse_link(link.text) == link
        message = f"{link} {link!r}"
    assert "b" * 30 not in message


@given(st.integers(0, len(LINK.text)))
def test_link_may_have_a_line_break(at: int) -> None:
    assert parse_link(f"<{LINK.text[:at]}\r\n{LINK.text[at:]}>\n") == LINK


async def pair():
    return [await asyncio.open_unix_connection(sock=end) for end in socket.socketpair()]


@given(st.lists(st.binary(min_size=1, max_size=50), max_size=5), st.binary(max_size=12))
def test_frames_before_any_garbage_arrive(pieces: list[bytes], garbage: bytes) -> None:
    async def received() -> bytes:
        (local, program), (framed, peer) = await pair(), await pair()
        peer[1].write(b"".join(len(piece).to_bytes(4, "big") + piece for piece in pieces) + garbage)
        peer[1].close()
        await join(local, framed)
        data = await program[0].read()
        program[1].close()
        return data

    data, sent = asyncio.run(received()), b"".join(pieces)
    assert data.startswith(sent)
    assert len(data) <= len(sent) + max(0, len(garbage) - 4)


@given(
    st.sampled_from([b"", b"HTTP/1.1 101 x\r\n", b"HTTP/1.1 401 x\r\nContent-Length: 2\r\n\r\n"]),
    st.binary(max_size=20) | st.sampled_from([b"{}", b"[]", b"10"]),
)
def test_any_response_gives_a_body_or_a_known_error(head: bytes, rest: bytes) -> None:
    async def ask() -> None:
        own, peer = await pair()
        peer[1].write(head + rest + b"\r\n\r\n")
        peer[1].write_eof()
        with suppress(PyswarmError, OSError):
            assert len(await exchange(own, "GET /", "")) <= len(rest)
        own[1].close()
        peer[1].close()

    asyncio.run(ask())


async def test_input_is_accepted_until_the_other_side_has_read_all_output() -> None:
    (local, program), (framed, peer) = await pair(), await pair()
    program[1].write(b"x")
    program[1].close()
    joined = asyncio.create_task(join(local, framed))
    assert await peer[0].readexactly(13) == b"\0\0\0\1x" + bytes(4) + b"\xff" * 4
    peer[1].write((b"\0\1\0\0" + bytes(1 << 16)) * 100)
    await peer[1].drain()
    assert not joined.done()
    peer[1].close()
    await joined
