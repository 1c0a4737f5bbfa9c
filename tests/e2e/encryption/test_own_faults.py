"""A node whose tunnel fails by its own fault. No command blames a firewall for it."""

import subprocess
import sys
import time
from pathlib import Path

import pytest

from core.model.tunnels import PORT
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, end, new_hosts
from tests.support.lab.containers import SERVER, containers
from tests.support.lab.encrypted_traffic import on_host
from tests.support.system.namespaces import udp_client
from tests.support.system.wireguard_handshake import initiation
from tests.support.waiting import wait_for
from worker.network.tunnel.keys import Keys
from worker.network.tunnel.plan import KeyPair

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

HOLD_PORT = (
    f"import socket, time; held = socket.socket(type=socket.SOCK_DGRAM); held.bind(('', {PORT})); time.sleep(600)"
)
NO_INITIATIONS = (
    f"table ip provider {{ chain out {{ type filter hook output priority 0; udp dport {PORT} @th,64,8 1 drop; }}; }}"
)
"""The host can only respond to handshakes, as if its peer were behind a NAT."""


def status(cluster: Cluster) -> str:
    return " ".join(cluster.pyswarm("m1", "status", check=False).split())


def key_of(host: Host) -> KeyPair:
    key = Keys(host.path(f"{DEFAULT_STATE_DIR}/tunnel.key"), b"").current
    assert key is not None
    return key


def test_program_on_the_tunnels_port_is_named() -> None:
    with new_hosts(1, 1, native=("m1", "w1")) as cluster:
        w1 = cluster.host("w1")
        cluster.form(hosts=[cluster.host("m1")])
        cluster.start_daemons("w1")
        with subprocess.Popen(w1.command(sys.executable, "-c", HOLD_PORT)) as holder:
            try:
                listed = wait_for("the port is in use", lambda: w1.run("ss", "-Hlunp", f"sport = {PORT}").stdout)
                pid = listed.decode().partition("pid=")[2].partition(",")[0]
                owner = f"{Path(sys.executable).name} (process {pid})"
                assert f"{owner} uses port UDP {PORT}" in cluster.pyswarm("w1", "check", check=False)
                join = ("join", "--token", cluster.token("worker"), cluster.host("m1").address)
                joined = cluster.pyswarm("w1", *join, check=False)
                assert f"{owner} uses the UDP port {PORT}" in joined
                wait_for("`status` names the program", lambda: f"{owner} uses the UDP port {PORT}" in status(cluster))
                assert "firewall" not in joined + status(cluster)
            finally:
                end(holder)
        cluster.wait_ready(2)
        wait_for("`status` drops the program", lambda: owner not in status(cluster))


def test_node_replaces_a_key_that_had_a_handshake_from_a_clock_that_was_ahead() -> None:
    with new_hosts(1, 1) as cluster:
        m1, w1 = cluster.hosts
        cluster.form(*LONG_HEARTBEAT)
        cluster.pyswarm("m1", "network", "create", "back")
        flags = ("--detach", "--name=server", "--mode=global", "--network=back", "--stop-grace-period=1s")
        cluster.pyswarm("m1", "service", "create", *flags, *SERVER)
        cluster.wait_running("server", 2)
        m1.run("nft", NO_INITIATIONS)
        old_key = key_of(w1)
        with on_host(w1, lambda: udp_client(m1.address, PORT)) as sock:
            sock.send(initiation(old_key, key_of(m1).public, int(time.time()) + 7200))
            sock.recv(2000)

        w1.poweroff()
        w1.poweron()
        w1.wait_for_engine()
        booted_at = time.monotonic()
        on_m1, on_w1 = containers(cluster, "server", 2)

        def is_repaired() -> bool:
            assert f"port {PORT}" not in status(cluster)
            return on_w1.ask(on_m1.id) == {on_m1.id}

        wait_for("the tunnel works again", is_repaired)
        print(f"the tunnel worked {time.monotonic() - booted_at:.0f} s after the boot")
        assert key_of(w1) != old_key

        m1.run("nft", f"add rule ip provider out udp sport {PORT} drop")
        w1.poweroff()
        w1.poweron()
        wait_for("`status` names a port that is closed", lambda: f"UDP port {PORT}" in status(cluster), 180)
