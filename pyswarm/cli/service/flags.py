"""Flags that `service create` and `service update` share, and their effects on a service's spec."""

from collections.abc import Collection, Iterable, Sequence

import click

from pyswarm.cli.parsing.commands import CommandFunction, FlagValue
from pyswarm.cli.parsing.options import (
    COMMAND,
    COUNT,
    CPUS,
    DURATION,
    LABEL,
    NUMBER,
    POSITIVE_DURATION,
    RATIO,
    SIZE,
    SWAP,
    Choice,
    Switch,
    mapping,
)
from pyswarm.cli.service.families import change_families, family_flags
from pyswarm.cli.service.run_options import apply_single, single_flags
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero

leave_data_option = click.option(
    "--leave-data",
    multiple=True,
    metavar="VOLUME",
    help="Continue although an empty volume takes the place of this one. The data is not deleted.",
)
share_data_option = click.option(
    "--share-data", is_flag=True, help="Continue although several replicas may write to a database's data directory."
)
detach_option = click.option(
    "-d", "--detach", is_flag=True, help="Exit immediately instead of waiting for the service to converge."
)
quiet_progress_option = click.option("-q", "--quiet", is_flag=True, help="Suppress progress output.")

_Flag = tuple[Sequence[str], dict[str, FlagValue]]


def _replacement_flags(verb: str, done: str, actions: Sequence[str]) -> Sequence[_Flag]:
    orders = ["start-first", "stop-first"]
    return (
        (
            [f"--{verb}-parallelism"],
            {"type": COUNT, "help": f"Number of tasks {done} at a time, 0 for all (default 1)."},
        ),
        ([f"--{verb}-delay"], {"type": DURATION, "help": f"Delay between task {verb}s (default 0s)."}),
        (
            [f"--{verb}-monitor"],
            {"type": DURATION, "help": f"Time to monitor each task for failure after its {verb} (default 5s)."},
        ),
        ([f"--{verb}-failure-action"], {"type": Choice(actions), "help": f"Action on {verb} failure (default pause)."}),
        (
            [f"--{verb}-max-failure-ratio"],
            {"type": RATIO, "help": f"Failure rate to tolerate during {verb}s (default 0)."},
        ),
        ([f"--{verb}-order"], {"type": Choice(orders), "help": f"{verb.capitalize()} order (default stop-first)."}),
    )


