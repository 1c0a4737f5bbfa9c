"""What a host has, and what follows from it for the installation."""

from dataclasses import dataclass

from core.errors import FailedPrecondition
from core.executors import DOCKER_SNAP, NATIVE
from pyswarm.client.archive.libraries import PROCESSORS

SURVEY = """
PATH=$PATH:/usr/sbin:/sbin
echo
echo "system=$(uname -s)"
echo "processor=$(uname -m)"
for name in apt-get dockerd pyswarm conmon crun runc podman skopeo tini; do
    command -v $name >/dev/null && echo has=$name
done
test -e /snap/bin/docker && echo has=snap
test -d /run/systemd/system && echo has=systemd
test -e /var/lib/pyswarm/node.json && echo has=state
test -e /var/lib/pyswarm/native/selected && echo has=native
grep -qs Y /sys/module/apparmor/parameters/enabled && echo has=apparmor
true
"""
"""A shell script whose output `parse_facts` reads. It changes nothing."""
_NEEDED = (
    "libnftables1",
    "libstdc++6",
    "iproute2",
    "iptables",
    "kmod",
    "ca-certificates",
    "rsync",
    "restic",
    "haproxy",
    "wireguard-go",
)
_NATIVE_PROGRAMS = ("conmon", "crun", "runc", "podman", "skopeo", "tini")
"""Each is in the package of its name. runc is for the cgroups that crun refuses, and for no-new-privileges."""
_BY_HAND = "install the Docker Engine and pyswarm by hand (see Installation in the manual), and run this command again"


@dataclass(frozen=True)
class Facts:
    system: str
    processor: str
    has: frozenset[str]
    """Names of programs, `systemd`, `apparmor`, `state` for the state of a node, `native` for this executor, and `snap`
    for Docker's snap."""


def parse_facts(output: str) -> Facts:
    pairs = [line.partition("=")[::2] for line in output.splitlines()]
    values = dict(pairs)
    has = frozenset(value for key, value in pairs if key == "has")
    return Facts(values.get("system", ""), values.get("processor", ""), has)


def architecture_of(facts: Facts) -> str:
    """Return Debian's name for the host's architecture. Raises FailedPrecondition if there is no archive for it."""
    for architecture, processor in PROCESSORS.items():
        if processor == facts.processor:
            return architecture
    raise FailedPrecondition(
        f"the automatic installation is for {' and '.join(PROCESSORS)}, but this host has {facts.processor}: {_BY_HAND}"
    )


def system_packages(facts: Facts, has_package: bool, executor: str | None = None) -> list[str]:
    """Return the packages that apt must provide before pyswarm is installed; none if the host has no apt.

    `pyswarm check` then names the missing programs. Raises FailedPrecondition if pyswarm cannot be installed.
    """
    if facts.system != "Linux":
        raise FailedPrecondition(f"a node needs Linux, but this host runs {facts.system or 'an unknown system'}")
    if executor == NATIVE or (executor is None and NATIVE in facts.has):
        packages = [name for name in _NATIVE_PROGRAMS if name not in facts.has]
    elif "dockerd" in facts.has:
        packages = []
    elif "snap" in facts.has:
        raise FailedPrecondition(DOCKER_SNAP)
    else:
        packages = ["docker.io"]
    if packages and "apparmor" in facts.has:
        packages.append("apparmor")
    if has_package or "pyswarm" not in facts.has:
        architecture_of(facts)
        packages += _NEEDED
    if packages and "systemd" not in facts.has:
        raise FailedPrecondition(f"the automatic installation needs systemd, which this host lacks: {_BY_HAND}")
    return packages if "apt-get" in facts.has else []
