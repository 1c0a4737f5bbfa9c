"""Services with real Tomcat, grpcio, Prometheus and Next.js, for `Shop.deploy`. Arguments choose the version and bug.

    with cluster_with(TOMCAT, GRPCIO) as cluster:
        shop = Shop(cluster, folder)
        shop.deploy({"web": tomcat("v1")})
        shop.deploy({"web": tomcat("v2", starts=False)}, exit_code=1)

A gRPC server runs behind a web server, as in `{"web": grpc_front("api"), "api": grpc_server("v1")}`, or behind a route,
as in `{"api": grpc_server("v1") | GRPC_ROUTE}`. To call it there, use `tests.support.lab.routes.grpc_channel`:
`channel.unary_unary("/shop.Shop/Browse")(b"")`.

The image of Next.js is `nextjs_image()`, which needs npm.

The first build of the images takes minutes, so use them only in the nightly tier.
"""

import hashlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.images import build_images, load_images
from tests.support.lab.shop import HOST, switching
from tests.support.system.apt import CACHE, locked

SERVERS, TOMCAT, GRPCIO, PROMETHEUS = (
    str(Path(__file__).parent / name) for name in ("servers", "tomcat", "grpcio", "prometheus")
)
_NEXTJS = Path(__file__).parent / "nextjs"
_GRPC_PORT = 50051
GRPC_ROUTE = {"x-routes": [{"host": HOST, "port": _GRPC_PORT, "protocol": "h2c"}]}


@contextmanager
def cluster_with(*images: str, workers: int = 0) -> Iterator[Cluster]:
    """Create a cluster with one manager and the policy `safe`, whose hosts all have these images."""
    build_images(*images)
    with new_hosts(managers=1, workers=workers, on_disk=True) as cluster:
        load_images(cluster, {host.name: images for host in cluster.hosts})
        cluster.form()
        yield cluster


def tomcat(version: str, starts: bool = True, **route: str) -> dict[str, Any]:
    """Return a service with a route, which responds to `/`, `/health`, `/orders` and `/report` with `version`.

    Without `starts`, the application lacks a class. Tomcat then runs on, and responds to everything with 404.
    """
    environment = {"VERSION": version} | ({} if starts else {"FILTER": "shop.Coupons"})
    routes = [{"host": HOST, "port": 8080, **route}]
    return switching({"image": "tomcat", "environment": environment, "x-routes": routes})


def grpc_server(version: str, broken: Sequence[str] = ()) -> dict[str, Any]:
    """Return a service whose methods `Browse` and `Order` respond with `version`. The `broken` ones give UNKNOWN."""
    environment = {"VERSION": version, "BROKEN": ",".join(broken)}
    return switching({"image": "grpcio", "environment": environment, "expose": [_GRPC_PORT]})


def grpc_front(backend: str) -> dict[str, Any]:
    """Return a web server with a route, which keeps one channel to the service `backend`.

    Each GET calls `Browse`, and each POST `Order`. A failed call gives the status 500.
    """
    return {
        "image": "grpcio",
        "command": ["python3", "front.py"],
        "environment": {"BACKEND": f"{backend}:{_GRPC_PORT}"},
        "depends_on": [backend],
        "x-routes": [{"host": HOST, "port": 8000}],
    }


def prometheus(version: str, cpus: float, *flags: str, **route: str) -> dict[str, Any]:
    """Return a service with a route and the volume `data`. It scrapes `exporter`, and listens while it replays its log.

    Until the end of the replay, its API and `/-/ready` give 503.
    """
    return {
        "image": "prometheus",
        "command": [f"--web.page-title={version}", *flags],
        "cpus": cpus,
        "volumes": ["data:/prometheus"],
        "x-routes": [{"host": HOST, "port": 9090, **route}],
    }


def nextjs(build: str, **environment: str) -> dict[str, Any]:
    """Return a standalone server with a route. `/`, `/orders` and `/cart` have the version and a server action.

    The builds are `v1`, `v2` and `v2-without-scripts`. The variable BROKEN lists the pages that give 500.
    """
    route = {"host": HOST, "port": 3000}
    service = {"image": "nextjs", "working_dir": f"/builds/{build}", "environment": environment, "x-routes": [route]}
    return switching(service)


@locked("nextjs-builds")
def nextjs_image() -> str:
    """Build the site, unless an earlier run did. Return the folder of an image that has the builds.

    npm runs outside the image, so that it has this machine's settings for the registry.
    """
    sources = [file.read_bytes() for file in sorted(_NEXTJS.rglob("*")) if file.is_file()]
    folder = CACHE / f"nextjs-{hashlib.sha256(b''.join(sources)).hexdigest()[:16]}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as work:
            image = shutil.copytree(_NEXTJS, Path(work, "image", "nextjs"))
            _build_site((image / "site").rename(Path(work, "site")), image / "files" / "builds")
            _add_node(image / "files")
            image.parent.rename(folder)
    return str(folder / "nextjs")


def _add_node(files: Path) -> None:
    """Copy this machine's Node.js into the image, because Debian's is too old for Next.js."""
    node = subprocess.check_output(["node", "--print", "process.execPath"], text=True).strip()
    programs = files / "usr/local/bin"
    programs.mkdir(parents=True)
    shutil.copy(node, programs / "node")


def _build_site(site: Path, builds: Path) -> None:
    subprocess.run(["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=site, check=True)
    output = site / ".next"
    for version in ("v1", "v2"):
        environment = os.environ | {"NEXT_PUBLIC_VERSION": version, "NEXT_TELEMETRY_DISABLED": "1"}
        subprocess.run(["npm", "run", "build"], cwd=site, env=environment, check=True)
        shutil.copytree(output / "standalone", builds / version)
        shutil.copytree(output / "static", builds / version / ".next" / "static")
        shutil.rmtree(output)  # without the cache, the server action gets a new id, as in a Dockerfile
    shutil.copytree(builds / "v2", builds / "v2-without-scripts", copy_function=os.link)
    shutil.rmtree(builds / "v2-without-scripts" / ".next" / "static")
