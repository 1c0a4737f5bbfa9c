"""Validation of the options of `docker run` in a task's spec."""

from posixpath import normpath

from core.errors import InvalidArgument
from core.model import Hook, Resources, RunOptions, TaskSpec
from core.run_options import OPTIONS
from manager.control.validation.checks import is_json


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
