"""A web server for containers. Its variable BUG, or a file /tmp/bug, chooses how it fails on all pages but `/`."""

import os
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        file = Path("/tmp/bug")
        bug = file.read_text().strip() if file.exists() else os.environ["BUG"]
        bug = {"/": "", "/legacy": "errors"}.get(self.path, bug)
        if bug == "hang":
            time.sleep(3600)
        self.send_response({"errors": 500, "loop": 302}.get(bug, 200))
        self.send_header("Location", self.path)
        self.send_header("Content-Length", "0")
        self.end_headers()


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
