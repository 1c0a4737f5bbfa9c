"""How images reach the nodes, in a cluster that mixes the classic and the containerd image store.

m2 and w2 have the containerd store, and w1 is hardened. The managers hold the copies.
"""

import os
from collections.abc import Iterator

import pytest

from core.docker import oci
from core.docker.images import engine_name
from core.ports import IMAGE_PORTS
from tests.support.data.pushes import build_from, build_of
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts, port_in_use
from tests.support.lab.newer_engine import use_containerd_store
from tests.support.lab.stored_images import (
    BUSYBOX,
    blob_file,
    blobs_folder,
    engine_images,
    inspect,
    layer_of,
    push,
    received,
    run_service,
    runnable,
)
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

MB = 1_000_000


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(managers=3, workers=2, on_disk=True, hardened=["w1"]) as hosts:
        for name in ("m2", "w2"):
            use_containerd_store(hosts.host(name))
        hosts.form("--task-history-limit", "0")
        yield hosts


def on(node: str) -> tuple[str, str]:
    return "--constraint", f"node.hostname=={node}"


def file_in_task(cluster: Cluster, node: str, service: str, path: str) -> bytes:
    (container,) = cluster.containers(node, label=[f"com.docker.swarm.service.name={service}"])
    return cluster.host(node).run("docker", "exec", container, "cat", path).stdout


def remove_services_and_images(cluster: Cluster) -> None:
    for service in cluster.api("m1").get("/services"):
        cluster.pyswarm("m1", "service", "rm", service["ID"])
    wait_for("the containers are gone", lambda: not any(cluster.containers(h.name, all=True) for h in cluster.hosts))
    cluster.api("m1").post("/pyswarm/images/prune", {"MinAge": 0, "Keep": 0})
    for host in cluster.hosts:
        wait_for(f"{host.name} has no blobs", lambda host=host: not any(blobs_folder(host).glob("*")))
        # With the containerd store, `docker images` can fail while an image is being deleted.
        wait_for(f"the engine of {host.name} has no images", ignoring_errors(lambda host=host: not engine_images(host)))


def test_change_of_one_megabyte_sends_under_two_to_each_node(cluster: Cluster) -> None:
    remove_services_and_images(cluster)
    base = [layer_of(f"base{number}", os.urandom(66 * MB)) for number in range(3)]
    first = push(cluster, "shop/web", runnable(*base, layer_of("app", os.urandom(MB))))
    run_service(cluster, "web", first, "--mode", "global", "--update-parallelism", "0")
    for name in ("w1", "w2"):
        wait_for(f"{name} drops its blobs", lambda name=name: not os.listdir(blobs_folder(cluster.host(name))))

    before, changed = [received(host) for host in cluster.hosts], os.urandom(MB)
    second = push(cluster, "shop/web", runnable(*base, layer_of("app", changed)))
    cluster.pyswarm("m1", "service", "update", "--quiet", "--update-monitor", "1s", "--image", second, "web")
    amounts = {host.name: received(host) - start for host, start in zip(cluster.hosts, before, strict=True)}
    assert max(amounts.values()) < 2 * MB, amounts

    for host in cluster.hosts:
        assert file_in_task(cluster, host.name, "web", "/app") == changed
        assert host.run("docker", "ps", "--format", "{{.Image}}").stdout.decode().split() == [engine_name(second)]
        assert engine_images(host) == {engine_name(first), engine_name(second)}

    remove_services_and_images(cluster)


def test_node_fetches_only_its_platform_of_an_index(cluster: Cluster) -> None:
    foreign = build_of(layer_of("app", os.urandom(20 * MB)), architecture="s390x")
    builds = {"s390x": foreign, "amd64": runnable(layer_of("app", b"native"))}
    listed = [
        oci.descriptor(oci.MANIFEST, build.digest, len(build.blobs[build.digest]))
        | {"platform": {"os": "linux", "architecture": architecture}}
        for architecture, build in builds.items()
    ]
    blobs = (data for build in builds.values() for data in build.blobs.values())
    image = push(cluster, "index", build_from(oci.index_of(listed), blobs))
    for node in ("w1", "w2"):
        before = received(cluster.host(node))
        run_service(cluster, f"index-{node}", image, *on(node))
        assert file_in_task(cluster, node, f"index-{node}", "/app") == b"native"
        assert received(cluster.host(node)) - before < 10 * MB