_SHARED: Sequence[_Flag] = (
    (["--health-cmd"], {"help": "Command to run to check health."}),
    (["--health-interval"], {"type": POSITIVE_DURATION, "help": "Time between two checks."}),
    (["--health-retries"], {"type": COUNT, "help": "Consecutive failures needed to report unhealthy."}),
    (
        ["--health-start-interval"],
        {"type": POSITIVE_DURATION, "help": "Time between two checks in the start period."},
    ),
    (["--health-start-period"], {"type": POSITIVE_DURATION, "help": "Time to initialize before failures count."}),
    (["--health-timeout"], {"type": POSITIVE_DURATION, "help": "Maximum time to allow one check to run."}),
    (["--no-healthcheck"], {"is_flag": True, "help": "Disable the image's health check."}),
    (["--replicas"], {"type": COUNT, "help": "Number of tasks; for a job, number of tasks that must complete."}),
    (["--max-concurrent"], {"type": COUNT, "help": "Number of job tasks that run at the same time (default all)."}),
    (["--replicas-max-per-node"], {"type": COUNT, "help": "Maximum number of tasks per node (0: unlimited)."}),
    (["--cap-add"], {"multiple": True, "help": "Add Linux capabilities, like NET_ADMIN."}),
    (["--cap-drop"], {"multiple": True, "help": "Drop Linux capabilities."}),
    (
        ["--endpoint-mode"],
        {
            "type": Choice(["vip", "dnsrr"]),
            "help": "Resolve the service's name to a virtual IP (vip, the default) or to its tasks' IPs (dnsrr).",
        },
    ),
    (["--entrypoint"], {"type": COMMAND, "help": "Overwrite the default entry point of the image."}),
    (["--no-entrypoint"], {"is_flag": True, "help": "Run the command without the image's entry point."}),
    (["--hostname"], {"help": "Container hostname."}),
    (["-u", "--user"], {"help": "User name or id, and group: NAME|UID[:GROUP|GID]."}),
    (["-w", "--workdir"], {"help": "Working directory inside the container."}),
    (["--init"], {"cls": Switch, "help": "Use an init inside each container to forward signals and reap processes."}),
    (["-t", "--tty"], {"cls": Switch, "help": "Allocate a pseudo-TTY."}),
    (["--read-only"], {"cls": Switch, "help": "Mount the container's root filesystem as read only."}),
    (["--limit-cpu"], {"type": CPUS, "help": "Limit CPUs."}),
    (["--limit-memory"], {"type": SIZE, "help": "Limit memory."}),
    (["--limit-pids"], {"type": COUNT, "help": "Limit the number of processes (0: unlimited)."}),
    (["--memory-swap"], {"type": SWAP, "help": "Swap space in addition to --limit-memory (-1: unlimited)."}),
    (["--memory-swappiness"], {"type": NUMBER, "help": "Tune memory swappiness, 0 to 100 (-1: the default)."}),
    (["--oom-score-adj"], {"type": NUMBER, "help": "Tune the host's OOM preference, -1000 to 1000."}),
    (["--log-driver"], {"help": "Logging driver."}),
    (["--log-opt"], {"multiple": True, "type": LABEL, "help": "Logging driver options, like max-size=1m."}),
    (["--reserve-cpu"], {"type": CPUS, "help": "Reserve CPUs."}),
    (["--reserve-memory"], {"type": SIZE, "help": "Reserve memory."}),
    (
        ["--restart-condition"],
        {"type": Choice(["none", "on-failure", "any"]), "help": "When to restart (default any)."},
    ),
    (["--restart-delay"], {"type": DURATION, "help": "Delay between restarts (default 5s)."}),
    (
        ["--restart-max-attempts"],
        {"type": COUNT, "help": "Maximum restarts before giving up (0: unlimited)."},
    ),
    (["--restart-window"], {"type": DURATION, "help": "Time within which --restart-max-attempts counts restarts."}),
    (["--stop-grace-period"], {"type": DURATION, "help": "Time to wait before killing a container (default 10s)."}),
    (["--stop-signal"], {"help": "Signal to stop the container."}),
    *_replacement_flags("update", "updated", ["pause", "continue", "rollback"]),
    *_replacement_flags("rollback", "rolled back", ["pause", "continue"]),
    (
        ["--no-resolve-image"],
        {"is_flag": True, "help": "Do not query the registry for the image's digest and platforms."},
    ),
    (
        ["--with-registry-auth"],
        {"is_flag": True, "help": "Send this machine's registry credentials to the nodes."},
    ),
)

_ALL = "ALL"
_RESET = "RESET"
"""Discards the service's previous list of capabilities."""
_DEFAULT_RESTART: api.RestartPolicy = {"Condition": "any", "Delay": 5 * 10**9, "MaxAttempts": 0}
_DEFAULT_REPLACEMENT: api.UpdateConfig = {
    "Parallelism": 1,
    "FailureAction": "pause",
    "Monitor": 5 * 10**9,
    "MaxFailureRatio": 0,
    "Order": "stop-first",
}


def shared_flags[F: CommandFunction](command: F) -> F:
    command = single_flags(family_flags(command))
    for declaration, settings in reversed(_SHARED):
        command = click.option(*declaration, **settings)(command)
    return detach_option(quiet_progress_option(command))


def apply_shared(spec: api.ServiceSpec, given: dict[str, FlagValue]) -> None:
    """Write the given flags into `spec`. Raises click.ClickException.

    A new section, such as RestartPolicy, starts with Docker's defaults.
    """
    template = spec["TaskTemplate"]
    container = template["ContainerSpec"]
    container |= omit_none(
        Command=given["entrypoint"],
        Hostname=given["hostname"],
        User=given["user"],
        Dir=given["workdir"],
        StopSignal=given["stop_signal"],
        StopGracePeriod=given["stop_grace_period"],
        Init=given["init"],
        TTY=given["tty"],
        ReadOnly=given["read_only"],
        OomScoreAdj=given["oom_score_adj"],
    )
    if given["no_entrypoint"]:
        if given["entrypoint"] is not None:
            raise click.ClickException("--no-entrypoint conflicts with --entrypoint: give only one of them")
        container["Command"] = [""]
    apply_single(container, given)
    change_capabilities(container, given["cap_add"], given["cap_drop"])
    change_health(container, given)
    change_families(spec, given)
    _apply_resources(template, given)
    _apply_log_driver(template, given)
    if given["endpoint_mode"] is not None:
        spec["EndpointSpec"] = {**(spec.get("EndpointSpec") or {}), "Mode": given["endpoint_mode"]}
    if given["replicas_max_per_node"] is not None:
        template["Placement"] = {**(template.get("Placement") or {}), "MaxReplicas": given["replicas_max_per_node"]}
    restart: api.RestartPolicy = omit_none(
        Condition=given["restart_condition"],
        Delay=given["restart_delay"],
        MaxAttempts=given["restart_max_attempts"],
        Window=given["restart_window"],
    )
    if restart:
        template["RestartPolicy"] = {**template.get("RestartPolicy", _DEFAULT_RESTART), **restart}
    if update := _replacement("update", given):
        spec["UpdateConfig"] = {**spec.get("UpdateConfig", _DEFAULT_REPLACEMENT), **update}
    if rollback := _replacement("rollback", given):
        spec["RollbackConfig"] = {**spec.get("RollbackConfig", _DEFAULT_REPLACEMENT), **rollback}


