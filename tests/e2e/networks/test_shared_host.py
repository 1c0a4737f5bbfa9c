"""Nodes share their hosts with other programs. docs/reference/hosts.md lists all that they take."""

import re
from fnmatch import fnmatch
from pathlib import Path

import pytest

from manager.allocator.networks import FIRST_VNI
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import PLAIN_NETWORKS, Cluster, fetch, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(600)]

MANUAL = Path(__file__).parents[3] / "docs/reference/hosts.md"
KINDS = {
    # The first words of a row in the manual's table, and the command that lists such things.
    "ports": "ss -Hlntu | awk '$5 !~ /^127.0.0.11:/ { sub(/.*:/, x, $5); print $5 }'",
    "interfaces": "ls /sys/class/net",
    "routes": "ip -Numeric rule | sed 's/:.*lookup /\\n/'; ip -N -4 route show table all | grep -Po 'proto \\K\\d+'",
    "firewall": "nft list tables | cut -d' ' -f3; iptables-save | grep -Po '^:\\K\\S+'",
    "settings": "sysctl -a 2>/dev/null | grep -E '^(net|vm|fs)' | grep -vE '[.](psw|pvx|pwg|veth|pyswarm-)[^.]*[.]' "
    "| grep -vE '^fs.*(-nr|-state)|^fs.quota|nf_conntrack_count|fastopen_key' | tr -d ' '",
    "names": "docker network ls --format {{.Name}}; docker ps -a --format {{.Names}}; ip netns | cut -d' ' -f1",
    "folders": "ls -d /run/*",
}
OF_THE_SYSTEM = ("2", "OUTPUT", "/run/netns", "/run/xtables.lock", "/run/mount", "/run/runc", "/run/crun", "/run/lock")
"""The kernel's routing protocol, a chain that comes with its table, and the folders of the system's programs."""
SSHD = (
    "mkdir -p /run/sshd; ssh-keygen -qN '' -t ed25519 -f /run/host_key <<<y >/dev/null; "
    "/usr/sbin/sshd -f /dev/null -h /run/host_key -p 2022 -o PidFile=/run/sshd.pid -o AuthorizedKeysFile=none"
)
HTTPD = "mkdir -p /run/www; echo host >/run/www/index.html; busybox httpd -p 8200 -h /run/www"
VNI = "com.docker.network.driver.overlay.vxlanid_list"
IDLE = ("--stop-grace-period=1s", "busybox", "sleep", "100000")
ON_M1 = ("--constraint", "node.hostname==m1")


def taken(host: Host) -> dict[str, set[str]]:
    return {kind: set(shell(host, f"{command}; true").split()) for kind, command in KINDS.items()}


def listed(kind: str) -> list[str]:
    """Return the patterns in the row of the manual's table. Words in capitals stand for any text."""
    (row,) = re.findall(rf"^\| {kind}\b[^|]*\|([^|]*)\|", MANUAL.read_text(), re.MULTILINE)
    return [re.sub(r"\b(SERVICE|SLOT|TASK)\b", "*", name) for name in re.findall("`(.+?)`", row)]


def shell(host: Host, script: str) -> str:
    return host.run("bash", "-c", script).stdout.decode()


def status(cluster: Cluster) -> str:
    return " ".join(cluster.pyswarm("m1", "status", check=False).split())


def wait_for_status(cluster: Cluster, text: str) -> None:
    wait_for(f"`status` shows {text!r}", ignoring_errors(lambda: text in status(cluster)))


def is_bound(host: Host, port: int) -> bool:
    return bool(shell(host, f"ss -Hlnt sport = {port}"))


def is_free(host: Host, port: int) -> bool:
    """Return whether no program has the port, and the kernel forwards none of its clients."""
    return not is_bound(host, port) and not fetch(host.address, port)


def stop(host: Host, port: int) -> None:
    """End the server that this test has started on the port."""
    shell(host, f"kill $(ss -Hlntp sport = {port} | grep -Po 'pid=\\K\\d+' | sort -u)")
    wait_for(f"port {port} is free", lambda: not is_bound(host, port))


def publish_another_port(cluster: Cluster, port: int) -> None:
    """Wait until the relay of w1 has had the chance to take all free ports."""
    cluster.pyswarm("m1", "service", "update", "--detach", "--publish-add", f"{port}:80", "probe")
    wait_for(f"w1 serves port {port}", lambda: fetch(cluster.host("w1").address, port))


def test_nodes_take_only_what_the_manual_lists() -> None:
    with new_hosts(managers=1, workers=1, native=["w1"]) as cluster:
        before = {host.name: taken(host) for host in cluster.hosts}
        cluster.form()
        cluster.pyswarm("m1", "network", "create", "back")
        cluster.pyswarm("m1", "network", "create", "--opt", "encrypted=false", "plain")
        flags = ("--network", "back", "--network", "plain", "--replicas-max-per-node", "1", "--dns", "127.0.0.11")
        cluster.serve("web", 2, 8080, "m1", *flags)
        unlisted = set()
        for host in cluster.hosts:
            assert cluster.answers(host, 8080, 2)
            for kind, names in taken(host).items():
                allowed = (*listed(kind), *OF_THE_SYSTEM, "8080")
                new = (name.partition("=")[0] for name in names - before[host.name][kind])
                unlisted |= {(host.name, kind, name) for name in new if not any(fnmatch(name, p) for p in allowed)}
        assert unlisted == set()

        for task in cluster.running("web"):
            script = "nslookup -type=a unknown; grep Udp: /proc/net/snmp | tail -1"
            *lookup, counters = cluster.pyswarm("m1", "exec", task["ID"], "sh", "-c", script).strip().splitlines()
            assert "SERVFAIL" in " ".join(lookup)
            assert int(counters.split()[4]) < 20, "the resolver has sent the query to itself"


