"""Measures routes on two hosts. `python -m benchmarks.routes` prints JSON.

  requests     HTTPS requests per second on open connections, from wrk to two tasks that send a fixed response. A route
               is compared with the same HAProxy and with Traefik, each configured by hand as a service with a
               published port. `direct` is plain HTTP to the tasks' published port, which no proxy can beat.
  posts        the same with POST, for this system's HAProxy and for 3.0. `new connections` is HAProxy by hand with a
               new connection to a task for each request, as a route needs it unless it is `idempotent`.
  certificate  the time from `stack deploy` until a new service runs, and until its first HTTPS response with a
               certificate from pebble. The first round also starts the router and creates the account.
  change       with 1,000 routes, the time from the API call that adds a route until both nodes serve it over HTTPS.

The benchmark needs root, and Debian's packages haproxy, pebble and wrk. Traefik comes from conda-forge, by micromamba,
and HAProxy 3.0 from Debian 13.
"""

import argparse
import json
import re
import socket
import ssl
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.report import in_turns, publish, report_progress, summary
from core.model.routes import Route
from core.settings.routes import ROUTER_NAME, route_labels
from tests.clients.run import TRAEFIK, install_from_conda
from tests.clients.traefik_image import IMAGE, import_traefik
from tests.support.lab.cluster import CONFIG, PLAIN_NETWORKS, SERVE, SLOW_HEARTBEAT, SWARM_POLICY, Cluster, new_hosts
from tests.support.lab.newer_haproxy import HAPROXY_3_IMAGE, use_haproxy_3
from tests.support.servers.pebble import Pebble, run_pebble, server_certificate

HOST, IDEMPOTENT_HOST = "bench.test", "search.test"
PORTS = {"by hand": 8001, "traefik": 8002, "new connections": 8003, "direct": 8000}
GET_URLS = {
    "by hand": f"https://{HOST}:{PORTS['by hand']}/",
    "route": f"https://{HOST}/",
    "traefik": f"https://{HOST}:{PORTS['traefik']}/",
    "direct": f"http://{HOST}:{PORTS['direct']}/",
}
POST_URLS = {
    "by hand": GET_URLS["by hand"],
    "route": GET_URLS["route"],
    "new connections": f"https://{HOST}:{PORTS['new connections']}/",
    "idempotent": f"https://{IDEMPOTENT_HOST}/",
}
POST_SCRIPT = 'wrk.method = "POST"\nwrk.body = "item=1"\n'
ROUTES, ROUTES_OF_A_SERVICE = 1_000, 100
DEFAULTS = "defaults\n mode http\n timeout connect 5s\n timeout client 1m\n timeout server 1m\n"
BACKEND = DEFAULTS + "frontend web\n bind :8000\n http-request return status 200 content-type text/plain string ok\n"
BY_HAND = (
    DEFAULTS
    + f"""\
frontend web
 bind :%d ssl crt /site.pem alpn h2,http/1.1
 option forwardfor
 http-request set-header X-Forwarded-Proto https
 use_backend web if {{ req.hdr(host),field(1,:) -i {HOST} }}
backend web
 balance roundrobin
"""
)


def serves(address: str, port: int, host: str, context: ssl.SSLContext) -> bool:
    """Return whether a request over HTTPS gets the status 200."""
    try:
        with socket.create_connection((address, port), 5) as raw, context.wrap_socket(raw, server_hostname=host) as tls:
            tls.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            return tls.recv(100).startswith(b"HTTP/1.1 200")
    except OSError:
        return False


def wait_until(condition: Callable[[], object], pause: float = 0.02) -> None:
    begin = time.monotonic()
    while not condition():
        if time.monotonic() - begin > 300:
            raise TimeoutError("the route does not answer")
        time.sleep(pause)


def served_everywhere(cluster: Cluster, host: str, context: ssl.SSLContext) -> bool:
    """Return whether several requests to each node succeed, because a node forwards them to any router."""
    return all(serves(node.address, 443, host, context) for _ in range(4) for node in cluster.hosts)


