"""The daemons of a recorded cluster, and what their HTTP API shows."""

import json
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing
from io import BytesIO
from typing import Any

from pyswarm.client.unix_http import UnixConnection
from tests.support.servers.versions import PROJECT, Daemon
from tests.support.waiting import TIMEOUT

MANAGER, WORKER = "m1", "w1"
PASSPHRASE = "correct horse battery staple"
STACK = "shop"

Shown = dict[str, Any]
"""Objects in the API's JSON. A key has the kind's name in proto/store.proto and the object's id, as in `task/ID`."""

_LISTS = {
    "node": "/nodes",
    "service": "/services",
    "task": "/tasks",
    "secret": "/secrets",
    "config": "/configs",
    "network": "/networks?filters=%7B%22scope%22:%5B%22swarm%22%5D%7D",
    "volume": "/pyswarm/volumes",
    "backup_target": "/pyswarm/backup-targets",
    "image": "/pyswarm/images",
    "path": "/pyswarm/paths",
    "certificate": "/pyswarm/certificates",
    "notifier": "/pyswarm/notifiers",
    "team": "/pyswarm/teams",
    "user": "/pyswarm/users",
    "route": "/pyswarm/routes",
}
_SINGLES = {
    "cluster": "/swarm",
    "router": "/pyswarm/router",
    "gateway": "/pyswarm/gateway",
    "environment": f"/pyswarm/stacks/{STACK}/env",
}
_KEYS = {"network": "Id", "path": "Path", "route": "Key", "volume": "Name"}
_ON_LAPTOP = "import runpy, socket; socket.gethostname = lambda: 'laptop'; runpy.run_module('pyswarm', {}, '__main__')"
"""Runs a command under another host name, because releases store it."""


class Refused(Exception):
    """The daemon has responded with an error status."""


class RecordedNode(Daemon):
    """A daemon that makes or opens a recording."""

    script = PROJECT / "tests/support/processes/recorded_daemon.py"
    command = ("-c", _ON_LAPTOP)

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Return the response's JSON. `body` is sent as JSON, unless it is bytes. Raises Refused and OSError."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        content = self._request(method, path, data, {"Content-Type": "application/json"})
        return json.loads(content) if content else None

    def back_up(self) -> BytesIO:
        """Return a backup of the cluster, with the passphrase PASSPHRASE."""
        headers = {"X-Pyswarm-Passphrase": b64encode(PASSPHRASE.encode()).decode()}
        return BytesIO(self._request("GET", "/pyswarm/backup", None, headers))

    def _request(self, method: str, path: str, data: bytes | None, headers: dict[str, str]) -> bytes:
        with closing(UnixConnection(self.client.socket_path, TIMEOUT)) as connection:
            connection.request(method, path, data, headers)
            response = connection.getresponse()
            content = response.read()
        if response.status >= 300:
            raise Refused(f"{method} {path}: {response.status} {content.decode()}")
        return content

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def post(self, path: str, body: Any) -> Any:
        return self.call("POST", path, body)

    def responds(self, path: str = "/version") -> bool:
        try:
            self.get(path)
        except Refused, OSError:
            return False
        return True

    def show(self, kinds: list[str]) -> Shown:
        """Return all objects of these kinds."""
        return {f"{kind}/{key}": item for kind in kinds for key, item in self._objects_of(kind)}

    def _objects_of(self, kind: str) -> Iterator[tuple[str, Any]]:
        if kind in _SINGLES:
            yield "", self.get(_SINGLES[kind])
        elif kind == "release":
            releases = f"/pyswarm/stacks/{STACK}/releases"
            for release in self.get(releases):
                yield release["ID"], self.get(f"{releases}/{release['Number']}?specs=1")
        elif kind == "attached_container":  # the API shows them only as the users of a network
            for network in self.get(_LISTS["network"]):
                details = self.get(f"/networks/{network['Id']}?scope=swarm&verbose=1")
                for container in details.get("Services", {}).get("", {}).get("Tasks", ()):
                    yield container["Name"], container
        else:
            for item in self.get(_LISTS[kind]):
                yield item[_KEYS.get(kind, "ID")], item
        if kind in ("secret", "config"):  # the list lacks the earlier versions that services still use
            noun = kind.title()
            for service in self.get("/services"):
                for reference in service["Spec"]["TaskTemplate"]["ContainerSpec"].get(f"{noun}s", ()):
                    yield reference[f"{noun}ID"], self.get(f"{_LISTS[kind]}/{reference[f'{noun}ID']}")
