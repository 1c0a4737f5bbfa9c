"""A DNS server and a DNS client that run in the network namespaces of the lab's hosts and containers."""

import json
import socket
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Thread
from typing import NamedTuple

import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import dns.rrset

SERVE = "from tests.support.lab.name_lookups import serve; serve()"
ASK = "from tests.support.lab.name_lookups import ask; ask()"
ENGINE_RESOLVER = "127.0.0.11"
_TIMEOUT = 20
_SOA = dns.rrset.from_text(".", 60, "IN", "SOA", "example. example. 1 1 1 1 1")


class Question(NamedTuple):
    name: str
    kind: str = "A"
    tcp: bool = False
    edns: int = -1


class Reply(NamedTuple):
    code: str
    values: list[str]
    """In the order of the response."""
    ttl: int
    truncated: bool
    forwarded: bool
    """Whether the reply comes from `serve`."""


@contextmanager
def name_server(command: list[str]) -> Iterator[None]:
    """Run a command line for SERVE. The server's arguments are its address and a file for the queried names."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"ready\n"
        yield


def replies(command: list[str], questions: Iterable[Question]) -> list[Reply]:
    """Run a command line for ASK, and return the reply to each question."""
    done = subprocess.run(command, input=json.dumps(list(questions)).encode(), stdout=subprocess.PIPE, check=True)
    return [Reply(*item) for item in json.loads(done.stdout)]


def serve() -> None:
    """Answer until standard input ends. Only names in `example` exist. They have the server's address, and a text that
    is too long for UDP."""
    address, log = sys.argv[1:]
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    datagrams.bind((address, 53))
    listener = socket.create_server((address, 53))

    def response(query: dns.message.Message, tcp: bool) -> dns.message.Message:
        (question,) = query.question
        with Path(log).open("a") as file:
            print(question.name, file=file)
        found = dns.message.make_response(query, recursion_available=True)
        found.authority.append(_SOA)
        if not str(question.name).endswith(".example."):
            found.set_rcode(dns.rcode.NXDOMAIN)
        elif question.rdtype == dns.rdatatype.A:
            found.answer.append(dns.rrset.from_text(question.name, 60, "IN", "A", address))
        elif question.rdtype == dns.rdatatype.TXT and tcp:
            found.answer.append(dns.rrset.from_text(question.name, 60, "IN", "TXT", f"{'x' * 250} " * 8))
        elif question.rdtype == dns.rdatatype.TXT:
            found.flags |= dns.flags.TC
        return found

    def serve_udp() -> None:
        while True:
            message, client = datagrams.recvfrom(4096)
            datagrams.sendto(response(dns.message.from_wire(message), False).to_wire(), client)

    def serve_tcp() -> None:
        while True:
            with listener.accept()[0] as client:
                dns.query.send_tcp(client, response(dns.query.receive_tcp(client)[0], True))

    for target in (serve_udp, serve_tcp):
        Thread(target=target, daemon=True).start()
    print("ready", flush=True)
    sys.stdin.read()


def ask() -> None:
    """Send the questions on standard input to the engine's resolver, and print the replies."""
    print(json.dumps([_reply(Question(*item)) for item in json.load(sys.stdin)]))


def _reply(question: Question) -> Reply:
    query = dns.message.make_query(question.name, question.kind, use_edns=question.edns)
    send = dns.query.tcp if question.tcp else dns.query.udp
    found = send(query, ENGINE_RESOLVER, _TIMEOUT)
    return Reply(
        dns.rcode.to_text(found.rcode()),
        [record.to_text() for records in found.answer for record in records],
        max((records.ttl for records in found.answer), default=0),
        bool(found.flags & dns.flags.TC),
        _SOA in found.authority,
    )
