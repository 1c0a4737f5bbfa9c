"""Nodes without an engine get images from registries and from the cluster, and give them to nodes with an engine."""

import base64
import json
import os
import subprocess
import tarfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils

from core.docker.oci import digest_of
from pyswarm.client.deployment.images import pin_image
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev import Host
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.e2e.native.registry_files import ARCHITECTURE, OTHER_ARCHITECTURE, RegistryFiles, layer, member
from tests.support.lab.cluster import PYSWARM, Cluster, end, new_hosts
from tests.support.lab.native_hosts import ended, outcome
from tests.support.lab.stored_images import BUSYBOX, push, runnable
from tests.support.servers.pebble import server_certificate
from tests.support.servers.registry import ADDRESS, PASSWORD, USER, credentials, registry_command
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

HELLO = layer(("hello", b"world"))
EARLY = ("new", "pending", "assigned", "accepted", "preparing")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 2, native=("m1", "w1")) as found:
        found.form()
        yield found


@contextmanager
def serving(host: Host, port: int, *command: str) -> Iterator[None]:
    with subprocess.Popen(host.command(*command), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            wait_for(f"{command[0]} listens", lambda: host.run("ss", "-Hltn", f"sport = {port}").stdout)
            yield
        finally:
            end(process)


@pytest.fixture(scope="module")
def registry(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[RegistryFiles]:
    """Run a registry with a password on the loopback address of m1."""
    folder = tmp_path_factory.mktemp("registry")
    with serving(cluster.host("m1"), 5000, *registry_command(folder, ADDRESS)):
        yield RegistryFiles(folder, ADDRESS)


def run(cluster: Cluster, image: str, script: str, node: str = "m1", auth: str = credentials(), **own: Any) -> str:
    """Run one task, and return its output, or its error if it fails."""
    name = f"task-{time.monotonic_ns()}"
    task = {
        "ContainerSpec": {"Image": image, "Command": ["sh", "-c", script], "RunOptions": own},
        "Placement": {"Constraints": [f"node.hostname=={node}"]},
        "RestartPolicy": {"Condition": "none"},
    }
    cluster.api("m1").post("/services/create", {"Name": name, "TaskTemplate": task}, headers={"X-Registry-Auth": auth})
    wait_for("the pull ends", lambda: (tasks := cluster.tasks(name)) and tasks[0]["Status"]["State"] not in EARLY, 600)
    state, _, error = outcome(ended(cluster, name)[0])
    output = cluster.pyswarm("m1", "service", "logs", "--raw", name) if state == "complete" else error
    cluster.pyswarm("m1", "service", "rm", name)
    return output.strip()


def images_of(host: Host) -> str:
    return host.run(*host.image_program(), "images", "--all", "--digests").stdout.decode()


def test_private_index_with_zstd_layers_runs_only_with_the_password(cluster: Cluster, registry: RegistryFiles) -> None:
    own = registry.add("app:own", BUSYBOX, HELLO, compression="zstd")
    other = registry.add("app:other", BUSYBOX, layer(("hello", b"other")), architecture=OTHER_ARCHITECTURE)
    image = f"{ADDRESS}/app:1"
    digest = registry.add_index("app:1", own, other)
    for auth in ("", credentials("hunter2")):
        error = run(cluster, image, "true", auth=auth)
        assert "authentication required" in error
        assert "hunter2" not in error
    template: Any = {"ContainerSpec": {"Image": image}}
    assert pin_image(cluster.api("m1"), template, {"X-Registry-Auth": credentials()}) == ""
    assert template["ContainerSpec"]["Image"] == f"{image}@{digest}"
    assert run(cluster, f"{image}@{digest}", "cat /hello") == "world"
    assert run(cluster, f"{ADDRESS}/app:2", "true").endswith("manifest unknown")
    files = [path for name in ("pyswarm/native", "log") for path in (cluster.host("m1").disk / name).rglob("*")]
    hidden = (PASSWORD.encode(), base64.b64encode(f"{USER}:{PASSWORD}".encode()), credentials().encode())
    assert not [path for path in files if path.is_file() and any(text in path.read_bytes() for text in hidden)]


def test_whiteouts_and_opaque_folders_apply_across_127_layers(cluster: Cluster, registry: RegistryFiles) -> None:
    first = layer(("gone", b""), ("kept", b""), member("opaque"), ("opaque/old", b""))
    last = layer((".wh.gone", b""), member("opaque"), ("opaque/.wh..wh..opq", b""), ("opaque/new", b""))
    between = [layer((f"many/{number}", b""), ("top", b"%d" % number)) for number in range(124)]
    registry.add("deep:1", BUSYBOX, first, *between, last)
    script = "ls -d /gone /kept 2>/dev/null; ls -A /opaque; ls /many | wc -l; cat /top"
    assert run(cluster, f"{ADDRESS}/deep:1", script).split() == ["/kept", "new", "124", "123"]


def test_wrong_digest_fails_the_task(cluster: Cluster, registry: RegistryFiles) -> None:
    data = layer(("hello", b"right"))
    manifest = registry.add("damaged:1", BUSYBOX, data, compression="")["digest"]
    registry.blob(digest_of(data)).write_bytes(layer(("hello", b"wrong")))
    error = run(cluster, f"{ADDRESS}/damaged:1", "cat /hello")
    assert "cannot be pulled" in error
    assert f"Digest did not match, expected {digest_of(data)}" in error
    registry.blob(manifest).write_bytes(registry.blob(registry.add("damaged:2", BUSYBOX)["digest"]).read_bytes())
    assert "cannot be pulled" in run(cluster, f"{ADDRESS}/damaged@{manifest}", "true")


def test_image_of_another_platform_is_refused(cluster: Cluster, registry: RegistryFiles) -> None:
    registry.add("foreign:1", BUSYBOX, HELLO, architecture=OTHER_ARCHITECTURE)
    error = run(cluster, f"{ADDRESS}/foreign:1", "true", Platform=f"linux/{ARCHITECTURE}")
    assert f"is for the platform linux/{OTHER_ARCHITECTURE}, not for linux/{ARCHITECTURE}" in error


def test_layers_write_nothing_outside_the_image(cluster: Cluster, registry: RegistryFiles) -> None:
    outside = cluster.host("m1").path("/srv/host")
    link = member("link", tarfile.SYMTYPE, linkname="/srv/host")
    cases = {
        "dots": [layer(("../" * 12 + "srv/host/file", b""))],
        "link": [layer(link, ("link/file", b""))],
        "lower-link": [layer(link), layer(("link/file", b""))],
    }
    for name, layers in cases.items():
        registry.add(f"{name}:1", BUSYBOX, *layers)
        run(cluster, f"{ADDRESS}/{name}:1", "true")
        assert not list(outside.iterdir())


def token_for(certificate: bytes, key: bytes, repository: str) -> str:
    """Return a signed token of a registry's token service."""

    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    header = {"alg": "ES256", "x5c": ["".join(certificate.decode().splitlines()[1:-1])]}
    access = [{"type": "repository", "name": repository, "actions": ["pull"]}]
    claims = {"iss": "test", "aud": "test", "exp": int(time.time()) + 3600, "access": access}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in (header, claims))
    signature = serialization.load_pem_private_key(key, None).sign(signed.encode(), ec.ECDSA(hashes.SHA256()))
    return f"{signed}.{encoded(b''.join(number.to_bytes(32) for number in utils.decode_dss_signature(signature)))}"


def test_image_is_pulled_with_a_private_ca_and_a_token_service(cluster: Cluster, tmp_path: Path) -> None:
    server, address = cluster.host("m1"), f"{cluster.host('m1').address}:5443"
    certificate, key = server_certificate(server.address)
    pem, key_file = tmp_path / "ca.crt", tmp_path / "key"
    token = {"realm": f"http://{server.address}:5001/token", "service": "test", "issuer": "test"}
    settings = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": str(tmp_path / "data")}},
        "http": {"addr": address, "tls": {"certificate": str(pem), "key": str(key_file)}},
        "auth": {"token": token | {"rootcertbundle": str(pem)}},
    }
    pem.write_bytes(certificate)
    key_file.write_bytes(key)
    (tmp_path / "config.yml").write_text(json.dumps(settings))
    (tmp_path / "token").write_text(json.dumps({"token": token_for(certificate, key, "secure")}))
    (tmp_path / "httpd.conf").write_text(f"/:{USER}:{PASSWORD}\n")
    RegistryFiles(tmp_path, address).add("secure:1", BUSYBOX, HELLO)
    image, auth = f"{address}/secure:1", credentials(address=address)
    with (
        serving(server, 5443, "docker-registry", "serve", str(tmp_path / "config.yml")),
        serving(server, 5001, "busybox", "httpd", "-f", "-p5001", f"-h{tmp_path}", f"-c{tmp_path}/httpd.conf"),
    ):
        assert "certificate signed by unknown authority" in run(cluster, image, "true", "w1", auth)
        trusted = cluster.host("w1").path(f"/etc/docker/certs.d/{address}")
        trusted.mkdir(parents=True)
        (trusted / "ca.crt").write_bytes(certificate)
        assert "unauthorized" in run(cluster, image, "true", "w1", credentials("hunter2", address))
        assert run(cluster, image, "cat /hello", "w1", auth) == "world"


