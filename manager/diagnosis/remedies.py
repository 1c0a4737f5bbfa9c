"""Describes a service's problems for the user, with remedies."""

from collections.abc import Sequence

from core.clock import SECOND
from core.docker.images import RATE_LIMITED, is_cluster_image, lookup_error_code
from core.model import (
    NodeDescription,
    NodeState,
    PortError,
    Protocol,
    RestartCondition,
    RestartPolicy,
    Service,
    Shortage,
    StatusCode,
    Task,
    TaskState,
    TeamSpec,
)
from core.settings.labels import STACK
from core.settings.routes import is_router
from core.settings.stops import INTERRUPTED
from core.settings.teams import limits_of
from core.units import format_duration, format_size
from core.words import pluralize
from manager.diagnosis.shares import CHECK_THE_SERVER
from manager.finding import Remedy
from manager.rules.ingress_network import NO_OVERLAY, ingress_bindings
from manager.rules.pressure import named
from manager.rules.tasks import host_of, is_dirty, is_interrupted_server, was_rejected_by_manager
from manager.rules.teams import team_of
from manager.scheduler.failures import FAILURE_WINDOW
from manager.scheduler.requirements import OVERLAY
from manager.state.store import View

_FAILURES = {
    TaskState.COMPLETE: "ended with exit code 0",
    TaskState.FAILED: "failed",
    TaskState.REJECTED: "rejected",
}
_ENDING_COMMAND = "the command of a service should keep running"
_CHANGE_THE_COMMAND = "unless Docker or the container was stopped on {host}, change the command"
_USE_A_JOB = Remedy(
    f"{_CHANGE_THE_COMMAND}, or use a job for work that ends", "pyswarm service create --mode replicated-job"
)
_RUN_ONCE = f'{_CHANGE_THE_COMMAND}, or for work that ends set `restart: "no"` or the mode of a job in the compose file'
_KEEP_AWAY = "pyswarm service update --constraint-add node.hostname!={host} {service}"
"""A remedy with this command gets the words that offer it, unless the service is bound to the node."""
_READ_LOGS = Remedy("read the tasks' output", "pyswarm service logs {service}")
_ANOTHER_PORT = (
    "stop the program that uses the port on {host}, or publish another port; `ss -lntup` shows the program, and if it "
    "listens on one address, you can publish the port on another: --publish ADDRESS:PORT:TARGET"
)
_ANOTHER_NODE = (
    "connect clients to another node, or see why the kernel of {host} does not forward ports: "
    "pyswarm node inspect --pretty {host}"
)
_MISSING_IMAGE = "cannot be pulled"
_NO_CONNECTION = ("dial tcp", "Client.Timeout exceeded", "TLS handshake timeout")
"""Parts of the engine's error messages if it cannot connect to an image's registry."""
_REACH_THE_REGISTRY = (
    "check the registry's name, and let {host} connect to the registry; without a registry, use `pyswarm image push`"
)
_PULL_LESS = Remedy(
    "{host} has reached the registry's rate limit: wait, or raise the limit with `docker login` and "
    "--with-registry-auth; to pull each image only once for all nodes",
    "pyswarm update --image-cache on",
)
_REACH_THE_HOLDERS = (
    "`pyswarm image ls` shows the image's copies: let {host} reach their nodes on TCP port 7947, and check its free "
    "disk space; if no copy is left, deploy the stack or push the image again"
)
_CORRECT_THE_FILE = (
    "correct the image's name in the compose file and deploy the stack again; "
    "if its registry needs a login, or the stored one has expired, deploy with --with-registry-auth"
)
_SOLVE = Remedy("solve this problem", _KEEP_AWAY)
_FULL_DISK = "no space left on device"
_FREE_SPACE = Remedy(
    "a disk of {host} or a tmpfs of the task has no free bytes or inodes (`df -h`, `df -i`): delete files there",
    _KEEP_AWAY,
)
_SET_MEMORY = "pyswarm service update --limit-memory SIZE {service}"
_SET_START_PERIOD = "pyswarm service update --health-start-period DURATION {service}"
_SET_USER = "pyswarm service update --user ID {service}"
_KEYS_IN_FILE = {
    _SET_MEMORY: "`mem_limit` or `deploy.resources.limits.memory`",
    _SET_START_PERIOD: "`healthcheck.start_period`",
    _SET_USER: "`user`",
}
"""The keys that replace these commands for a stack's service, because its next deployment would undo them."""
_OUT_OF_MEMORY = Remedy("the service has no memory limit, so {host} probably lacks memory; to set one", _SET_MEMORY)
_NODE_IS_FULL = Remedy("give {host} more memory, or limit the service to what the node can spare", _SET_MEMORY)
_NEW_TASK_LACKS_MEMORY = "give {host} more memory; if the new task fits without the old one, use the order stop-first"
_EXIT_CODES_OF_A_STOP = (0, 130, 131, 137, 143, 255)
"""A clean exit, SIGINT, SIGQUIT, SIGKILL, SIGTERM, and the engine's code for an exit that it has missed."""
_CHECK_THE_ENGINE = (
    "the service needs no change; unless a user has stopped the container, run `journalctl --unit docker` on {host}"
)
_SIGILL = 132
_LOADER_FAILED = 127
"""The exit code of the C library if it finds that the processor lacks the instructions of a program."""
_EXIT_CODES = {
    126: "that a command is not executable",
    127: "that a command or library was not found",
    _SIGILL: "the signal SIGILL: the program needs another CPU",
    134: "the signal SIGABRT: the program has aborted",
    135: "the signal SIGBUS: the program has crashed",
    137: "the signal SIGKILL",
    139: "the signal SIGSEGV: the program has crashed",
    143: "the signal SIGTERM",
}
_PORTABLE_ROUTER = Remedy(
    "the router's default image has the leader's HAProxy, which may be built for a newer processor than that of "
    "{host}; to use an image for all processors",
    "pyswarm router update --image haproxy:3.2",
)
_CORRECT_THE_COMMAND = "correct the service's command or entrypoint: it must be an executable file in the image"
_CHECK_THE_VOLUME = (
    f"if the volume is a share, {CHECK_THE_SERVER}; `no such device` means that the node's kernel lacks its type. To "
    "correct its options, give the volume a new name, because it keeps those of its creation"
)
_REMEDIES_BY_CODE: dict[str, str | Remedy] = {
    StatusCode.HOST_RESTARTED: "the service needs no change; to see why {host} stopped, run "
    "`journalctl --boot=-1 --pager-end` there",
    StatusCode.REMOVED: "the service needs no change; to see what {host} has removed, run "
    "`docker events --since 1h --until 0s --filter event=destroy` there",
    StatusCode.OUT_OF_MEMORY: _OUT_OF_MEMORY,
}
_REMEDIES: dict[str, str | Remedy] = {
    "this node cannot set up network": _SOLVE,
    "tasks on this node cannot use networks": _SOLVE,
    _MISSING_IMAGE: Remedy(
        "to correct the image's name, run `pyswarm service update --image NAME {service}`; "
        "if its registry needs a login, or the stored one has expired",
        "pyswarm service update --detach --with-registry-auth {service}",
    ),
    "the pull policy is never": Remedy(
        "load the image on {host}, or let nodes pull it", "pyswarm service update --pull '' {service}"
    ),
    "the post_start hook": "correct the hook; it runs as soon as the container has started, so it may have to wait for "
    "the application",
    "bind source path does not exist": Remedy("create the path on {host}", _KEEP_AWAY),
    "waits for the disk at": "the service needs no change; see the mounts of {host} with `findmnt`",
    "failed to mount local volume": _CHECK_THE_VOLUME,
    "check the volume's driver options": _CHECK_THE_VOLUME,
    "port is already allocated": _ANOTHER_PORT,
    "address already in use": _ANOTHER_PORT,
    "cannot assign requested address": "{host} does not have the port's host address: add a constraint for the nodes "
    "that have it, or publish the port without mode=host",
    "protocol not supported": "run `modprobe sctp` on {host}, or publish the port without mode=host: the engine can "
    "publish SCTP ports only if the kernel has SCTP sockets",
    "unhealthy container": Remedy(
        "correct the health check or the program; if the program starts slowly", _SET_START_PERIOD
    ),
    "unable to start container process: exec:": _CORRECT_THE_COMMAND,
    "starting container process caused: exec:": _CORRECT_THE_COMMAND,
    'namespace {"time"': "runc on {host} is too old for its Docker Engine: update runc there; `pyswarm check` on "
    "{host} then tests it",
    "failed to initialize logging driver": "if the log driver's server is down, start it, and let {host} reach it; "
    "else correct the driver's options",
    "unable to find user": Remedy("use a user that the image has, or a numeric id", _SET_USER),
    "error mounting": "correct the target of the mount, secret or config",
    "remove it from the service too": "use `pyswarm service update` with --secret-rm or --config-rm",
    "invalid template": "correct the template in the service, secret or config",
}
"""The keys are parts of error messages of agents and the Docker Engine."""


