"""Judges facts about a machine and its connection to another node, and gives advice on each problem."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from core.clock import SECOND
from core.docker import engine_swarm
from core.executors import DOCKER_SNAP
from core.linux.filesystems import Usage
from core.linux.listening import Owner
from core.model import tunnels
from core.ports import DATA_PATH_PORT, JOINING_OFFSET, MANAGER_PORT, RELAY_PORT
from core.units import format_duration, format_size
from pyswarm.common import api
from worker.disks.trend import FULL
from worker.network import firewall_requirements
from worker.network.foreign_objects import VxlanDevice
from worker.network.rulesets import Ruleset

_OLDEST_ENGINE = (20, 10)
_LIMITS = {"MemoryLimit": "memory", "CpuCfsQuota": "CPU", "PidsLimit": "process"}
"""The engine's fields that say which limits the kernel supports."""
_SLOW_SYNC = 0.05
"""Seconds. A slower fsync causes a warning, because a manager syncs its log to disk before it accepts a change."""
_LITTLE_SPACE, _NO_SPACE = 1 << 30, 100 << 20
_CLOCK_WARNING, _CLOCK_ERROR = 5 * SECOND, 3600 * SECOND
"""If a node's clock is more than an hour behind, a new certificate is not valid yet."""
PROGRAMS = {
    "rsync": "moves of volumes, standby copies, and backups in the modes pause and stop",
    "restic": "backups and restores of volumes",
    "haproxy": "on a manager, routes",
}
"""Optional programs, with the features that need them."""


class Status(StrEnum):
    OK = "ok"
    WARNING = "warning"
    """The machine can join, but something may not work well."""
    ERROR = "error"
    UNKNOWN = "unknown"


class Finding(NamedTuple):
    check: str
    status: Status
    details: str
    """What was measured, or what is wrong and what to do."""


class Port(NamedTuple):
    protocol: str
    number: int

    def __str__(self) -> str:
        return f"{self.protocol} {self.number}"


RELAY = Port("TCP", RELAY_PORT)
TUNNEL = Port("UDP", tunnels.PORT)


class Listener(NamedTuple):
    """A process that listens on a port."""

    port: Port
    pid: int
    command: Sequence[str]


class Reply(StrEnum):
    """The response of a port on another node."""

    OPEN = "open"
    REFUSED = "refused"
    SILENT = "silent"
    UNREACHABLE = "unreachable"


def judged(check: str, problems: Iterable[str], fine: str, status: Status = Status.ERROR) -> Iterator[Finding]:
    """Yield a finding with `status` for each problem.

    If there are no problems, yield an OK finding with the details `fine`.
    """
    found = [Finding(check, status, problem) for problem in problems]
    yield from found or [Finding(check, Status.OK, fine)]


def engine_findings(info: api.Info) -> Iterator[Finding]:
    """Judge `info`, the Docker Engine's response to GET /info. `info` is empty if the engine does not answer."""
    if not info:
        advice = "run `systemctl start docker`, or install it with `apt install docker.io`, or use --executor native"
        yield Finding("engine", Status.ERROR, f"the Docker Engine does not answer: {advice}")
        return
    version = str(info.get("ServerVersion", ""))
    numbers = tuple(int(part) for part in version.split(".")[:2] if part.isdigit())
    if numbers and numbers < _OLDEST_ENGINE:
        wanted = ".".join(map(str, _OLDEST_ENGINE))
        advice = f"install {wanted} or later, for example with `apt install docker.io`"
        yield Finding("engine", Status.ERROR, f"Docker Engine {version} is too old: {advice}")
    elif str(info.get("DockerRootDir")).startswith("/var/snap/"):
        yield Finding("engine", Status.ERROR, DOCKER_SNAP)
    else:
        yield Finding("engine", Status.OK, f"Docker Engine {version}")
    missing = [name for field, name in _LIMITS.items() if info.get(field) is False]
    yield from limit_findings(missing, info.get("CgroupVersion", "1"))


def limit_findings(missing: Sequence[str], cgroup_version: str) -> Iterator[Finding]:
    """Warn about the kinds of limits that the kernel lacks."""
    problem = (
        f"the kernel's cgroups support no {' and no '.join(missing)} limits, so services cannot have them: add "
        "`cgroup_enable=memory` to the kernel's command line and restart the machine"
    )
    yield from judged("cgroups", [problem] if missing else [], f"version {cgroup_version}", Status.WARNING)


def swarm_findings(info: api.Info, ports: Sequence[Port]) -> Iterator[Finding]:
    """Judge a Docker Swarm in the engine. `info` is the engine's response to GET /info, and `ports` are pyswarm's."""
    if not engine_swarm.is_active(info):
        return
    yield Finding("engine", Status.WARNING, engine_swarm.WARNING)
    number = engine_swarm.data_path_port(info)
    if Port("UDP", number) in ports:
        advice = "create pyswarm's cluster with another --data-path-port"
        yield Finding("ports", Status.ERROR, f"Docker Swarm uses UDP {number} too, which breaks networks: {advice}")
    else:
        theirs = f"UDP {number}" if number else f"UDP {DATA_PATH_PORT} by default"
        yield Finding("ports", Status.OK, f"Docker Swarm uses {theirs}; pyswarm uses {', '.join(map(str, ports))}")


