"""Images that check their own files, and power cuts at the moments at which a node's store is not synced."""

import hashlib
import io
import json
import os
import signal
import tarfile
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from random import Random

from core.docker import oci
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR
from pyswarm.tools.dev import Host
from tests.support.data.pushes import Build
from tests.support.lab.cluster import HOST_NETWORK, Cluster, ignoring_errors
from tests.support.lab.stored_images import push, runnable
from tests.support.system.namespaces import thread_in
from tests.support.waiting import wait_for

REGISTRY = "127.0.0.1:5000"
DISK = 2 << 30


def archive_of(files: Mapping[str, bytes]) -> bytes:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as writing:
        for name, data in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            writing.addfile(member, io.BytesIO(data))
    return archive.getvalue()


def checked_files(name: str, count: int = 50, version: int = 0) -> dict[str, bytes]:
    """Return files for the folder /NAME, and /NAME/sums with their checksums."""
    rng = Random(f"{name}{version}")
    files = {f"{name}/{number}": rng.randbytes(rng.randint(1, 8000)) for number in range(count)}
    sums = "".join(f"{hashlib.md5(data).hexdigest()}  /{path}\n" for path, data in files.items())
    return files | {f"{name}/sums": sums.encode()}


def checked_layer(name: str, count: int = 50) -> bytes:
    return archive_of(checked_files(name, count))


def check_of(*names: str) -> str:
    """Return a shell command that fails unless the files of `checked_files` are intact."""
    return " && ".join(f"test -s /{name}/sums && md5sum -cs /{name}/sums" for name in names) or "true"


def check_image(cluster: Cluster, host: Host, image: str, *names: str, mount: str = "") -> None:
    """Fail unless the first task from the image finds these layers intact."""
    flags = ("--detach", "--no-resolve-image", "--restart-condition=none", f"--constraint=node.hostname=={host.name}")
    mode = "--mode=global"  # it gets another task if the manager notices the cut only now
    create = (
        "service",
        "create",
        "--name=check",
        mode,
        *HOST_NETWORK,
        *flags,
        *([f"--mount={mount}"] if mount else []),
    )
    cluster.pyswarm("m1", *create, image, "sh", "-c", check_of(*names))
    try:
        states = ("complete", "failed", "rejected")
        (status,) = wait_for(
            "the task ends", lambda: [t["Status"] for t in cluster.tasks("check") if t["Status"]["State"] in states]
        )
        assert status["State"] == "complete", status
    finally:
        cluster.pyswarm("m1", "service", "rm", "check")


def saved(build: Build, name: str) -> bytes:
    """Return the image as an archive for `docker load`."""
    manifest = json.loads(build.blobs[build.digest])
    config, *layers = (blob["digest"][7:] for blob in (manifest["config"], *manifest["layers"]))
    listed = json.dumps([{"Config": config, "Layers": layers, "RepoTags": [name]}]).encode()
    return archive_of({"manifest.json": listed} | {digest[7:]: data for digest, data in build.blobs.items()})


@contextmanager
def registry_on(host: Host, build: Build, stalled: bytes = b"") -> Iterator[None]:
    """Serve the image under any name at REGISTRY. Never finish the blob `stalled`."""
    ended = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def handle(self) -> None:
            if self.rfile.peek(1).startswith(b"\x16"):  # containerd tries TLS until it gets this response
                self.rfile.read1()
                self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
            else:
                super().handle()

        def do_HEAD(self) -> bytes:
            digest = self.path.rpartition("/")[2]
            digest = digest if digest in build.blobs else build.digest
            self.send_response(200)
            self.send_header("Content-Type", oci.MANIFEST)
            self.send_header("Docker-Content-Digest", digest)
            self.send_header("Content-Length", str(len(build.blobs[digest])))
            self.end_headers()
            return build.blobs[digest]

        def do_GET(self) -> None:
            if (data := self.do_HEAD()) == stalled:
                ended.wait()
            else:
                with suppress(ConnectionError):
                    self.wfile.write(data)

        def log_message(self, *_: object) -> None:
            pass

    with thread_in(f"/proc/{host.pid}/ns/net") as thread:
        server = thread.submit(ThreadingHTTPServer, ("127.0.0.1", 5000), Handler).result()
    with server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield
        finally:
            ended.set()
            server.shutdown()


def layer_count(host: Host) -> int:
    """Return the number of complete layers in the host's store."""
    if host.native:
        listed = host.path(f"{DEFAULT_STATE_DIR}/native/images/root/overlay-layers/layers.json").read_text()
        return sum(not layer.get("flags") for layer in json.loads(listed))
    if not host.path("/etc/docker/daemon.json").exists():
        return len(list(host.path("/var/lib/docker/image/overlay2/layerdb/sha256").iterdir()))
    return host.run("ctr", "--namespace=moby", "snapshots", "list").stdout.count(b"Committed")


def suspend_daemon(cluster: Cluster, host: Host) -> None:
    """Keep the host's daemon from syncing anything before the next power cut."""
    os.kill(cluster.daemon(host.name), signal.SIGSTOP)


def cut_power(cluster: Cluster, host: Host) -> None:
    """Cut the host's power, and wait until it is back.

    The sync of one file commits the journal first, as any database would. That saves the names of all files, but not
    their data.
    """
    host.run("sh", "-c", "date > /srv/host/other && sync /srv/host/other")
    host.cut_power()
    host.poweron()
    state = ignoring_errors(lambda: cluster.api(host.name).get("/info")["Swarm"]["LocalNodeState"])
    wait_for(f"the daemon of {host.name} responds", lambda: cluster.api(host.name).is_up() and state() == "active")
    cluster.wait_ready(len(cluster.hosts))


def check_cut_in_a_pull(cluster: Cluster, host: Host) -> None:
    """Cut the power with a synced image, an unsynced one and half of a third. Tasks must find all of them intact."""
    program, stalled = host.image_program(), checked_layer("stalled")
    pulled, loaded = runnable(checked_layer("pulled"), stalled), runnable(checked_layer("loaded"))
    reference = push(cluster, "loaded", loaded)
    suspend_daemon(cluster, host)
    host.run(*program, "load", input=saved(runnable(checked_layer("kept")), f"{REGISTRY}/kept:1"))
    host.run("sync", "--file-system", "/srv/host")
    host.run(*program, "load", input=saved(loaded, f"{REGISTRY}/loaded:1"))
    before = layer_count(host)
    with registry_on(host, pulled, stalled):
        flags = "--tls-verify=false" if host.native else ""
        host.run("sh", "-c", f'"$@" pull {flags} {REGISTRY}/pulled >/dev/null 2>&1 &', "sh", *program)
        wait_for("the pull has unpacked its first layer", lambda: layer_count(host) > before)
        cut_power(cluster, host)

    with registry_on(host, pulled):
        check_image(cluster, host, f"{REGISTRY}/pulled", "pulled", "stalled")
    check_image(cluster, host, reference, "loaded")
    check_image(cluster, host, f"{REGISTRY}/kept:1", "kept")
