"""The voting page, which puts each vote into the queue.

Only the last vote of a voter counts. A cookie identifies the voter.
"""

import json
import secrets
import socket
from http.cookies import SimpleCookie
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

import redis

CHOICES = ("cats", "dogs")
PAGE = """<!doctype html><title>Vote</title>
<form method="post">{buttons}</form>
<p>{message}</p>
<p><small>answered by {host}</small></p>
"""

queue = redis.Redis("queue", socket_timeout=5)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.respond(200, "Cats or dogs?")

    def do_POST(self) -> None:
        form = parse_qs(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode())
        choice = form.get("vote", [""])[0]
        if choice not in CHOICES:
            self.respond(400, "Vote for cats or dogs.")
            return
        cookie = SimpleCookie(self.headers.get("Cookie"))
        voter = cookie["voter"].value if "voter" in cookie else secrets.token_hex(8)
        try:
            queue.rpush("votes", json.dumps({"voter": voter, "choice": choice}))
        except redis.RedisError:
            self.respond(503, "Your vote was not counted. Please try again.")
            return
        self.respond(200, f"You voted for {choice}.", voter)

    def respond(self, status: int, message: str, voter: str = "") -> None:
        buttons = "".join(f'<button name="vote" value="{choice}">{choice}</button>' for choice in CHOICES)
        self.send_response(status)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        if voter:
            self.send_header("Set-Cookie", f"voter={voter}; HttpOnly; SameSite=Lax")
        self.end_headers()
        self.wfile.write(PAGE.format(buttons=buttons, message=message, host=socket.gethostname()).encode())


ThreadingHTTPServer(("", 80), Handler).serve_forever()
