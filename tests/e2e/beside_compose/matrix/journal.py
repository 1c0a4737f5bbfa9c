"""Collects the probes' reports over HTTP.

Logs would vanish with their containers, and a shared folder would make each service one with data.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import parse_qsl, urlsplit

from tests.support.lab.cluster import CONFIG

Report = dict[str, str]


class Journal(ThreadingHTTPServer):
    """A probe waits for each response, so `reports` has the order in which things happened."""

    request_queue_size = 128

    def __init__(self) -> None:
        gateway = str(CONFIG.subnet[1])
        super().__init__((gateway, 0), _Handler)
        self.url = f"http://{gateway}:{self.server_port}"
        self.reports: list[Report] = []


class _Handler(BaseHTTPRequestHandler):
    server: Journal

    def do_GET(self) -> None:
        query = urlsplit(self.path).query
        self.server.reports.append(dict(parse_qsl(query)))
        self.send_response_only(200)
        self.end_headers()


@contextmanager
def run_journal() -> Iterator[Journal]:
    with Journal() as journal:
        Thread(target=journal.serve_forever, daemon=True).start()
        try:
            yield journal
        finally:
            journal.shutdown()
