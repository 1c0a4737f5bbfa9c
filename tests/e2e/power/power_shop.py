"""A stack with all features for power cuts. Its tasks check their own files, and its ledger acknowledges rows."""

import json
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from itertools import count
from pathlib import Path
from socket import create_connection

from tests.e2e.power.damaged_images import check_of, checked_files
from tests.support.lab.cluster import Cluster

HOST = "shop.test"
VOLUME = "shop_ledger"
_PORT = 8000
_SECRET = "open-sesame"
_LEDGER = """#!/bin/sh
if [ -n "$QUERY_STRING" ]; then
    echo $QUERY_STRING | dd of=/data/rows oflag=append conv=notrunc,fsync 2>/dev/null && printf '\\nstored'
else
    echo; cat /data/rows
fi
"""
_DOCKERFILE = "FROM busybox\nCOPY seed /seed\nCOPY code /code\nRUN cp -r /code /built\n"


class Shop:
    """The project in `folder`. Each version has another image, other project files and a new volume for `web`."""

    def __init__(self, folder: Path) -> None:
        self.file = folder / "project/compose.yml"
        self._reports = folder / "reports"
        self._reports.mkdir()

    def write(self, version: int) -> None:
        code, files = (checked_files(name, 300, version) for name in ("code", "files"))
        self._write({f"web/{name}": data for name, data in (code | checked_files("seed", 300)).items()} | files)
        self._write({"web/Dockerfile": _DOCKERFILE.encode(), "key": _SECRET.encode(), "cgi/rows": _LEDGER.encode()})
        (self.file.parent / "cgi/rows").chmod(0o755)
        seed = f"seed-{version}"
        serve = f"echo {version} >/tmp/index.html; exec httpd -f -p 80 -h /tmp"
        services = {
            "web": self._checking("web", serve, f"{seed}:/seed", mode="global")
            | {"x-routes": [{"host": HOST, "port": 80}]},
            "helper": self._checking("helper", "exec sleep 100000") | {"network_mode": "service:web", "deploy": {}},
            "report": self._checking("report", "touch /reports/cron", mode="global-job")
            | {"x-cron": "*/20 * * * * *", "network_mode": "host", "deploy": {"mode": "global-job"}},
            "ledger": {
                "image": "busybox",
                "command": ["httpd", "-f", "-p", "80", "-h", "/www"],
                "volumes": ["ledger:/data", "./cgi:/www/cgi-bin:ro"],
                "ports": [f"{_PORT}:80"],
                "stop_grace_period": "0s",
                "deploy": {"restart_policy": {"delay": "1s"}},
            },
        }
        volumes = {seed: {}, "ledger": {"labels": {"pyswarm.volume.backup": "offsite keep=3"}}}
        self.file.write_text(
            json.dumps({"services": services, "volumes": volumes, "secrets": {"key": {"file": "key"}}})
        )

    def damage(self) -> str:
        """Return the reports of the tasks that have found a damaged file."""
        return "".join(file.read_text() for file in self._reports.glob("damaged-*"))

    def has_cron_run(self) -> bool:
        return (self._reports / "cron").exists()

    def _checking(self, name: str, then: str, *volumes: str, mode: str = "") -> dict[str, object]:
        checks = [check_of(folder) for folder in ("code", "seed", "files")]
        checks += ["diff -rq /code /built", f"grep -q {_SECRET} /run/secrets/key"]
        # All reads fail in the moment between a cut and the end of the processes, so the report waits.
        report = f"sleep 3 && echo '{name} fails: %s' >>/reports/damaged-{name}; exit 1"
        script = "".join(f"{check} || {{ {report % check}; }}; " for check in checks) + then
        update = {"monitor": "100ms", "parallelism": 0, "failure_action": "continue"}
        return {
            "build": "web",
            "command": ["sh", "-c", script],
            "volumes": ["./files:/files:ro", f"{self._reports}:/reports", *volumes],
            "secrets": ["key"],
            "stop_grace_period": "0s",
            "deploy": {"mode": mode, "update_config": update, "restart_policy": {"delay": "1s"}},
        }

    def _write(self, files: Mapping[str, bytes]) -> None:
        for name, data in files.items():
            (self.file.parent / name).parent.mkdir(parents=True, exist_ok=True)
            (self.file.parent / name).write_bytes(data)


class Ledger:
    def __init__(self, cluster: Cluster) -> None:
        self.acknowledged: list[int] = []
        self._addresses = [host.address for host in cluster.hosts]

    def rows(self) -> set[int]:
        """Return no rows if the ledger does not respond."""
        return set(map(int, _body(HTTPConnection(self._addresses[0], _PORT, timeout=5), "/cgi-bin/rows").split()))

    @contextmanager
    def writing(self) -> Iterator[None]:
        ended = threading.Event()

        def write() -> None:
            for row in count(1):
                connection = HTTPConnection(self._addresses[row % len(self._addresses)], _PORT, timeout=2)
                if _body(connection, f"/cgi-bin/rows?{row}") == "stored":
                    self.acknowledged.append(row)
                if ended.wait(0.1):
                    return

        thread = threading.Thread(target=write)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()


def visit(address: str, root: str) -> tuple[str, str]:
    """Return the version that the route serves and the serial number of its certificate, or empty texts."""
    context, connection = ssl.create_default_context(cadata=root), HTTPConnection(HOST)
    with suppress(OSError), create_connection((address, 443), timeout=5) as plain:
        connection.sock = context.wrap_socket(plain, server_hostname=HOST)
        serial = connection.sock.getpeercert()["serialNumber"]
        return _body(connection, "/"), serial
    return "", ""


def _body(connection: HTTPConnection, path: str) -> str:
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.read().decode().strip() if response.status == 200 else ""
    except OSError, HTTPException:
        return ""
    finally:
        connection.close()
