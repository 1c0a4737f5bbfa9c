"""Checks whether this machine is ready for a cluster. The functions must run as root, and they block."""

import os
import shutil
import statistics
import time
from collections.abc import Collection, Iterator
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryFile

from core.errors import FailedPrecondition, PyswarmError, Unavailable
from core.linux import listening
from core.linux.conntrack import check_table
from core.linux.filesystems import space_of
from core.linux.nftables import Nftables
from core.model import Protocol
from core.model.tunnels import USERSPACE
from pyswarm.common import api
from pyswarm.daemon.config import USERSPACE_WIREGUARD
from pyswarm.daemon.node.shared_host import conflicts
from pyswarm.tools.check import apparmor
from pyswarm.tools.check.findings import (
    PROGRAMS,
    Finding,
    Listener,
    Port,
    Status,
    engine_findings,
    firewall_findings,
    inode_findings,
    judged,
    port_findings,
    program_findings,
    space_findings,
    sync_finding,
    unwritable_finding,
    vxlan_findings,
)
from pyswarm.tools.check.native import native_findings
from worker.executor.factory import try_engine
from worker.network import probe
from worker.network.firewalls import firewalls, published_ports
from worker.network.foreign_objects import table_conflict, vxlan_devices
from worker.network.tunnel.wireguard import find_support

_SYNCS = 9
_SYNCED_BYTES = 4096


def quick_findings(
    engine: api.Info | None, state_dir: Path, ports: Collection[Port], has_peers: bool
) -> Iterator[Finding]:
    """Judge all facts that can be read within milliseconds.

    `engine` is the engine's response to GET /info, empty if the engine does not answer, and None for the native
    executor. pyswarm needs `ports`, so no other program may use them. Only a node that `has_peers` needs them open.
    """
    has_engine = engine is not None
    yield from native_findings() if engine is None else engine_findings(engine)
    yield from judged("apparmor", _apparmor_problems(), "AppArmor does not prevent containers from starting")
    yield from _firewall_findings(ports, has_engine, has_peers)
    yield from port_findings(ports, _listeners(ports))
    yield from _host_findings(ports)
    folders = {_existing(Path(path)) for path in (state_dir, (engine or {}).get("DockerRootDir") or state_dir)}
    spaces = {str(folder): space_of(folder) for folder in sorted(folders)}
    yield from space_findings({folder: space.bytes.free for folder, space in spaces.items()}, has_engine)
    yield from inode_findings({folder: space.inodes for folder, space in spaces.items()})


def slow_findings(state_dir: Path) -> Iterator[Finding]:
    """Judge the optional programs, the kernel's modules, and the speed of the disk that holds the state folder."""
    yield from program_findings([name for name in PROGRAMS if shutil.which(name) is None])
    yield from judged("modules", probe.missing_modules(), "br_netfilter and vxlan are available")
    folder = _existing(state_dir)
    try:
        yield sync_finding(str(folder), _sync_seconds(folder))
    except OSError as error:
        yield unwritable_finding(str(folder), error.strerror or str(error))


def encryption_findings(is_required: bool) -> Iterator[Finding]:
    """Judge whether this machine can encrypt networks."""
    userspace, problem = find_support(os.environ.get(USERSPACE_WIREGUARD) == "1")
    problems = [f"this machine cannot have encrypted networks: {problem}"] if problem else []
    fine = f"{USERSPACE if userspace else 'the kernel'} can encrypt networks"
    yield from judged("encryption", problems, fine, Status.ERROR if is_required else Status.WARNING)


def _apparmor_problems() -> Iterator[str]:
    if apparmor.lacks_parser():
        yield "containers cannot start without AppArmor's parser: run `apt install apparmor`"


async def container_finding(engine: str) -> Finding:
    """Check that the Docker Engine at this URL starts a container."""
    try:
        await try_engine(engine)
    except FailedPrecondition as error:
        advice = "update runc and containerd to the versions that this engine needs, or see `journalctl -u docker`"
        return Finding("containers", Status.ERROR, f"the Docker Engine starts no container ({error}): {advice}")
    except Unavailable as error:
        return Finding("containers", Status.UNKNOWN, f"no container could be tried: {error}")
    return Finding("containers", Status.OK, "the Docker Engine starts containers")


def _firewall_findings(ports: Collection[Port], has_engine: bool, has_peers: bool) -> Iterator[Finding]:
    try:
        with closing(Nftables()) as nftables:
            rulesets, published = firewalls(nftables), published_ports(nftables)
            if problem := table_conflict(nftables):
                yield Finding("host", Status.ERROR, problem)
        check_table()
    except PyswarmError as error:
        yield Finding("firewall", Status.ERROR, error.message)
    except OSError as error:
        problem = (
            f"the kernel's connection table cannot be read ({error.strerror}): run `modprobe nf_conntrack_netlink`"
        )
        yield Finding("firewall", Status.ERROR, problem)
    else:
        yield from firewall_findings(rulesets, ports, published, has_engine, has_peers)


def _host_findings(ports: Collection[Port]) -> Iterator[Finding]:
    try:
        devices, problems = vxlan_devices(), conflicts()
    except (PyswarmError, OSError) as error:
        yield Finding("host", Status.UNKNOWN, f"cannot list the devices and routes of other programs: {error}")
        return
    yield from judged("host", problems, "no other program has pyswarm's names, routes or marks", Status.WARNING)
    yield from vxlan_findings(ports, devices)


def _listeners(ports: Collection[Port]) -> Iterator[Listener]:
    """Yield the processes that listen on `ports`. The kernel's own sockets, such as VXLAN's, belong to no process."""
    found = (*listening.sockets(Protocol.TCP), *listening.sockets(Protocol.UDP))
    wanted = {item: port for item in found if (port := Port(item.binding.protocol.name, item.binding.port)) in ports}
    for item, owner in listening.owners(wanted).items():
        if owner.pid:
            yield Listener(wanted[item], owner.pid, (owner.unit,) if owner.unit else owner.command)


def _existing(folder: Path) -> Path:
    """Return `folder`, or its nearest parent that exists."""
    return next(path for path in (folder.absolute(), *folder.absolute().parents) if path.is_dir())


def _sync_seconds(folder: Path) -> float:
    """Return the median time of an fsync after a short write to a new file in `folder`. Raises OSError."""
    measured = []
    with TemporaryFile(dir=folder, buffering=0) as file:
        for _ in range(_SYNCS):
            file.write(bytes(_SYNCED_BYTES))
            begin = time.monotonic()
            os.fsync(file.fileno())
            measured.append(time.monotonic() - begin)
    return statistics.median(measured)
