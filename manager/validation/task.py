"""Validation of a task's spec."""

import re
from ipaddress import IPv4Address
from posixpath import normpath

from core.errors import InvalidArgument
from core.model import Hook, Placement, ResourceRequirements, Resources, RestartPolicy, RunOptions, TaskSpec
from core.settings.run_options import OPTIONS
from core.units import format_size
from manager.rules.constraints import parse_constraints
from manager.validation.checks import check_count, check_duration, is_json
from manager.validation.container import validate_container

_MAX_ALIAS = 253
_ALIAS = re.compile(r"[-_A-Za-z0-9](?:[-_.A-Za-z0-9]*[-_A-Za-z0-9])?")
MIN_NANO_CPUS = 10**6
MIN_MEMORY = 4 << 20
MIN_MEMORY_LIMIT = 6 << 20
"""The Docker Engine refuses containers with a lower limit."""


def validate_task_spec(spec: TaskSpec) -> None:
    if spec.runtime not in ("", "container"):
        raise InvalidArgument(f"TaskSpec: runtime {spec.runtime!r} is not supported: tasks are containers")
    validate_container(spec.container)
    if spec.resources is not None:
        validate_requirements(spec.resources)
    if spec.container.run_options is not None:
        validate_run_options(spec.container.run_options, spec)
    if spec.restart is not None:
        _validate_restart(spec.restart)
    if spec.placement is not None:
        _validate_placement(spec.placement)
    _validate_networks(spec)


def _validate_networks(spec: TaskSpec) -> None:
    if len(spec.node_networks) > 1:
        raise InvalidArgument("a service can use only one of the networks 'bridge' and 'host'")
    if spec.node_networks and spec.networks:
        raise InvalidArgument(f"a service in the network {spec.node_networks[0]!r} cannot use other networks")
    for network in spec.networks:
        try:
            IPv4Address(network.address or 0)
        except ValueError:
            raise InvalidArgument(f"invalid address {network.address!r}: write it like 10.0.1.53") from None
        for alias in network.aliases:
            if len(alias) > _MAX_ALIAS or not _ALIAS.fullmatch(alias):
                raise InvalidArgument(
                    f"network alias {alias!r} is not a host name: use letters, digits, '-', '_' and '.', without a dot "
                    "at either end"
                )


def _validate_restart(restart: RestartPolicy) -> None:
    check_duration("the restart delay", restart.delay)
    check_duration("the restart window", restart.window)
    check_count("the number of restart attempts", restart.max_attempts)


def _validate_placement(placement: Placement) -> None:
    parse_constraints(placement.constraints)
    check_count("the number of replicas per node", placement.max_replicas)


def validate_requirements(requirements: ResourceRequirements) -> None:
    limits, reservations = requirements.limits, requirements.reservations
    if limits is not None and 0 < limits.memory_bytes < MIN_MEMORY_LIMIT:
        given = format_size(limits.memory_bytes)
        raise InvalidArgument(f"invalid memory limit {given}: Minimum memory limit allowed is 6MB")
    for resources in (limits, reservations):
        if resources is not None:
            _validate_resources(resources)
    if limits is not None and limits.generic:
        raise InvalidArgument("generic resources cannot be limited: put them into the reservations")
    if reservations is not None:
        _validate_generic(reservations)
    if requirements.swap_bytes is not None:
        if requirements.swap_bytes < -1:
            raise InvalidArgument("swap cannot be below -1, which means unlimited")
        if limits is None or not limits.memory_bytes:
            raise InvalidArgument("swap can be limited only together with memory: set a memory limit too")
    swappiness = requirements.memory_swappiness
    if swappiness is not None and not -1 <= swappiness <= 100:
        raise InvalidArgument(f"the memory swappiness must be from 0 to 100, or -1 for the default, not {swappiness}")


def _validate_resources(resources: Resources) -> None:
    if resources.nano_cpus and resources.nano_cpus < MIN_NANO_CPUS:
        raise InvalidArgument(f"invalid cpu value {resources.nano_cpus / 1e9:g}: Must be at least 0.001")
    if resources.memory_bytes and resources.memory_bytes < MIN_MEMORY:
        raise InvalidArgument(
            f"invalid memory value {resources.memory_bytes}: Must be at least {format_size(MIN_MEMORY)}"
        )
    check_count("the number of processes", resources.pids)


def _validate_generic(reservations: Resources) -> None:
    """Check reservations of generic resources.

    As in Docker, a reservation of a named resource, such as `gpu=UUID1`, is accepted, but no node can run the task.
    """
    for resource in reservations.generic:
        if not resource.kind:
            raise InvalidArgument("a generic resource needs a name: write it like gpu=2")
        if not resource.id and resource.value < 0:
            raise InvalidArgument(f"the number of {resource.kind} must not be negative")


def validate_run_options(options: RunOptions, spec: TaskSpec) -> None:
    """Check each option, and the combinations that the Docker Engine would refuse."""
    for option in OPTIONS:
        value = getattr(options, option.name)
        for item in value if isinstance(value, tuple) else filter(None, [value]):
            if not isinstance(item, Hook):
                option.check(item)
            elif not item.command or not item.command[0]:
                raise InvalidArgument(f"a {option.name} hook needs a command")
    profiles = [text.removeprefix("seccomp=") for text in options.security_opt if text.startswith("seccomp={")]
    if not all(is_json(profile.encode()) for profile in profiles):
        raise InvalidArgument("the seccomp profile is not valid JSON")
    if options.uts and spec.container.hostname:
        raise InvalidArgument("with uts host, containers have the node's host name: remove the hostname")
    targets = {normpath(mount.target) for mount in spec.container.mounts}
    for target in (normpath(text.partition(":")[0]) for text in options.tmpfs):
        if target in targets:
            raise InvalidArgument(f"ContainerSpec: duplicate mount point: {target}")
        targets.add(target)
    _validate_limits(options, spec)


def _validate_limits(options: RunOptions, spec: TaskSpec) -> None:
    resources = spec.resources
    limits = (resources and resources.limits) or Resources()
    if limits.nano_cpus and (options.cpu_period or options.cpu_quota):
        raise InvalidArgument("a limit of CPUs sets cpu_period and cpu_quota: give either the limit or these two")
    if options.memswap_limit > 0 and not 0 < limits.memory_bytes <= options.memswap_limit:
        raise InvalidArgument("memswap_limit is the sum of memory and swap: set a memory limit that is not above it")
    if resources is not None and options.memswap_limit and resources.swap_bytes is not None:
        raise InvalidArgument("the swap is limited twice: remove memswap_limit, with --memswap-limit 0")
    if resources is not None and options.mem_swappiness and resources.memory_swappiness not in (None, -1):
        raise InvalidArgument("the swappiness is set twice: remove mem_swappiness, with --mem-swappiness 0")
