"""The guide's recipe with a VPN: the manager and a worker are behind different NATs, and w1 forwards between them."""

import hashlib
import os
import subprocess
from collections.abc import Iterator

import pytest

from core.model.tunnels import USERSPACE
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import PLAIN_NETWORKS, Cluster, new_hosts
from tests.support.lab.links import put_behind_nat
from tests.support.lab.stored_images import layer_of, push, runnable
from tests.support.system.apt import install
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

INTERFACE = "tailscale0"
ADDRESSES = {"m1": "100.64.0.1", "w1": "100.64.0.2", "w2": "100.64.0.3"}
SIZE = 20_000_000


def start_vpn(host: Host) -> str:
    """Create the interface, and return its public key."""
    script = f"""
        {USERSPACE} {INTERFACE} >/dev/null 2>&1 </dev/null
        wg genkey > /run/vpn.key
        wg set {INTERFACE} listen-port 41641 private-key /run/vpn.key
        ip address add {ADDRESSES[host.name]}/10 dev {INTERFACE}
        ip link set {INTERFACE} mtu 1280 up
        sysctl -qw net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.{INTERFACE}.send_redirects=0
        wg pubkey < /run/vpn.key
    """
    return host.run("sh", "-ec", script).stdout.decode().strip()


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    install(USERSPACE, USERSPACE)
    install("wg", "wireguard-tools")
    with new_hosts(1, 2) as cluster:
        m1, hub, w2 = cluster.hosts
        hub_key = start_vpn(hub)
        hub.run("iptables", "-I", "FORWARD", "-i", INTERFACE, "-o", INTERFACE, "-j", "ACCEPT")
        for host in (m1, w2):
            put_behind_nat(host)
            hub.run("wg", "set", INTERFACE, "peer", start_vpn(host), "allowed-ips", ADDRESSES[host.name])
            peer = ("allowed-ips", "100.64.0.0/10", "endpoint", f"{hub.address}:41641", "persistent-keepalive", "25")
            host.run("wg", "set", INTERFACE, "peer", hub_key, *peer)
        yield cluster


def test_large_transfers_pass_between_two_homes(cluster: Cluster) -> None:
    cluster.start_daemons(*ADDRESSES)
    cluster.pyswarm("m1", "init", PLAIN_NETWORKS, "--advertise-addr", INTERFACE)
    for name in ("w1", "w2"):
        flags = ("--token", cluster.token("worker"), "--advertise-addr", INTERFACE, f"{ADDRESSES['m1']}:2377")
        assert "WARNING" not in cluster.pyswarm(name, "join", *flags).partition("joined")[2]
    data = os.urandom(SIZE)
    digest = hashlib.md5(data).hexdigest()
    image = push(cluster, "files", runnable(layer_of("file", data)))
    cluster.pyswarm("m1", "network", "create", "back")
    create = ("service", "create", "--quiet", "--network=back", "--stop-grace-period=0s")
    server = ("--name=files", "--constraint=node.hostname==w2", "--publish=8080:80")
    cluster.pyswarm("m1", *create, *server, image, "httpd", "-f", "-h", "/")
    client = ("--name=db", "--constraint=node.hostname!=w1", "--mount=src=data,dst=/data")
    cluster.pyswarm("m1", *create, *client, "busybox", "sleep", "1000")

    for target in ("m1", "w2", "m1"):
        if not cluster.pyswarm("m1", "volume", "ls", "-q", f"--filter=node={target}"):
            cluster.pyswarm("m1", "volume", "move", "--to", target, "data")
        cluster.wait_running("db", 1)
        fetch = "test -e /data/file || wget -q -O /data/file http://files/file; md5sum /data/file"
        assert digest in cluster.pyswarm("m1", "exec", "db", "sh", "-c", fetch)
    from_outside = subprocess.check_output(["curl", "-fsS", f"http://{cluster.host('w1').address}:8080/file"])
    assert from_outside == cluster.host("m1").run("curl", "-fsS", "http://127.0.0.1:8080/file").stdout == data
    assert "mtu 1230" in cluster.pyswarm("m1", "exec", "db", "ip", "link")
    wait_for("no problem", lambda: "nothing needs attention" in cluster.pyswarm("m1", "explain", check=False))
