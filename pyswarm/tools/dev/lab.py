"""A lab: a set of simulated hosts with their network. It is stored on disk, so that later commands find the hosts."""

import json
import os
import shutil
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path

from core.model.tunnels import USERSPACE
from pyswarm.tools.check import apparmor
from pyswarm.tools.dev import image
from pyswarm.tools.dev.cgroups import HostCgroup
from pyswarm.tools.dev.host import Host
from pyswarm.tools.dev.network import Switch
from pyswarm.tools.dev.shell import LabError
lazy from worker.network.tunnel.wireguard import find_support  # it can be imported only on Linux

_SUBNET = IPv4Network("10.213.77.0/24")
_FIRST_HOST_NUMBER = 11
"""The position of the first host's address in the subnet."""
_SMALLEST_DISK = 256 << 20
_REQUIRED = {"ip": "iproute2", "nsenter": "util-linux", "unshare": "util-linux"}
_FOR_ENGINE = {"dockerd": "docker.io", "docker": "docker.io or docker-cli"}
_FOR_NATIVE = {"conmon": "conmon", "crun": "crun", "podman": "podman", "skopeo": "skopeo"}


@dataclass(frozen=True)
class LabConfig:
    """The settings of a lab. Two labs on one machine must differ in every setting.

    The environment variables PYSWARM_DEV_NAME, PYSWARM_DEV_ROOT and PYSWARM_DEV_SUBNET override the defaults.
    """

    name: str = "psdev"
    root: Path = Path("/var/lib/pyswarm-dev")
    subnet: IPv4Network = _SUBNET

    @classmethod
    def from_environment(cls) -> LabConfig:
        default = cls()
        name = os.environ.get("PYSWARM_DEV_NAME", default.name)
        if not (name.isalnum() and name.isascii() and len(name) <= 10):
            raise LabError(f"PYSWARM_DEV_NAME is {name!r}: use up to 10 letters and digits")
        subnet = os.environ.get("PYSWARM_DEV_SUBNET", str(default.subnet))
        try:
            network = IPv4Network(subnet)
        except ValueError:
            network = None
        if network is None or network.num_addresses < default.subnet.num_addresses:
            raise LabError(f"PYSWARM_DEV_SUBNET is {subnet!r}: use a network like {default.subnet}, or a larger one")
        return cls(name=name, root=Path(os.environ.get("PYSWARM_DEV_ROOT", default.root)), subnet=network)


def host_names(managers: int, workers: int) -> list[str]:
    return [f"m{i + 1}" for i in range(managers)] + [f"w{i + 1}" for i in range(workers)]


def missing_packages(engine: bool = True, native: bool = False) -> list[str]:
    """Return the packages that this machine lacks for hosts with a Docker Engine, for native hosts, or for both."""
    required = _REQUIRED | (_FOR_ENGINE if engine else {}) | (_FOR_NATIVE if native else {})
    missing = {package for tool, package in required.items() if shutil.which(tool) is None}
    if find_support().is_userspace and shutil.which(USERSPACE) is None:
        missing.add(USERSPACE)
    return sorted(missing | ({"apparmor"} if apparmor.lacks_parser() else set()))


class Lab:
    """The hosts of one LabConfig. Raises LabError unless this process runs as root."""

    def __init__(self, config: LabConfig | None = None) -> None:
        if os.geteuid() != 0:
            raise LabError("simulated hosts need namespaces and Docker Engines of their own: run this as root")
        self.config = config or LabConfig.from_environment()
        self._switch = Switch(self.config.name, self.config.subnet)

    @property
    def hosts(self) -> list[Host]:
        """All hosts, in the order of their creation."""
        try:
            rows = json.loads(self._inventory.read_text())
        except FileNotFoundError:
            return []
        return [self._host(name, address) for name, address in rows]

    def host(self, name: str) -> Host:
        for host in self.hosts:
            if host.name == name:
                return host
        known = ", ".join(host.name for host in self.hosts) or "none; `pyswarm dev up` creates some"
        raise LabError(f"there is no host {name!r}; existing hosts: {known}")

    def up(
        self,
        managers: int = 3,
        workers: int = 2,
        report: Callable[[str], None] = lambda line: None,
        hardened: Collection[str] = (),
        native: Collection[str] = (),
        disk_size: int = 0,
    ) -> list[Host]:
        """Create the hosts m1, m2, ... and w1, w2, ..., or power them on if they exist.

        Each host has a small image. `report` is called with each line of progress. The hosts named in `hardened`
        become `Host.hardened`, and those in `native` become `Host.native`. All others have a Docker Engine.
        With `disk_size`, each has a file system of this many bytes, for `Host.cut_power`.
        """
        names = host_names(managers, workers)
        already_native = {host.name for host in self.hosts if host.native}
        native = already_native.union(native)
        self._check_request(names, set(hardened), native, disk_size)
        self._write_inventory(names)
        self._switch.up()
        hosts = self.hosts
        for name in hardened:
            self.host(name).harden()
        for name in native:
            self.host(name).make_native()
        for host in hosts:
            report(f"starting {host.name} at {host.address}")
            if disk_size:
                host.give_disk(disk_size)
            host.boot()
        _load_image(hosts, report)
        return hosts

    def down(self) -> None:
        """Remove all hosts and their disks. This also cleans up after an interrupted `up`.

        If a host cannot be removed, remove the other hosts and raise the error. `down` can then be called again.
        """
        with ThreadPoolExecutor() as pool, ExitStack() as removals:  # each removal mostly waits for the disk
            for host in self.hosts:
                removals.callback(pool.submit(host.destroy).result)
        self._switch.down()
        shutil.rmtree(self.config.root, ignore_errors=True)

    def _check_request(self, names: list[str], hardened: set[str], native: set[str], disk_size: int) -> None:
        """Raise LabError if `up` cannot create these hosts."""
        needs_engine = not native.issuperset(names)
        missing = missing_packages(engine=needs_engine, native=bool(native))
        if missing:
            raise LabError(f"packages are missing: apt-get install {' '.join(missing)}")
        existing = [host.name for host in self.hosts]
        if existing and existing != names:
            raise LabError("the lab has a different set of hosts; remove its hosts with `pyswarm dev down`")
        _check_chosen_hosts(hardened, names, "to harden")
        _check_chosen_hosts(native, names, "to make native")
        if disk_size and disk_size < _SMALLEST_DISK:
            raise LabError("a host's file system needs at least 256M")

    def _write_inventory(self, names: list[str]) -> None:
        """Give each host an address, and store the list."""
        self.config.root.mkdir(parents=True, exist_ok=True, mode=0o711)
        rows = [(name, str(self.config.subnet[number])) for number, name in enumerate(names, _FIRST_HOST_NUMBER)]
        self._inventory.write_text(json.dumps(rows))

    def _host(self, name: str, address: str) -> Host:
        return Host(self.config.root / name, HostCgroup(self.config.name, name), self._switch, name, address)

    @property
    def _inventory(self) -> Path:
        return self.config.root / "hosts.json"


def _check_chosen_hosts(chosen: set[str], names: list[str], purpose: str) -> None:
    for name in sorted(chosen):
        if name not in names:
            raise LabError(f"there is no host {name!r} {purpose}; the hosts are {', '.join(names)}")


def _load_image(hosts: list[Host], report: Callable[[str], None]) -> None:
    saved = image.saved_by_engine()
    origin = "" if saved else ", built from this machine's busybox,"
    report(f"loading {image.IMAGE}{origin} into every host")
    for host in hosts:
        if not host.native:
            host.wait_for_engine()
        host.load_image(saved)