def node_ports(swarm: api.SwarmInfo, defaults: tuple[int, int]) -> tuple[int, int]:
    """Return the manager's TCP port and the UDP port of the node whose daemon reports `swarm` in GET /info.

    A worker counts as having the port of the first manager.
    """
    managers = sorted(swarm.get("RemoteManagers") or (), key=lambda peer: peer["NodeID"] != swarm["NodeID"])
    return (
        int(managers[0]["Addr"].rpartition(":")[2]) if managers else defaults[0],
        (swarm.get("Cluster") or swarm).get("DataPathPort") or defaults[1],
    )


def has_other_nodes(swarm: api.SwarmInfo) -> bool:
    """Return whether the node whose daemon reports `swarm` in GET /info may be one of several in a cluster."""
    is_member = swarm.get("LocalNodeState", "inactive") != "inactive"
    return is_member and swarm.get("Nodes") != 1  # only managers know the number


STOPPED_DAEMON = Finding(
    "node",
    Status.WARNING,
    "this machine is in a cluster, but its daemon does not run: run `systemctl start pyswarm`, or `pyswarm daemon` if "
    "there is no systemd unit",
)


def node_findings(info: api.Info, others: Iterable[Finding]) -> Iterator[Finding]:
    """Judge `info`, the daemon's response to GET /info. Leave out the warnings that `others` contain."""
    known = {finding.details for finding in others}
    warnings = (text.removeprefix("WARNING: ") for text in info.get("Warnings") or ())
    found = [Finding("node", Status.WARNING, text) for text in warnings if text not in known]
    if error := info["Swarm"].get("Error"):
        found.insert(0, Finding("node", Status.ERROR, error))
    yield from found or [Finding("node", Status.OK, "the daemon reports no further problems")]


def port_findings(ports: Collection[Port], listeners: Iterable[Listener]) -> Iterator[Finding]:
    """Judge whether other programs use `ports`. RELAY is the only TCP port that workers need."""
    used = [listener for listener in sorted(listeners) if listener.port in ports and not _is_ours(listener)]
    for port, pid, command in used:
        status = Status.ERROR
        program = command[0] if command else "an unknown program"
        advice = f"stop the program's service (see `systemctl status {pid}`)"
        if program.endswith("dockerd"):
            advice = "move the services of its Swarm to pyswarm (see `pyswarm migrate --help`)"
        if port.protocol == "UDP" and port != TUNNEL:
            advice += ", or create the cluster with another --data-path-port"
        elif port not in (RELAY, TUNNEL):
            status = Status.WARNING
            advice = f"a manager needs this port; {advice}, or choose another port with --listen-addr"
        yield Finding("ports", status, f"{program} (process {pid}) uses port {port}: {advice}")
    if not used:
        yield Finding("ports", Status.OK, f"{', '.join(map(str, ports))} are free or used by pyswarm")


def firewall_findings(
    rulesets: Sequence[Ruleset],
    ports: Collection[Port],
    published: Collection[tuple[str, int]],
    has_engine: bool = True,
    has_peers: bool = True,
) -> Iterator[Finding]:
    """Judge whether the firewalls drop packets that this node needs. For `ports`, see `port_findings`.

    Closed ports between nodes are no error unless the node `has_peers`.
    """
    # The native executor adds its own exceptions to iptables' chain FORWARD when it starts.
    forwarding = [ruleset for ruleset in rulesets if has_engine or ruleset.name not in ("iptables", "ip6tables")]
    data_path = [port.number for port in ports if port.protocol == "UDP" and port != TUNNEL]
    managers = [port.number for port in ports if port.protocol == "TCP" and port != RELAY]
    between_nodes = firewall_requirements.between_nodes(data_path, encrypts=TUNNEL in ports)
    optional = (
        *firewall_requirements.with_managers(managers),
        *firewall_requirements.for_published(published),
        firewall_requirements.FORWARDED_QUERIES,
    )
    wanted = ((Status.ERROR if has_peers else Status.WARNING, between_nodes), (Status.WARNING, optional))
    dropped = firewall_requirements.unmet([firewall_requirements.FORWARDING], forwarding)
    found = [Finding("firewall", Status.ERROR, text) for text in dropped]
    found += [
        Finding("firewall", key, text) for key, group in wanted for text in firewall_requirements.unmet(group, rulesets)
    ]
    yield from found or [Finding("firewall", Status.OK, "nftables works, and no INPUT rule closes pyswarm's ports")]


def _is_ours(listener: Listener) -> bool:
    return Owner(listener.pid, tuple(listener.command)).is_pyswarm