def has_failed(task: Task) -> bool:
    """If the restart condition is `any`, or the task was interrupted, exit code 0 also counts as a failure."""
    if task.status.state is TaskState.COMPLETE and not is_interrupted_server(task):
        policy = task.spec.restart or RestartPolicy()
        return task.job_iteration is None and policy.condition is RestartCondition.ANY
    return task.status.state in _FAILURES


def has_succeeded(task: Task) -> bool:
    return task.status.state is TaskState.COMPLETE and not has_failed(task)


def recent_failures(view: View, service: Service, now: int) -> list[Task]:
    """Return the tasks that failed recently, sorted by time. Tasks with an outdated spec do not count."""
    failed = [
        task
        for task in view.tasks_of_service(service.id)
        if has_failed(task) and now - failed_at(task) < FAILURE_WINDOW and not is_dirty(view, task, service)
    ]
    return sorted(failed, key=lambda task: (failed_at(task), task.id))


def describe(failed: Sequence[Task], now: int, number: int = 0, since: int = 0) -> str:
    """Return a text such as `2 tasks failed in the last 5s: REASON`, with the reason of the last task in `failed`.

    If more tasks have failed, `number` is their number, and `since` the time (ns) of the first failure.
    """
    number = number or len(failed)
    seconds = max(1, -(-(now - (since or failed_at(failed[0]))) // SECOND))
    ends = " or ".join(sorted({_FAILURES[task.status.state] for task in failed}))
    reason = reason_of(failed[-1]) or failed[-1].status.message
    return f"{number} {pluralize(number, 'task')} {ends} in the last {format_duration(seconds * SECOND)}: {reason}"


def reason_of(task: Task) -> str:
    if task.status.state is TaskState.ORPHANED:
        return task.status.message
    if was_stopped_by_engine(task) and has_failed(task):
        return INTERRUPTED if task.status.err in ("", INTERRUPTED) else f"{task.status.err}: {INTERRUPTED}"
    if task.status.state is TaskState.COMPLETE and has_failed(task):
        return task.status.err or _ENDING_COMMAND
    container = task.status.container if task.status.code == StatusCode.EXITED else None
    meaning = _EXIT_CODES.get(container.exit_code) if container else None
    reason = f"{task.status.err}, which usually means {meaning}" if meaning else task.status.err
    if task.status.shortage and not task.status.evicted_memory:
        reason += f"; its node lacked {named([task.status.shortage])}"
    return reason


def is_fault_of_the_host(task: Task) -> bool:
    """Return whether the task's failure says nothing about the next task."""
    if task.is_excused or task.is_leaving or was_rejected_by_manager(task):
        return True
    return was_ended_by_host(task)


def was_ended_by_host(task: Task) -> bool:
    """Return whether a power loss, a reboot, the engine or a user of the host has ended the task."""
    return was_stopped_by_engine(task) or task.status.code in (StatusCode.HOST_RESTARTED, StatusCode.REMOVED)


def was_stopped_by_engine(task: Task) -> bool:
    """Return whether the task has ended because of its engine's signal. It may also crash long after a SIGHUP."""
    container = task.status.container
    if container is None or not container.was_interrupted or container.exit_code not in _EXIT_CODES_OF_A_STOP:
        return False
    return task.status.code not in (StatusCode.HOST_RESTARTED, StatusCode.OUT_OF_MEMORY)


def unserved_ports(view: View, service: Service) -> dict[str, str]:
    """Return a reason and a remedy for each node that cannot serve the service's ports. The keys are node ids."""
    own = ingress_bindings(service)
    found: dict[str, str] = {}
    for node in view.nodes():
        errors = [error for error in node.port_errors if error.binding in own]
        if errors and node.status.state is not NodeState.DOWN:
            host = node.description.hostname if node.description else node.id
            found[node.id] = port_messages(errors) + _advice_for_ports(errors).format(host=host)
    return found


def port_messages(errors: Sequence[PortError]) -> str:
    return "; ".join(error.message for error in errors)


def _advice_for_ports(errors: Sequence[PortError]) -> str:
    if all(error.owner for error in errors):  # their messages say how to hand the ports over
        return ". Or publish another port, or this one on another address: --publish ADDRESS:PORT:TARGET"
    return f": {_ANOTHER_NODE if all(error.protocol is Protocol.SCTP for error in errors) else _ANOTHER_PORT}"


def network_errors(view: View, service: Service) -> dict[str, str]:
    """Return the errors of each node that cannot set up the service's networks. The keys are node ids.

    A service that publishes ports on every node also uses the ingress network.
    """
    used = {reference.network_id for reference in service.spec.task.networks} | _ingress_of(view, service)
    return {
        node.id: reasons
        for node in view.nodes()
        if node.status.state is not NodeState.DOWN
        and (reasons := "; ".join(error.message for error in node.network_errors if error.network_id in used))
    }


def missing_networks(view: View, service: Service) -> dict[str, str]:
    """Return `network_errors`, and a reason for each node that publishes ports without the ingress network."""
    found = network_errors(view, service)
    for node in view.nodes() if _ingress_of(view, service) else ():
        description = node.description or NodeDescription()
        if OVERLAY not in description.network_features and node.status.state is not NodeState.DOWN:
            problem = "; ".join(description.network_problems) or NO_OVERLAY
            reason = f"tasks do not see the addresses of clients that connect to this node: {problem}"
            found[node.id] = "; ".join(filter(None, (found.get(node.id), reason)))
    return found


def _ingress_of(view: View, service: Service) -> set[str]:
    return {network.id for network in view.networks() if network.spec.ingress} if ingress_bindings(service) else set()


def remedy(view: View, task: Task) -> Remedy:
    """Return what to do about a failed task."""
    found = _template(task)
    words, command = found if isinstance(found, Remedy) else Remedy(found)
    if default := exceeded_default(view, task):
        words = f"{default}; to set one"
    elif found is _OUT_OF_MEMORY:
        own_limit = limits_of(TeamSpec(), task.spec).memory_bytes
        if own_limit:
            words = f"raise the service's memory limit of {format_size(own_limit)}"
    if command in _KEYS_IN_FILE and STACK in task.spec.container.labels:
        words += f": use {_KEYS_IN_FILE[command]} in the compose file"
        command = ""
    elif command == _KEEP_AWAY and _is_bound_to_a_host(task):
        command = ""
    elif command == _KEEP_AWAY:
        words += ", or keep the service's tasks off this node"
    names = {"host": host_of(view, task), "service": task.service_name}
    return Remedy(words.format_map(names), command.format_map(names))


def exceeded_default(view: View, task: Task) -> str:
    """Return a text about its team's default memory limit if the task was killed for exceeding it."""
    if _template(task) is not _OUT_OF_MEMORY or (team := team_of(view, task.service_name)) is None:
        return ""
    own, limit = (limits_of(spec, task.spec).memory_bytes for spec in (TeamSpec(), team.spec))
    return f"the service has no memory limit, so it gets its team's default, {format_size(limit)}" * (own != limit)


def lacked_host_memory(view: View, task: Task) -> bool:
    """Return whether the task was killed because its node lacked memory, and not for exceeding a limit."""
    if _template(task) in (_NODE_IS_FULL, _NEW_TASK_LACKS_MEMORY):
        return True
    if _template(task) is not _OUT_OF_MEMORY:
        return False
    return not limits_of(TeamSpec(), task.spec).memory_bytes and not exceeded_default(view, task)


def _template(task: Task) -> str | Remedy:
    # Faults of the node come first, because the error may show only their effect.
    if task.status.is_host_oom or task.status.evicted_memory:
        return _NEW_TASK_LACKS_MEMORY if task.is_unproved else _NODE_IS_FULL
    if was_stopped_by_engine(task):
        return _CHECK_THE_ENGINE
    if task.status.state is TaskState.COMPLETE and not task.status.err:
        return _RUN_ONCE if STACK in task.spec.container.labels else _USE_A_JOB
    if _FULL_DISK in task.status.err.lower() or task.status.shortage in (Shortage.DISK, Shortage.INODES):
        return _FREE_SPACE
    if _MISSING_IMAGE in task.status.err:
        if is_cluster_image(task.spec.container.image):
            return _REACH_THE_HOLDERS
        if lookup_error_code(task.status.err) == RATE_LIMITED:
            return _PULL_LESS
        if any(part in task.status.err for part in _NO_CONNECTION):
            return _REACH_THE_REGISTRY
        if STACK in task.spec.container.labels:
            return _CORRECT_THE_FILE
    if is_router(task) and _needs_other_processor(task):
        return _PORTABLE_ROUTER
    if task.status.code in _REMEDIES_BY_CODE:
        return _REMEDIES_BY_CODE[task.status.code]
    has_no_output = task.status.state is TaskState.REJECTED or task.status.start_failed
    usual = Remedy("change the service's spec", _KEEP_AWAY) if has_no_output else _READ_LOGS
    return next((advice for part, advice in _REMEDIES.items() if part in task.status.err), usual)


def _needs_other_processor(task: Task) -> bool:
    container = task.status.container
    return container is not None and container.exit_code in (_SIGILL, _LOADER_FAILED)


def _is_bound_to_a_host(task: Task) -> bool:
    constraints = task.spec.placement.constraints if task.spec.placement else ()
    return any(constraint.replace(" ", "").startswith("node.hostname==") for constraint in constraints)


def failed_at(task: Task) -> int:
    """Return the time (ns) of the task's failure."""
    # `timestamp` is from the node's clock, which can be ahead of this manager's clock.
    return min(task.status.timestamp, task.meta.updated_at)
