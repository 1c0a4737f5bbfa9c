"""A registry without passwords on a host of the lab. That host's engine pulls from it through its loopback address."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path

from core.docker import oci
from pyswarm.tools.dev import Host
from tests.support.data.pushes import Build
from tests.support.lab.cluster import accepts, end
from tests.support.waiting import wait_for

_PORT = 5000


class HostRegistry:
    def __init__(self, host: Host) -> None:
        self._host = host

    def push(self, name: str, tag: str, build: Build) -> str:
        """Store the image without the help of an engine, and return its reference."""
        for digest, data in build.blobs.items():
            if digest != build.digest:
                upload = self._request("POST", f"/v2/{name}/blobs/uploads/")["Location"]
                self._request("PUT", f"{upload}&digest={digest}", data)
        self._request("PUT", f"/v2/{name}/manifests/{tag}", build.blobs[build.digest], oci.MANIFEST)
        return f"127.0.0.1:{_PORT}/{name}:{tag}"

    def _request(
        self, method: str, path: str, body: bytes = b"", kind: str = "application/octet-stream"
    ) -> HTTPMessage:
        with closing(HTTPConnection(self._host.address, _PORT, timeout=120)) as connection:
            connection.request(method, path, body, {"Content-Type": kind})
            response = connection.getresponse()
            assert response.status < 300, response.read()
            return response.headers


@contextmanager
def registry_on(host: Host, folder: Path) -> Iterator[HostRegistry]:
    """Run a registry until the block ends. It keeps its files in the new folder `folder`."""
    settings = {
        "version": "0.1",
        "log": {"level": "error", "accesslog": {"disabled": True}},
        "storage": {"filesystem": {"rootdirectory": str(folder / "data")}},
        "http": {"addr": f":{_PORT}", "relativeurls": True},
    }
    folder.mkdir()
    file = folder / "config.yml"
    file.write_text(json.dumps(settings))
    with subprocess.Popen(host.command("docker-registry", "serve", str(file))) as process:
        try:
            wait_for("the registry listens", lambda: accepts(host.address, _PORT))
            yield HostRegistry(host)
        finally:
            end(process)