def test_image_of_the_cluster_runs_and_is_deleted_with_its_layers(cluster: Cluster) -> None:
    image, worker = push(cluster, "shop/web", runnable(layer(("own", b"stored")))), cluster.host("w1")
    assert run(cluster, image, "cat /own", "w1", "") == "stored"
    assert "pyswarm.invalid/shop/web" in images_of(worker)
    assert "127.0.0.1" not in images_of(worker)

    def is_deleted() -> bool:
        cluster.api("m1").post("/pyswarm/images/prune", {"MinAge": 0, "Keep": 0})
        return not list(worker.disk.glob("pyswarm/native/images/root/overlay/*/diff/own"))

    assert list(worker.disk.glob("pyswarm/native/images/root/overlay/*/diff/own"))
    wait_for("the node deletes the layer", is_deleted, timeout=150)


def test_native_leader_fills_the_cache_for_both_kinds_of_node(cluster: Cluster, registry: RegistryFiles) -> None:
    check = {"Test": ["CMD", "touch", "/checked"], "Interval": 10**8}
    digest = registry.add("cached:1", BUSYBOX, HELLO, compression="zstd", Healthcheck=check)["digest"]
    image, script = f"{ADDRESS}/cached:1@{digest}", "until [ -e /checked ]; do sleep 0.1; done; cat /hello"
    cluster.pyswarm("m1", "update", "--image-cache", "on")
    assert [run(cluster, image, script, node) for node in ("w1", "w2")] == ["world", "world"]
    assert "cannot be pulled" in run(cluster, image, script, "w2", credentials("hunter2"))
    assert "/cached" not in images_of(cluster.host("m1")), "the leader keeps no private image"
    cluster.pyswarm("m1", "update", "--image-cache", "off")


def test_builds_need_an_engine_on_the_client(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM busybox\nCOPY Dockerfile /\nCMD sleep 1000\n")
    (tmp_path / "compose.yml").write_text("services: {web: {build: ., stop_grace_period: 0s, deploy: {mode: global}}}")
    deploy = ("stack", "deploy", "--detach=false", "-c", str(tmp_path / "compose.yml"), "shop")
    refused = cluster.host("m1").run("pyswarm", *deploy, check=False)
    assert b"there is none on m1, which uses the native executor" in refused.stderr
    refused = cluster.host("m1").run("pyswarm", "image", "push", "busybox", check=False)
    assert b"run this command on a machine whose Docker Engine has busybox" in refused.stderr
    sockets = (cluster.host("m1").path(DEFAULT_SOCKET), cluster.host("w2").path(ENGINE_SOCKET))
    command = (PYSWARM, "--host", f"unix://{sockets[0]}", *deploy)
    subprocess.run(command, env=os.environ | {"DOCKER_HOST": f"unix://{sockets[1]}"}, check=True)
    cluster.wait_running("shop_web", 3)
    cluster.pyswarm("m1", "stack", "rm", "shop")
