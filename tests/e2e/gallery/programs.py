"""Services with real Tomcat and grpcio, for `Shop.deploy`. Variables choose the version and the bug.

    with cluster_with(TOMCAT, GRPCIO) as cluster:
        shop = Shop(cluster, folder)
        shop.deploy({"web": tomcat("v1")})
        shop.deploy({"web": tomcat("v2", starts=False)}, exit_code=1)

A gRPC server runs behind a web server, as in `{"web": grpc_front("api"), "api": grpc_server("v1")}`, or behind a route,
as in `{"api": grpc_server("v1") | GRPC_ROUTE}`. To call it there, use `tests.support.lab.routes.grpc_channel`:
`channel.unary_unary("/shop.Shop/Browse")(b"")`.

The first build of the images takes minutes, so use them only in the nightly tier.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.images import build_images, load_images
from tests.support.lab.shop import HOST

SERVERS, TOMCAT, GRPCIO = (str(Path(__file__).parent / name) for name in ("servers", "tomcat", "grpcio"))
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
    return {"image": "tomcat", "environment": environment, "x-routes": [{"host": HOST, "port": 8080, **route}]}


def grpc_server(version: str, broken: Sequence[str] = ()) -> dict[str, Any]:
    """Return a service whose methods `Browse` and `Order` respond with `version`. The `broken` ones give UNKNOWN."""
    environment = {"VERSION": version, "BROKEN": ",".join(broken)}
    return {"image": "grpcio", "environment": environment, "expose": [_GRPC_PORT]}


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
