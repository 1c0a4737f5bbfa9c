"""A web server that makes a call for each request, all on one channel to BACKEND. It repeats no call."""

import os
import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc

channel = grpc.insecure_channel(os.environ["BACKEND"])


class Pages(BaseHTTPRequestHandler):
    def do_GET(self):
        self.call("Browse")

    def do_POST(self):
        self.call("Order")

    def call(self, method):
        try:
            status, body = 200, channel.unary_unary(f"/shop.Shop/{method}")(b"", timeout=30)
        except grpc.RpcError as error:
            status, body = 500, f"{error.code().name}: {error.details()}".encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with ThreadingHTTPServer(("", 8000), Pages) as server:
    server.daemon_threads = False
    server.serve_forever()
