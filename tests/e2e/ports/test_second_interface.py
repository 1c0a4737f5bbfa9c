"""The manual's rules let a published port respond on an interface that is routed by source."""

import re
import sys

import pytest

from tests.support.lab.cluster import LONG_HEARTBEAT, new_hosts
from tests.support.servers.versions import PROJECT
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]
SECOND_UPLINK = """
unshare --net sleep 600 >/dev/null 2>&1 &
echo $! >/run/client.pid
while [ "$(readlink /proc/$!/ns/net)" = "$(readlink /proc/$$/ns/net)" ]; do sleep 0.1; done
ip link add eth1 type veth peer name far netns $!
ip address add 198.51.100.7/24 dev eth1
ip link set eth1 up
echo 2 >/proc/sys/net/ipv4/conf/eth1/rp_filter
nsenter -t $! -n sh -c 'ip address add 198.51.100.1/24 dev far; ip address add 203.0.113.9 dev far; ip link set far up'
ip route add default via 198.51.100.1 table 100
ip rule add from 198.51.100.7 lookup 100
ip link add first type veth peer name nowhere
ip link set first arp off up
ip link set nowhere arp off up
ip route add 203.0.113.0/24 dev first
"""
"""A client behind eth1. The main table sends its packets to a dead end, so that none leaves the host."""
GET = """
import http.client
connection = http.client.HTTPConnection("198.51.100.7", 8080, 3, ("203.0.113.9", 0))
connection.request("GET", "/")
print(connection.getresponse().read().decode())
"""


def test_port_responds_on_the_second_interface_only_with_the_manuals_rules() -> None:
    section = (PROJECT / "docs/reference/networks.md").read_text().partition("### A second interface")[2]
    rules = re.findall(r"(?m)^    (.+)", section.partition("\n## ")[0])
    with new_hosts(managers=1, workers=1) as cluster:
        cluster.start_daemons("m1", "w1")
        cluster.form(*LONG_HEARTBEAT)
        m1 = cluster.host("m1")
        cluster.serve("web", 2, 8080)
        assert len({task["NodeID"] for task in cluster.wait_running("web", 2)}) == 2
        cluster.answers(m1, 8080, 2)
        m1.run("sh", "-ec", SECOND_UPLINK)

        def get() -> bytes:
            as_client = 'nsenter -t "$(cat /run/client.pid)" -n "$@"'
            return m1.run("sh", "-c", as_client, "sh", sys.executable, "-c", GET, check=False).stdout.strip()

        assert not get()
        m1.run("sh", "-ec", "\n".join(rules))
        responses: set[bytes] = set()

        def have_both_responded() -> bool:
            responses.add(get())
            return len(responses - {b""}) == 2

        wait_for("the tasks of both nodes respond", have_both_responded)
        cluster.answers(m1, 8080, 2)
