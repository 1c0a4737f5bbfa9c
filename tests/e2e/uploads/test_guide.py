"""Follows the guide for uploads, with a real S3 server.

The hosts' kernel may lack NFS, so a folder that all hosts see stands in for the share. test_nfs.py has real NFS.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.guides import DOMAIN, Reader
from tests.support.lab.cluster import CONFIG, Cluster, new_hosts
from tests.support.lab.failover import BASES, OUTSIDE
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.lab.shop import steady_requests
from tests.support.servers.pebble import run_pebble
from tests.support.servers.s3 import GUIDE_KEYS, Bucket, run_s3
from tests.support.system.ssh import Laptop

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.programs("micromamba"), pytest.mark.timeout(1800)]

_, FLASK_BASE = BASES
NOBODY = 65534
UPLOADS = f"https://{DOMAIN}/uploads"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    build_images(FLASK_BASE)
    with new_hosts(1, 1) as cluster:
        load_images(cluster, {host.name: [FLASK_BASE] for host in cluster.hosts})
        for host in cluster.hosts:
            host.run("docker", "tag", "flask-base", "debian:12-slim")
        cluster.form()
        yield cluster


@pytest.fixture
def bucket(cluster: Cluster) -> Iterator[Bucket]:
    with run_s3(OUTSIDE, "uploads") as bucket:
        yield bucket


@pytest.fixture
def share(cluster: Cluster) -> Path:
    folder = CONFIG.root / "share"
    folder.mkdir()
    shutil.chown(folder, NOBODY)
    return folder


@pytest.fixture
def reader(cluster: Cluster, bucket: Bucket, share: Path, tmp_path: Path) -> Iterator[Reader]:
    laptop, m1 = Laptop(tmp_path), cluster.host("m1")
    with run_pebble(OUTSIDE) as pebble, laptop.sshd(m1) as server:
        reader = Reader(laptop, pebble, [m1.address], timeout=240)
        reader.shop = Path(shutil.copytree(EXAMPLES / "uploads", laptop.folder / "uploads"))
        reader.replacements |= GUIDE_KEYS | {
            "https://s3.example.com": bucket.url,
            "standby: 5m": "standby: 10s",
            "type: nfs": "type: none",
            "addr=192.0.2.50,nfsvers=4.1,hard": "bind",
            ':/uploads"\n': f'{share}"\n',
            "run --build": "run --build --resolve-image never",
            "pyswarm stack deploy": "pyswarm stack deploy --resolve-image never",
        }
        reader.do(f"pyswarm context create lab {server.url} && pyswarm context use lab")
        reader.do(f"pyswarm router update {reader.replacements['--acme-accept-terms']}")
        yield reader


def nodes_of_replicas(cluster: Cluster) -> list[str]:
    names = {node["ID"]: name for name, node in cluster.nodes().items()}
    return sorted(names[task["NodeID"]] for task in cluster.wait_running("shop_web", 2))


def test_guide_works_as_written(cluster: Cluster, reader: Reader, bucket: Bucket, share: Path) -> None:
    m1, w1 = cluster.hosts

    reader.follow("uploads", {}, sections=("1.",))
    assert len(set(nodes_of_replicas(cluster))) == 1
    if nodes_of_replicas(cluster) == ["m1", "m1"]:
        reader.do("pyswarm volume move --to w1 shop_uploads")
    reader.repeat(f"curl -sf {UPLOADS}/cat.txt")
    with steady_requests(m1.address, host=DOMAIN, path="/uploads/cat.txt") as requests:
        reader.do("echo '# a change' >>app.py && pyswarm stack deploy --resolve-image never")
        requests.wait_for("a cat")
    assert requests.failures == []
    assert nodes_of_replicas(cluster) == ["w1", "w1"]

    reader.repeat("pyswarm volume ls | grep 'shop_uploads .* ago'")
    w1.poweroff()
    reader.repeat("pyswarm node ls | grep 'w1 .*Down'")
    reader.follow("uploads", {}, sections=("If that server is lost",))
    assert nodes_of_replicas(cluster) == ["m1", "m1"]
    cluster.dev("poweron", "w1")
    cluster.wait_ready(2)

    reader.follow("uploads", {}, sections=("2.",))
    assert nodes_of_replicas(cluster) == ["m1", "w1"]
    assert (share / "cat.txt").read_text() == "a cat\n"
    reader.do("pyswarm volume rm shop_uploads")

    with steady_requests(m1.address, host=DOMAIN, path="/uploads/cat.txt") as requests:
        reader.follow("uploads", {}, sections=("3.",))
        requests.wait_for("a cat")
    assert requests.failures == []
    reader.do(f"echo 'a dog' | curl -sf -T - {UPLOADS}/dog.txt")
    assert {file.name: file.read_text() for file in bucket.folder.iterdir()} == {
        "cat.txt": "a cat\n",
        "dog.txt": "a dog\n",
    }