def _replacement(verb: str, given: dict[str, FlagValue]) -> api.UpdateConfig:
    return omit_none(
        Parallelism=given[f"{verb}_parallelism"],
        Delay=given[f"{verb}_delay"],
        Monitor=given[f"{verb}_monitor"],
        FailureAction=given[f"{verb}_failure_action"],
        MaxFailureRatio=given[f"{verb}_max_failure_ratio"],
        Order=given[f"{verb}_order"],
    )


def _apply_resources(template: api.TaskSpec, given: dict[str, FlagValue]) -> None:
    limits: api.Resources = omit_none(
        NanoCPUs=given["limit_cpu"], MemoryBytes=given["limit_memory"], Pids=given["limit_pids"]
    )
    reservations: api.Resources = omit_none(NanoCPUs=given["reserve_cpu"], MemoryBytes=given["reserve_memory"])
    memory: api.Requirements = omit_none(SwapBytes=given["memory_swap"], MemorySwappiness=given["memory_swappiness"])
    if limits or reservations or memory:
        resources = template.setdefault("Resources", {})
        resources.setdefault("Limits", {}).update(limits)
        resources.setdefault("Reservations", {}).update(reservations)
        resources.update(memory)


def _apply_log_driver(template: api.TaskSpec, given: dict[str, FlagValue]) -> None:
    if given["log_driver"]:
        template["LogDriver"] = omit_zero(Name=given["log_driver"], Options=mapping(given["log_opt"]))
    elif given["log_opt"]:
        raise click.ClickException("--log-opt needs --log-driver: give both flags")


def change_capabilities(container: api.ContainerSpec, add: Iterable[str], drop: Iterable[str]) -> None:
    """Change the capabilities in the same way as Docker's command.

    If the service drops a capability, --cap-add only removes it from the dropped capabilities. If the service adds a
    capability, --cap-drop only removes it from the added capabilities. If both flags name a capability, --cap-drop has
    no effect on it.
    """
    adding, dropping = set(map(_capability_name, add)), set(map(_capability_name, drop))
    if not (adding or dropping):
        return
    added = set() if _RESET in adding else set(container.get("CapabilityAdd") or ())
    dropped = set() if _RESET in dropping else set(container.get("CapabilityDrop") or ())
    dropping -= adding
    added, dropped = added - dropping | adding - dropped, dropped - adding | dropping - added
    container.pop("CapabilityAdd", None)
    container.pop("CapabilityDrop", None)
    container |= omit_zero(
        CapabilityAdd=_without_redundant(added - {_RESET}), CapabilityDrop=_without_redundant(dropped - {_RESET})
    )


def _capability_name(capability: str) -> str:
    """`net_admin` becomes `CAP_NET_ADMIN`."""
    name = capability.strip().upper()
    return name if name in (_ALL, _RESET) or name.startswith("CAP_") else f"CAP_{name}"


def _without_redundant(capabilities: Collection[str]) -> list[str]:
    return [_ALL] if _ALL in capabilities else sorted(capabilities)


def change_health(container: api.ContainerSpec, given: dict[str, FlagValue]) -> None:
    """Raises click.ClickException if --no-healthcheck and a --health-* flag are given."""
    settings: api.Healthcheck = omit_none(
        Interval=given["health_interval"],
        Timeout=given["health_timeout"],
        Retries=given["health_retries"],
        StartPeriod=given["health_start_period"],
        StartInterval=given["health_start_interval"],
    )
    command = given["health_cmd"]
    if given["no_healthcheck"]:
        if settings or command is not None:
            raise click.ClickException("--no-healthcheck conflicts with --health-* options")
        container["Healthcheck"] = {"Test": ["NONE"]}
        return
    if not settings and command is None:
        return
    check = (container.get("Healthcheck") or {}).copy()
    if command is not None or check.get("Test") == ["NONE"]:
        check.pop("Test", None)
    if command:
        check["Test"] = ["CMD-SHELL", command]
    container["Healthcheck"] = {**check, **settings}