def test_servers_of_a_host_keep_their_ports_until_they_are_handed_over() -> None:
    with new_hosts(managers=1, workers=1) as cluster:
        w1 = cluster.host("w1")
        cluster.form(hosts=[cluster.host("m1")])
        cluster.serve("probe", 1, 8300, "m1", *ON_M1)
        cluster.serve("git", 1, 2022, "m1", *ON_M1, "--publish", "8200:80")
        shell(w1, f"{SSHD}; {HTTPD}")
        cluster.join("w1", "worker")
        wait_for_status(cluster, "port 2022 cannot be served: it is kept for the SSH server")
        wait_for_status(cluster, "port 8200 cannot be served: it is kept for busybox")
        assert fetch(w1.address, 8200).strip() == "host"
        volume = ("--constraint=node.hostname==w1", "--mount=source=data,target=/data")
        cluster.pyswarm("m1", "service", "create", "--name=db", *volume, *IDLE)
        cluster.pyswarm("m1", "exec", "db", "sh", "-c", "echo kept >/data/file; sync")

        cluster.pyswarm("m1", "service", "update", "--detach", "--publish-rm", "80", "git")
        refusal = cluster.pyswarm("m1", "service", "update", "--detach", "--publish-add", "2022:80", "git", check=False)
        assert "port 2022 is that of the SSH server of node w1" in refusal
        cluster.pyswarm("m1", "service", "rollback", "--detach", "git")
        wait_for_status(cluster, "port 8200 cannot be served")

        stop(w1, 8200)
        stop(w1, 2022)
        publish_another_port(cluster, 8301)
        assert is_free(w1, 8200)
        assert is_free(w1, 2022)

        w1.poweroff()
        w1.poweron()  # pyswarm starts before the servers
        cluster.wait_ready(2)
        publish_another_port(cluster, 8302)
        assert is_free(w1, 8200)
        assert is_free(w1, 2022)
        shell(w1, f"{SSHD}; {HTTPD}")
        assert fetch(w1.address, 8200).strip() == "host"

        (command,) = set(re.findall("`pyswarm (node update --take-port 8200 .+?)`", status(cluster)))
        cluster.pyswarm("m1", *command.split())
        wait_for_status(cluster, "port 8200 cannot be served: another program on this node uses it")
        assert fetch(w1.address, 8200).strip() == "host"
        shell(w1, "kill $(ss -Hlntp sport = 8200 | grep -Po 'pid=\\K\\d+')")
        wait_for("the task has the port", lambda: fetch(w1.address, 8200).strip() not in ("", "host"))
        wait_for("`status` drops the port", lambda: "8200 cannot" not in status(cluster))
        assert "port 2022 cannot be served" in status(cluster)
        cluster.wait_running("db", 1)
        assert cluster.pyswarm("m1", "exec", "db", "cat", "/data/file").strip() == "kept"


def test_foreign_vxlan_device_is_named_and_avoided() -> None:
    with new_hosts(managers=1, workers=1) as cluster:
        w1 = cluster.host("w1")
        cluster.form(PLAIN_NETWORKS, hosts=[cluster.host("m1")])
        cluster.serve("web", 1, 8080, "m1", *ON_M1)  # so the leader cannot replace the ingress network
        for name, vni in (("vxlan.calico", 4096), ("vxlan.other", FIRST_VNI), ("vxlan.next", FIRST_VNI + 1)):
            shell(w1, f"ip link add {name} up type vxlan id {vni} dstport 4789 dev eth0")
        assert "the VXLAN device vxlan.other" in cluster.pyswarm("w1", "check", "--no-encrypt-networks", check=False)

        cluster.start_daemons("w1")
        joined = cluster.pyswarm("w1", "join", "--token", cluster.token("worker"), cluster.host("m1").address)
        assert "the device vxlan.other of another program has its VXLAN id" in joined
        wait_for_status(cluster, "vxlan.other")
        cluster.pyswarm("m1", "network", "create", "back")
        cluster.pyswarm("m1", "service", "create", "--name=idle", "--mode=global", "--network=back", *IDLE)
        cluster.wait_running("idle", 2)
        shown = (joined, status(cluster), *(cluster.pyswarm(name, "info") for name in ("m1", "w1")))
        assert not [text for text in shown if "firewall" in text]

        cluster.pyswarm("m1", "service", "rm", "web")
        cluster.pyswarm("m1", "network", "rm", "ingress", input=b"y\n")
        wait_for("a new ingress network", ignoring_errors(lambda: create_ingress(cluster)))
        cluster.serve("web", 1, 8080, "m1", "--constraint", "node.hostname==w1")
        assert cluster.answers(cluster.host("m1"), 8080, 1)
        wait_for("`status` drops the device", lambda: "vxlan.other" not in status(cluster))
        assert len(shell(w1, "ip -oneline link show type vxlan | grep vxlan[.]").splitlines()) == 3


def create_ingress(cluster: Cluster) -> bool:
    cluster.pyswarm("m1", "network", "create", "--ingress", "ingress", check=False)
    networks = [item for item in cluster.api("m1").get("/networks") if item["Ingress"]]
    return any(item["Options"].get(VNI) not in (None, str(FIRST_VNI)) for item in networks)
