"""Looks at the containers of a lab's host that has no engine."""

import json
from pathlib import Path
from typing import Any

from core.linux.dns_link import DNS_LINK
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR
from pyswarm.tools.dev.host import Host
from tests.support.lab.cluster import Cluster
from tests.support.waiting import wait_for

CONTAINERS = f"{DEFAULT_STATE_DIR}/native/containers"
_ENDED = ("complete", "failed", "rejected", "shutdown")


def monitors(host: Host) -> dict[int, str]:
    """Return the command lines of the host's conmon processes, by their ids on this machine."""
    return {pid: command for pid, command in host.processes().items() if command.startswith("conmon ")}


def leftovers(host: Host) -> list[str]:
    """Return the monitors, mounts, links and cgroups of containers, and the runtime's files about them."""
    mounts = Path(f"/proc/{host.pid}/mountinfo").read_text().splitlines()
    links = json.loads(host.run("ip", "-json", "link", "show", "type", "veth").stdout)
    groups = Path("/sys/fs/cgroup").glob(f"*{host.cgroup.engine_parent}/*/")
    return [
        *monitors(host).values(),
        *(line for line in mounts if CONTAINERS in line),
        *(link["ifname"] for link in links if link.get("ifname", "eth0") not in ("eth0", DNS_LINK)),
        *(str(group) for group in groups if group.is_dir()),
        *map(str, host.path(CONTAINERS).parent.glob("runtime/*/[0-9a-f]*")),
    ]


def create(cluster: Cluster, name: str, script: str, *flags: str) -> None:
    """Create a service that runs a shell script, without waiting for it."""
    cluster.pyswarm("m1", "service", "create", "--detach", f"--name={name}", *flags, "busybox", "sh", "-c", script)


def ended(cluster: Cluster, service: str, count: int = 1) -> list[Any]:
    """Wait until `count` tasks of the service have ended, and return them."""

    def enough() -> list[Any]:
        found = [task for task in cluster.tasks(service) if task["Status"]["State"] in _ENDED]
        return found if len(found) >= count else []

    return wait_for(f"{count} tasks of {service} have ended", enough)


def outcome(task: Any) -> tuple[str, int | None, str]:
    status = task["Status"]
    return status["State"], status.get("ContainerStatus", {}).get("ExitCode"), status.get("Err", "")
