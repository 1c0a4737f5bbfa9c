"""Images that the lab's cluster stores, and what its hosts have of them."""

import io
import json
import tarfile
from pathlib import Path
from typing import Any

from core.docker.oci import digest_of
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR
from pyswarm.tools.dev.host import Host
from pyswarm.tools.dev.image import built_from_busybox
from tests.support.data.pushes import Build, build_of
from tests.support.lab.cluster import HOST_NETWORK, Cluster
from tests.support.waiting import wait_for

BUSYBOX = built_from_busybox()


def layer_of(name: str, data: bytes) -> bytes:
    """Return a layer with one file."""
    archive, member = io.BytesIO(), tarfile.TarInfo(name)
    member.size = len(data)
    with tarfile.open(fileobj=archive, mode="w") as writing:
        writing.addfile(member, io.BytesIO(data))
    return archive.getvalue()


def runnable(*layers: bytes) -> Build:
    return build_of(BUSYBOX, *layers)


def push(cluster: Cluster, name: str, build: Build, manager: str = "m1") -> str:
    """Store the image, wait for all of its copies, and return its reference."""
    api = cluster.api(manager)
    for digest in api.post("/pyswarm/blobs/missing", {"Digests": list(build.blobs)})["Missing"]:
        api.put(f"/pyswarm/blobs/{digest}", [build.blobs[digest]], {})
    reference = str(api.post("/pyswarm/images", {"Name": name, "Manifest": build.digest})["Reference"])
    wait_for("all copies exist", lambda: (image := inspect(cluster, reference))["Copies"] == image["WantedCopies"])
    return reference


def inspect(cluster: Cluster, reference: str) -> Any:
    return cluster.api("m1").get(f"/pyswarm/images/{reference}")


def run_service(cluster: Cluster, name: str, image: str, *flags: str) -> None:
    """Create a service that sleeps, and wait until it runs."""
    flags = (*HOST_NETWORK, "--stop-grace-period", "0s", "--restart-delay", "0s", *flags)
    cluster.pyswarm("m1", "service", "create", "--quiet", "--name", name, *flags, image, "sleep", "1000")


def blobs_folder(host: Host) -> Path:
    return host.path(f"{DEFAULT_STATE_DIR}/blobs")


def blob_file(host: Host, data: bytes) -> Path:
    return blobs_folder(host) / digest_of(data).removeprefix("sha256:")


def engine_images(host: Host) -> set[str]:
    """Return the names in the host's engine, with tags or digests."""
    rows = map(json.loads, host.run("docker", "images", "--digests", "--format", "{{json .}}").stdout.splitlines())
    return {f"{row['Repository']}:{row['Tag']}" for row in rows} - {"busybox:latest"}


def received(host: Host) -> int:
    """Return the bytes that the host has received from the network since its boot."""
    return int(host.path("/sys/class/net/eth0/statistics/rx_bytes").read_text())