@pytest.mark.parametrize("node", ["w1", "w2", "m1", "m2"])
def test_damaged_blob_is_fetched_from_another_holder(cluster: Cluster, node: str) -> None:
    content = os.urandom(MB)
    layer = layer_of("app", content)
    image = push(cluster, f"damaged/{node}", runnable(layer))
    files = [blob_file(cluster.host(name), layer) for name in ("m1", "m2")]
    for file in files:
        file.write_bytes(layer[::-1])
    run_service(cluster, f"damaged-{node}", image, *on(node))
    assert [task["Status"]["State"] for task in cluster.tasks(f"damaged-{node}")] == ["running"]
    assert file_in_task(cluster, node, f"damaged-{node}", "/app") == content
    if node.startswith("m"):
        assert blob_file(cluster.host(node), layer).read_bytes() == layer


@pytest.mark.parametrize("node", ["w1", "w2"])
def test_task_names_the_cause_if_all_copies_are_damaged(cluster: Cluster, node: str) -> None:
    layer = layer_of("app", os.urandom(MB))
    build = runnable(layer)
    image = push(cluster, f"lost/{node}", build)
    for name in ("m1", "m2", "m3"):
        blob_file(cluster.host(name), layer).write_bytes(layer[::-1])
    run_service(cluster, f"lost-{node}", image, "--detach", "--restart-condition", "none", *on(node))
    error = wait_for(
        "the task fails", lambda: "".join(t["Status"].get("Err", "") for t in cluster.tasks(f"lost-{node}"))
    )
    assert error.startswith(f"image {image} is not on this node and cannot be pulled: cannot fetch blob sha256:")
    wait_for("the leader knows", lambda: inspect(cluster, image)["Copies"] == 0)

    push(cluster, f"lost/{node}", build)
    cluster.pyswarm("m1", "service", "update", "--quiet", "--update-monitor", "1s", "--force", f"lost-{node}")
    cluster.wait_running(f"lost-{node}", 1)


def test_image_is_readable_only_by_its_nodes(cluster: Cluster) -> None:
    layer, w1, w2 = layer_of("secret", os.urandom(1000)), cluster.host("w1"), cluster.host("w2")
    build = runnable(layer)
    image = push(cluster, "private", build)
    run_service(cluster, "private", image, *on("w1"))
    url = f"http://127.0.0.1:{IMAGE_PORTS[0]}/v2/private/manifests/{build.digest}"
    as_user = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
    for prefix in (as_user, ("docker", "run", "--rm", "--network", "host", "busybox")):
        assert b"401 Unauthorized" in w1.run(*prefix, "busybox", "wget", "-O-", url, check=False).stderr
    assert b"Permission denied" in cluster.host("m1").run(*as_user, "ls", "/var/lib/pyswarm/blobs", check=False).stderr
    assert not blob_file(w2, layer).exists()
    assert engine_name(image) not in engine_images(w2)


def test_endpoint_uses_the_next_port_after_a_restart_if_its_port_is_taken(cluster: Cluster) -> None:
    image = push(cluster, "port", runnable(layer_of("app", b"port")))
    cluster.stop_daemon("w2")
    with port_in_use(cluster.host("w2"), IMAGE_PORTS[0]):
        cluster.start_daemons("w2")
        run_service(cluster, "port", image, *on("w2"))


def test_volume_moves_to_a_node_that_lacks_the_image(cluster: Cluster) -> None:
    image = push(cluster, "db", runnable(layer_of("app", b"db")))
    run_service(cluster, "db", image, "--mount", "source=data,target=/data", "--constraint", "node.role==worker")
    nodes = {node["ID"]: name for name, node in cluster.nodes().items()}
    (target,) = {"w1", "w2"} - {nodes[cluster.running("db")[0]["NodeID"]]}
    cluster.pyswarm("m1", "volume", "move", "data", "--to", target)
    assert nodes[cluster.wait_running("db", 1)[0]["NodeID"]] == target


@spoils_fixtures
def test_task_starts_from_the_engine_while_no_holder_has_the_image(cluster: Cluster) -> None:
    image = push(cluster, "cached", runnable(layer_of("app", b"cached")))
    run_service(cluster, "cached", image, *on("w1"))
    for name in ("m1", "m2", "m3"):
        blob_file(cluster.host(name), BUSYBOX).unlink()
    cluster.pyswarm("m1", "service", "scale", "cached=2")
    assert len(cluster.running("cached")) == 2
