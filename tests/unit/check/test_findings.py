"""Tests how `pyswarm check` judges facts about a machine and its connection to another node."""

import pytest

from core.clock import SECOND
from core.linux.filesystems import Usage
from pyswarm.tools.check.findings import (
    RELAY,
    Finding,
    Listener,
    Port,
    Reply,
    Status,
    clock_finding,
    engine_findings,
    inode_findings,
    manager_ports,
    port_findings,
    reply_findings,
    space_findings,
    sync_finding,
    vxlan_findings,
)
from worker.network.foreign_objects import VxlanDevice

ENGINE = {"ServerVersion": "26.1.5+dfsg1", "CgroupVersion": "2", "MemoryLimit": True}
VXLAN = Port("UDP", 4789)
MANAGER, JOINING = manager_ports()
PORTS = (MANAGER, RELAY, VXLAN)
OPEN, REFUSED, SILENT, UNREACHABLE = Reply
OK, WARNING, ERROR, UNKNOWN = Status


@pytest.mark.parametrize(
    ("info", "status", "text"),
    [
        (ENGINE, OK, "Docker Engine 26.1.5"),
        ({}, ERROR, "run `systemctl start docker`"),
        ({"ServerVersion": "20.10.24"}, OK, "Docker Engine 20.10.24"),
        ({"ServerVersion": "19.03.15"}, ERROR, "19.03.15 is too old: install 20.10 or later"),
        ({"ServerVersion": "dev"}, OK, "Docker Engine dev"),
    ],
)
def test_engine_must_answer_and_be_recent(info, status, text):
    finding = next(engine_findings(info))
    assert (finding.check, finding.status) == ("engine", status)
    assert text in finding.details


def test_engine_from_the_snap_is_an_error():
    finding = next(engine_findings({**ENGINE, "DockerRootDir": "/var/snap/docker/common/var-lib-docker"}))
    assert (finding.status, "`snap remove docker`" in finding.details) == (ERROR, True)


def test_cgroups_without_memory_and_process_limits_cause_a_warning():
    assert list(engine_findings(ENGINE))[1:] == [Finding("cgroups", OK, "version 2")]
    _, cgroups = engine_findings({**ENGINE, "MemoryLimit": False, "PidsLimit": False})
    assert cgroups.status is WARNING
    assert "no memory and no process limits" in cgroups.details


def test_ports_are_ok_if_only_pyswarm_uses_them():
    listeners = [
        Listener(MANAGER, 10, ("/opt/pyswarm/bin/python3", "/usr/local/bin/pyswarm", "daemon")),
        Listener(RELAY, 11, ("python3", "-P", "-m", "ingress.relay", "--control", "/var/lib/pyswarm/relay.sock")),
        Listener(Port("TCP", 22), 12, ("sshd",)),
        Listener(Port("UDP", MANAGER.number), 13, ("other",)),
    ]
    (finding,) = port_findings(PORTS, listeners)
    assert finding.status is OK


@pytest.mark.parametrize(
    ("port", "command", "status", "text"),
    [
        (MANAGER, ("nginx", "-g"), WARNING, "(see `systemctl status 7`), or choose another port with --listen-addr"),
        (MANAGER, ("/usr/sbin/dockerd",), WARNING, "`pyswarm migrate --help`"),
        (RELAY, ("nginx",), ERROR, "nginx (process 7) uses port TCP 7947: stop the program's service"),
        (VXLAN, (), ERROR, "an unknown program (process 7) uses port UDP 4789"),
    ],
    ids=["manager", "Docker Swarm", "relay", "no command line"],
)
def test_port_of_another_program_is_reported(port, command, status, text):
    (finding,) = port_findings(PORTS, [Listener(port, 7, command)])
    assert finding.status is status
    assert text in finding.details


def test_vxlan_device_on_the_port_is_named_and_is_an_error_if_it_has_all_ids():
    devices = [
        VxlanDevice("calico", 4096, 4789, False),
        VxlanDevice("ovs", 0, 4789, True),
        VxlanDevice("far", 0, 9, True),
    ]
    found = [(finding.status, finding.details.split()[3]) for finding in vxlan_findings(PORTS, devices)]
    assert found == [(OK, "calico"), (ERROR, "ovs")]


def test_lack_of_inodes_is_reported():
    found = inode_findings({"/btrfs": Usage(0, 0), "/a": Usage(50, 50), "/b": Usage(90, 10), "/c": Usage(100, 0)})
    assert [finding.status for finding in found] == [WARNING, ERROR]


def test_small_disk_and_slow_disk_are_reported():
    found = space_findings({"/a": 5 << 30, "/b": 500 << 20, "/c": 5 << 20})
    assert [finding.status for finding in found] == [OK, WARNING, ERROR]
    assert sync_finding("/a", 0.002) == Finding("disk", OK, "an fsync in /a takes 2.0 ms")
    assert sync_finding("/a", 0.2).status is WARNING


@pytest.mark.parametrize(
    ("difference", "status", "text"),
    [
        (-SECOND, OK, "less than 5 s"),
        (90 * SECOND + 5, WARNING, "this clock is 1m30s behind the clock of m1: run `timedatectl set-ntp true`"),
        (-7200 * SECOND, ERROR, "this clock is 2h0m0s ahead of the clock of m1"),
    ],
)
def test_clock_is_compared_with_the_manager(difference, status, text):
    finding = clock_finding("m1", difference)
    assert finding.status is status
    assert text in finding.details


@pytest.mark.parametrize(
    ("replies", "statuses"),
    [
        ((OPEN, OPEN, OPEN, SILENT), (OK, OK, OK, UNKNOWN)),
        ((REFUSED, REFUSED, OPEN, SILENT), (OK, OK, OK, UNKNOWN)),
        ((REFUSED, REFUSED, REFUSED, REFUSED), (OK, OK, OK, OK)),
        ((REFUSED, REFUSED, REFUSED, SILENT), (OK, OK, OK, ERROR)),
        ((OPEN, REFUSED, SILENT, REFUSED), (OK, ERROR, ERROR, ERROR)),
        ((UNREACHABLE, SILENT, SILENT, SILENT), (ERROR, ERROR, ERROR, ERROR)),
    ],
    ids=["manager", "worker", "no pyswarm yet", "firewall, no pyswarm yet", "firewall of a manager", "unreachable"],
)
def test_replies_show_which_ports_are_closed(replies, statuses):
    found = reply_findings("m1", dict(zip((MANAGER, JOINING, RELAY, VXLAN), replies, strict=True)))
    assert tuple(finding.status for finding in found) == statuses