def first_certificates(cluster: Cluster, pebble: Pebble, folder: Path, rounds: int) -> dict[str, Any]:
    cluster.pyswarm("m1", "router", "update", *pebble.flags, "--acme-accept-terms")
    context, node = ssl.create_default_context(cafile=pebble.root), cluster.host("w1")

    def deploy(stack: str) -> tuple[float, float]:
        host, file = f"{stack}.example.com", folder / "compose.yml"
        pebble.point(host, node.address)
        web = {"image": "busybox", "command": ["sh", "-c", SERVE], "x-routes": [{"host": host, "port": 80}]}
        file.write_text(json.dumps({"services": {"web": web}}))
        begin = time.monotonic()
        cluster.pyswarm("m1", "stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), stack)
        wait_until(lambda: cluster.running(f"{stack}_web"), 0.05)
        running = time.monotonic() - begin
        wait_until(lambda: serves(node.address, 443, host, context))
        return running, time.monotonic() - begin

    first, *later = (deploy(f"shop{number}") for number in range(rounds + 1))
    return {
        "first": {"running_s": first[0], "https_s": first[1]},
        "later": {"running_s": summary([one[0] for one in later]), "https_s": summary([one[1] for one in later])},
    }


def create_proxies(cluster: Cluster) -> None:
    """Create the service `web` with a route, and the proxies that are configured by hand."""
    image = cluster.api("m1").get(f"/services/{ROUTER_NAME}")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]
    cluster.pyswarm("m1", "network", "create", "bench")
    cluster.pyswarm("m1", "secret", "create", "site.pem", "-", input=b"".join(server_certificate("127.0.0.1")))

    def create(name: str, port: int, config: str, *rest: str) -> None:
        cluster.pyswarm("m1", "config", "create", name, "-", input=config.encode())
        files = (f"--config=source={name},target=/config.yml", "--secret=source=site.pem,target=/site.pem")
        flags = (f"--name={name}", "--mode=global", "--network=bench", f"--publish={port}:{port}", *files)
        cluster.pyswarm("m1", "service", "create", *flags, *rest)

    haproxy = (image, "haproxy", "-f", "/config.yml")
    routes = (f"--route={HOST}:8000", f"--route=host={IDEMPOTENT_HOST},port=8000,idempotent=true")
    create("web", PORTS["direct"], BACKEND, *routes, *haproxy)
    servers = [
        f"{item['Addresses'][0].partition('/')[0]}:8000"
        for task in cluster.running("web")
        for item in task["NetworksAttachments"]
        if item["Network"]["Spec"]["Name"] == "bench"
    ]
    lines = "".join(f" server s{number} {server} check\n" for number, server in enumerate(servers))
    create("haproxy", PORTS["by hand"], BY_HAND % PORTS["by hand"] + lines, *haproxy)
    closing = BY_HAND % PORTS["new connections"] + " option http-server-close\n" + lines
    create("closing", PORTS["new connections"], closing, *haproxy)
    http = {
        "routers": {"web": {"rule": f"Host(`{HOST}`)", "service": "web", "tls": {"options": "default"}}},
        "services": {"web": {"loadBalancer": {"servers": [{"url": f"http://{server}"} for server in servers]}}},
    }
    config = json.dumps({"http": http, "tls": {"certificates": [{"certFile": "/site.pem", "keyFile": "/site.pem"}]}})
    options = (f"--entrypoints.web.address=:{PORTS['traefik']}", "--providers.file.filename=/config.yml")
    create("traefik", PORTS["traefik"], config, "--no-resolve-image", IMAGE, *options)


def requests_per_second(hosts_file: Path, url: str, flags: str) -> float:
    """Run wrk with its own /etc/hosts, because it takes the name for TLS from the URL."""
    script = f"mount --bind {hosts_file} /etc/hosts && wrk -t1 -c32 {flags} {url}"
    output = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script], check=True, capture_output=True, text=True
    ).stdout
    rate = re.search(r"Requests/sec: +([\d.]+)", output)
    if rate is None or "Non-2xx" in output or "Socket errors" in output:
        raise RuntimeError(f"requests to {url} failed:\n{output}")
    return float(rate[1])


def request_rates(cluster: Cluster, folder: Path, rounds: int, seconds: int) -> dict[str, Any]:
    """Return the rates of GET and POST. Afterwards, the router has HAProxy 3.0."""
    hosts_file, post_script = folder / "hosts", folder / "post.lua"
    hosts_file.write_text(f"{cluster.host('m1').address} {HOST} {IDEMPOTENT_HOST}\n")
    post_script.write_text(POST_SCRIPT)

    def compare(urls: Mapping[str, str], flags: str = "") -> dict[str, Any]:
        all_flags = f"-d{seconds}s {flags}"
        ways = {name: partial(requests_per_second, hosts_file, url, all_flags) for name, url in urls.items()}
        found = in_turns(ways, rounds, "per_s")
        report_progress(json.dumps(found))
        return found

    gets = compare(GET_URLS)
    posts = {"system": compare(POST_URLS, f"-s {post_script}")}
    use_haproxy_3(cluster)
    for service in ("haproxy", "closing"):
        cluster.pyswarm("m1", "service", "update", "--no-resolve-image", f"--image={HAPROXY_3_IMAGE}", service)
    posts["haproxy_3"] = compare(POST_URLS, f"-s {post_script}")
    return {"requests": gets, "posts": posts}


def changes(cluster: Cluster, rounds: int) -> dict[str, float]:
    api, context = cluster.api("m1"), ssl.create_default_context(cadata=cluster.pyswarm("m1", "cert", "root"))
    for first in range(0, ROUTES, ROUTES_OF_A_SERVICE):
        routes = [f"--route=site{number}.test:80" for number in range(first, first + ROUTES_OF_A_SERVICE)]
        cluster.pyswarm("m1", "service", "create", f"--name=sites{first}", *routes, "busybox", "sh", "-c", SERVE)

    def add(host: str) -> float:
        service = api.get("/services/sites0")
        labels = service["Spec"]["Labels"]
        labels |= route_labels([Route(host, port=80)], {key.split(".")[2] for key in labels})
        time.sleep(1)
        begin = time.monotonic()
        api.post(f"/services/sites0/update?version={service['Version']['Index']}", service["Spec"])
        wait_until(lambda: served_everywhere(cluster, host, context))
        return time.monotonic() - begin

    return summary([add(f"new{number}.test") for number in range(rounds)])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=2, help="of each run of wrk (default: %(default)s)")
    options = parser.parse_args()
    install_from_conda(TRAEFIK)
    results: dict[str, Any] = {}
    with tempfile.TemporaryDirectory() as folder, new_hosts(1, 1) as cluster:
        for host in cluster.hosts:
            import_traefik(host)
        cluster.form(PLAIN_NETWORKS, *SWARM_POLICY, *SLOW_HEARTBEAT)
        with run_pebble(str(CONFIG.subnet[1])) as pebble:
            results["certificate"] = first_certificates(cluster, pebble, Path(folder), options.rounds)
        report_progress(json.dumps(results))
        create_proxies(cluster)
        results |= request_rates(cluster, Path(folder), options.rounds, options.seconds)
        cluster.pyswarm("m1", "router", "update", "--default-image")
        results["change_s"] = changes(cluster, options.rounds)
    publish("routes", results)


if __name__ == "__main__":
    main()