def vxlan_findings(ports: Collection[Port], devices: Iterable[VxlanDevice]) -> Iterator[Finding]:
    """Judge the VXLAN devices of other programs on `ports`. Only the cluster knows the ids of its networks."""
    for device in devices:
        port = Port("UDP", device.port)
        if port in ports and device.has_all_ids:
            advice = "remove it, or create the cluster with another --data-path-port"
            yield Finding("host", Status.ERROR, f"the VXLAN device {device.name} takes all of port {port}: {advice}")
        elif port in ports:
            details = f"the VXLAN device {device.name} has the id {device.vni} on port {port}; new networks avoid it"
            yield Finding("host", Status.OK, details)


def space_findings(free: Mapping[str, int], has_engine: bool = True) -> Iterator[Finding]:
    """Judge the free bytes of each folder."""
    for folder, size in free.items():
        status = Status.ERROR if size < _NO_SPACE else Status.WARNING if size < _LITTLE_SPACE else Status.OK
        example = ", for example with `docker image prune`" if has_engine else ""
        advice = f": delete files{example}" if status is not Status.OK else ""
        yield Finding("free space", status, f"{format_size(size)} in {folder}{advice}")


def inode_findings(inodes: Mapping[str, Usage]) -> Iterator[Finding]:
    """Report each folder whose disk has few free inodes."""
    for folder, usage in inodes.items():
        if usage.share >= FULL:
            status = Status.WARNING if usage.free else Status.ERROR
            advice = "delete files; `du --inodes` counts them"
            yield Finding("free space", status, f"{usage.free:,} inodes in {folder}: {advice}")


def program_findings(missing: Collection[str]) -> Iterator[Finding]:
    """Warn about each of PROGRAMS that is missing."""
    problems = [f"{name} is missing; {PROGRAMS[name]} need it: run `apt install {name}`" for name in missing]
    fine = "rsync, restic and haproxy are installed, for volumes and routes"
    yield from judged("programs", problems, fine, Status.WARNING)


def sync_finding(folder: str, seconds: float) -> Finding:
    """Judge the median time of an fsync."""
    measured = f"an fsync in {folder} takes {seconds * 1000:.1f} ms"
    if seconds < _SLOW_SYNC:
        return Finding("disk", Status.OK, measured)
    advice = "on a manager, each change waits for it; use a faster disk, with `pyswarm daemon --state-dir`"
    return Finding("disk", Status.WARNING, f"{measured}: {advice}")


def unwritable_finding(folder: str, reason: str) -> Finding:
    """Report that no file could be written in `folder`. `reason` is the system's error message."""
    advice = "free space, or mount the file system for writing, or use another disk with `pyswarm daemon --state-dir`"
    return Finding("disk", Status.ERROR, f"cannot write a file in {folder} ({reason}): {advice}")


def clock_finding(host: str, difference: int) -> Finding:
    """Judge this machine's clock. The clock of `host` is `difference` nanoseconds ahead."""
    if abs(difference) < _CLOCK_WARNING:
        return Finding("clock", Status.OK, f"differs from the clock of {host} by less than 5 s")
    status = Status.ERROR if abs(difference) >= _CLOCK_ERROR else Status.WARNING
    direction = "behind" if difference > 0 else "ahead of"
    text = f"this clock is {format_duration(abs(difference) // SECOND * SECOND)} {direction} the clock of {host}"
    return Finding("clock", status, f"{text}: run `timedatectl set-ntp true` on both machines")


def reply_findings(host: str, replies: Mapping[Port, Reply]) -> Iterator[Finding]:
    """Judge the reply from each port of the node `host`.

    The first ports in `replies` are those of `manager_ports`. RELAY and the UDP ports follow.

    A refusal shows that packets reach the node. The refusal is an error only if other ports show that pyswarm runs on
    the node.
    """
    managers = list(replies)[:2]
    is_node = Reply.OPEN in replies.values()
    is_manager = any(replies[port] is Reply.OPEN for port in managers)
    for port, reply in replies.items():
        opening = (
            f"open the port in the provider's firewall (security group), and in that of {host}, for example with "
            f"`ufw allow {port.number}/{port.protocol.lower()}`"
        )
        status, details = Status.OK, f"{host} answers on port {port}"
        if reply is Reply.REFUSED:
            details = f"packets reach port {port} of {host}, where no program listens"
            # A node opens TUNNEL only while it has an encrypted network.
            if port != TUNNEL and (is_manager or (is_node and port not in managers)):
                status, details = (
                    Status.ERROR,
                    f"{host} refuses packets to port {port}: if pyswarm runs on {host}, {opening}",
                )
        elif reply is Reply.SILENT and port.protocol == "UDP" and is_node:
            status = Status.UNKNOWN
            details = f"while pyswarm runs on {host}, only a node can check port {port}: if it is closed, {opening}"
        elif reply is not Reply.OPEN:
            status = Status.ERROR
            details = (
                f"port {port} of {host} cannot be reached: check the address, and {opening}. This host's rules for "
                "outgoing packets can also block it"
            )
        yield Finding("reach", status, details)


def manager_ports(port: int = MANAGER_PORT) -> tuple[Port, Port]:
    """Return the two ports of a manager: `port`, and the port for joining nodes."""
    return Port("TCP", port), Port("TCP", port + JOINING_OFFSET)
