"""Services with routes on the lab's hosts, and requests to them with curl and gRPC.

The tasks run `route_backend.py` with this machine's Python, which they mount, so no image has to be built.
"""

import json
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Any, NamedTuple

import grpc

from pyswarm.tools.dev import Host
from tests.support.lab.cluster import Cluster
from tests.support.waiting import wait_for

_SCRIPT = Path(__file__).resolve().parents[1] / "processes/route_backend.py"
_PACKAGES = sysconfig.get_path("purelib")
_FOLDERS = dict.fromkeys(("/usr", "/lib", "/lib64", sys.base_prefix, _PACKAGES, str(_SCRIPT.parent)))
_MOUNTS = [folder for folder in _FOLDERS if Path(folder).exists()]
_COMMAND = (str(Path(sys.executable).resolve()), "-SP", str(_SCRIPT))
_ENVIRONMENT = {"PYTHONPATH": _PACKAGES, "TASK": "{{.Task.ID}}", "SERVICE": "{{.Service.Name}}"}
_HEALTH = "/bin/nc 127.0.0.1 80 -e /bin/true"


def backend_flags(**environment: object) -> list[str]:
    """Return the last arguments of `service create` for a backend, which gets requests once it listens on port 80."""
    return [
        *(f"--mount=type=bind,src={folder},dst={folder},readonly" for folder in _MOUNTS),
        *(f"--env={name}={value}" for name, value in (_ENVIRONMENT | environment).items()),
        *(f"--health-cmd={_HEALTH}", "--health-interval=1s", "--health-retries=60"),
        *("--restart-delay=0s", "--update-monitor=100ms", "--rollback-monitor=100ms", "--no-resolve-image"),
        "busybox",
        *_COMMAND,
    ]


def create_backend(cluster: Cluster, name: str, *flags: str, **environment: object) -> str:
    """Run `service create` on m1 with `flags`, such as `--route host=a.test,port=80`, and return its output."""
    return cluster.pyswarm("m1", "service", "create", "--name", name, *flags, *backend_flags(**environment))


def compose_backend(*routes: dict[str, Any], **environment: object) -> dict[str, Any]:
    """Return the same backend as a service of a compose file."""
    return {
        "image": "busybox",
        "command": list(_COMMAND),
        "volumes": [f"{folder}:{folder}:ro" for folder in _MOUNTS],
        "environment": _ENVIRONMENT | {name: str(value) for name, value in environment.items()},
        "healthcheck": {"test": _HEALTH, "interval": "1s", "retries": 60},
        "deploy": {key: {"monitor": "100ms"} for key in ("update_config", "rollback_config")},
        "x-routes": list(routes),
    }


class Response(NamedTuple):
    status: int
    """0 if there was no response."""
    headers: dict[str, str]
    """With names in lower case."""
    body: str
    version: str
    """The version of HTTP, such as `1.1` or `2`."""
    error: str

    @property
    def json(self) -> Any:
        """The backend's report: `task`, `service`, `version`, `client`, `method`, `path`, `size` and `headers`."""
        assert self.body.startswith("{"), self
        return json.loads(self.body)


def curl(node: Host, url: str, *flags: str, ca: Path | None = None, client: Host | None = None) -> Response:
    """Request `url` from `node`, whatever its host name is. Without `ca`, the certificate is not verified.

    curl runs on this machine, or on the host `client`.
    """
    command = curl_command(f"{node.address}:", url, *flags, ca=ca)
    done = client.run(*command, check=False) if client else subprocess.run(command, capture_output=True, check=False)
    return curl_response(done.stdout, done.stderr)


def curl_command(target: str, url: str, *flags: str, ca: Path | None = None) -> list[str]:
    """Return the command that requests `url` from `target`, which is `ADDRESS:` or `ADDRESS:PORT`."""
    return [
        *("curl", "-q", "--silent", "--max-time", "10", "--noproxy", "*", "--connect-to", f"::{target}"),
        *(("--cacert", str(ca)) if ca else ("--insecure",)),
        *("--write-out", "%{stderr}%{http_code} %{http_version} %{errormsg}\n%{header_json}", *flags, url),
    ]


def curl_response(stdout: bytes, stderr: bytes) -> Response:
    first, _, headers = stderr.decode().partition("\n")
    status, version, error = first.split(" ", 2)
    found = {name: ", ".join(values) for name, values in json.loads(headers).items()}
    return Response(int(status), found, stdout.decode(errors="replace"), version, error)


def grpc_channel(node: Host, name: str, ca: Path, port: int = 443) -> grpc.Channel:
    """Return a channel through `node` to the host name `name`, which verifies the certificate and repeats no call."""
    options = {"grpc.ssl_target_name_override": name, "grpc.enable_http_proxy": 0, "grpc.enable_retries": 0}
    return grpc.secure_channel(
        f"{node.address}:{port}", grpc.ssl_channel_credentials(ca.read_bytes()), list(options.items())
    )


def wait_for_status(node: Host, url: str, *flags: str, status: int = 200, ca: Path | None = None) -> Response:
    """Repeat `curl` until the response has this status, and return that response."""

    def ask() -> Response | None:
        response = curl(node, url, *flags, ca=ca)
        return response if response.status == status else None

    response: Response = wait_for(f"{url} has the status {status} on {node.name}", ask)
    return response
