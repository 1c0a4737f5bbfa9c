"""Validation of a container's spec."""

import json
import re

from core.clock import MILLISECOND
from core.docker.images import MAX_LENGTH, is_image_name
from core.errors import InvalidArgument
from core.host_addresses import is_ip_address
from core.model import ContainerSpec, DNSConfig, HealthCheck, Privileges, Ulimit
from core.text import has_control_characters
from manager.validation.checks import check_count, check_duration, is_json
from manager.validation.mounts import validate_mounts
from manager.validation.secrets_and_configs import validate_references

_SIGNAL = re.compile(r"(?:SIG)?[A-Z][A-Z0-9]*(?:[+-]\d+)?|\d{1,2}", re.IGNORECASE)
_CAPABILITY = re.compile(r"[A-Z][A-Z_]*", re.IGNORECASE)
_ULIMITS = "core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack"
_TESTS = ("NONE", "CMD", "CMD-SHELL")
_MAX_OOM_SCORE = 1000
_SECCOMP_MODES = ("", "default", "unconfined", "custom")
_APPARMOR_MODES = ("", "default", "disabled")


def validate_container(container: ContainerSpec) -> None:
    if not container.image:
        raise InvalidArgument("ContainerSpec: image reference must be provided")
    if not is_image_name(container.image):
        image = json.dumps(container.image[:MAX_LENGTH], ensure_ascii=False)
        raise InvalidArgument(f"ContainerSpec: {image} is not a valid repository/tag")
    if has_control_characters(container.hostname):
        raise InvalidArgument(f"the host name {container.hostname!r} has control characters: leave them out")
    check_duration("the stop grace period", container.stop_grace_period)
    if container.stop_signal and not _SIGNAL.fullmatch(container.stop_signal):
        raise InvalidArgument(f"ContainerSpec: {container.stop_signal!r} is not a signal: write it like SIGTERM or 15")
    if container.isolation not in ("", "default"):
        raise InvalidArgument(f"ContainerSpec: isolation {container.isolation!r} is not supported: leave it out")
    if not -_MAX_OOM_SCORE <= container.oom_score_adj <= _MAX_OOM_SCORE:
        raise InvalidArgument(f"the OOM score adjustment must be from -1000 to 1000, not {container.oom_score_adj}")
    for capability in (*container.cap_add, *container.cap_drop):
        if not _CAPABILITY.fullmatch(capability):
            raise InvalidArgument(f"{capability!r} is not a capability: write it like NET_ADMIN or ALL")
    for line in container.hosts:
        _validate_host(line)
    if "" in container.sysctls:
        raise InvalidArgument("a sysctl needs a name: write NAME=VALUE, like net.core.somaxconn=1024")
    _validate_ulimits(container.ulimits)
    if container.dns is not None:
        _validate_dns(container.dns)
    if container.health_check is not None:
        _validate_health(container.health_check)
    if container.privileges is not None:
        _validate_privileges(container.privileges)
    validate_mounts(container.mounts)
    validate_references(container)


def _validate_privileges(privileges: Privileges) -> None:
    if privileges.seccomp not in _SECCOMP_MODES:
        raise InvalidArgument(f"invalid seccomp mode {privileges.seccomp!r}: valid modes: default, unconfined, custom")
    if privileges.seccomp == "custom" and not is_json(privileges.seccomp_profile):
        raise InvalidArgument("the seccomp mode custom needs a profile in JSON")
    if privileges.apparmor not in _APPARMOR_MODES:
        raise InvalidArgument(f"invalid AppArmor mode {privileges.apparmor!r}: valid modes: default, disabled")


def _validate_health(check: HealthCheck) -> None:
    for name, period in (
        ("interval", check.interval),
        ("timeout", check.timeout),
        ("start period", check.start_period),
        ("start interval", check.start_interval),
    ):
        if period:
            check_duration(f"the health check's {name}", period, MILLISECOND)
    check_count("the health check's retries", check.retries)
    if not check.test:
        return
    kind, *command = check.test
    if kind not in _TESTS:
        raise InvalidArgument(f"a health check's test must begin with NONE, CMD or CMD-SHELL, not with {kind!r}")
    if kind != "NONE" and not any(command):
        raise InvalidArgument(f"a health check's test needs a command after {kind}")


def _validate_dns(dns: DNSConfig) -> None:
    for server in dns.nameservers:
        if not is_ip_address(server):
            raise InvalidArgument(f"the name server {server!r} is not an IP address")


def _validate_host(line: str) -> None:
    address, *names = line.split() or [""]
    if not names or not (is_ip_address(address) or address == "host-gateway"):
        raise InvalidArgument(f"invalid host {line!r}: write an IP address and a name, like '10.0.0.9 db'")


def _validate_ulimits(ulimits: tuple[Ulimit, ...]) -> None:
    names: set[str] = set()
    for limit in ulimits:
        if limit.name not in _ULIMITS.split():
            raise InvalidArgument(f"invalid ulimit {limit.name!r}; valid ulimits: {_ULIMITS}")
        if limit.name in names:
            raise InvalidArgument(f"ulimit {limit.name} is given twice")
        names.add(limit.name)
        if min(limit.soft, limit.hard) < -1:
            raise InvalidArgument(f"ulimit {limit.name} cannot be below -1, which means unlimited")
        if limit.hard != -1 and (limit.soft == -1 or limit.soft > limit.hard):
            soft = "unlimited" if limit.soft == -1 else limit.soft
            raise InvalidArgument(
                f"ulimit {limit.name}: the soft limit ({soft}) must not be above the hard limit ({limit.hard})"
            )
