"""Completes findings with what a node reports about a task's container: its health check and its sockets."""

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.docker.images import is_cluster_image
from core.model import HealthCheck, PortConfig, Protocol, PublishMode, Task, TaskState
from core.settings.ready import accepts_clients, ingress_address, plain_address
from core.settings.service import settings_of
from core.units import format_duration, format_rate, format_size
from core.words import pluralize, shortened
from manager.finding import START_TIME, Code, Finding, Severity
from proto.streams_pb2 import ContainerFacts, ImageProgress, ListeningSocket

_MAX_LINES = 5
"""The number of last lines of output that a finding shows."""
SEARCHED_LINES = 200
"""The number of lines in which `quoted` should look for the error."""
_MAX_LINE = 300
"""In bytes."""
_ERROR = re.compile(r"(?<![\w/.-])(?i:error|fatal|panic|emerg|critical)(?![\w/-]|\.\w)|\w(Error|Exception)\b")
"""A log level or the class of an exception, but no part of a path or an option."""
_COMPLAINT = re.compile(
    r"(?i)\b(can'?t|cannot|could not|unable to|no such|not (found|set)|denied|refused|failed|invalid|missing)\b"
)
"""The words of programs that mark their errors in no other way."""
_CHECK_THE_CHECK = "correct the check or the program; a slow start must fit into start_period (--health-start-period)"
_CHECK_SOONER = (
    "to check sooner after a start, set start_interval and start_period (--health-start-interval 1s "
    "--health-start-period 1m)"
)
ON_ALL_ADDRESSES = (
    "let the program listen on 0.0.0.0; if it listens on $HOSTNAME, as Next.js does, set the environment variable "
    "HOSTNAME=0.0.0.0"
)
"""$HOSTNAME has an address in each network of the task, and the Docker Engine lists them in any order."""


def quoted(title: str, text: str) -> tuple[str, ...]:
    """Return `title` and the last lines of `text`, marked as output. Return nothing for an empty text.

    Earlier lines that probably have the error are added, and `...` stands for the lines between.
    """
    lines = [line.rstrip() for line in text.splitlines() if line.strip()]
    if not lines:
        return ()
    numbers = _telling_lines(lines)
    shown: list[str] = []
    for number in numbers:
        if shown and number - 1 not in numbers:
            shown.append("...")
        shown.append(lines[number])
    return (f"{title}:", *(f"| {shortened(line, _MAX_LINE)}" for line in shown))


def _telling_lines(lines: Sequence[str]) -> list[int]:
    """Return the indexes of the last lines, and of earlier ones that probably have the error, in ascending order."""
    first = max(0, len(lines) - _MAX_LINES)
    numbers = set(range(first, len(lines)))
    # In Ruby, Java and Node.js, the error is the line above the indented stack trace.
    unindented = [number for number in range(first + 1) if not lines[number][0].isspace()]
    numbers.update(unindented[-1:])
    errors = _matching(_ERROR, lines) or _matching(_COMPLAINT, lines)
    if numbers.isdisjoint(errors):
        numbers.update(errors[-1:])
    return sorted(numbers)


def _matching(pattern: re.Pattern[str], lines: Sequence[str]) -> list[int]:
    return [number for number, line in enumerate(lines) if pattern.search(line[:_MAX_LINE])]


def with_facts(finding: Finding, facts: ContainerFacts) -> list[Finding]:
    """Return the findings that replace `finding`, given the facts about the container of its task."""
    task = finding.task
    assert task is not None, "facts are requested only for findings with a task"
    if finding.port:
        return [_with_route_port(finding, task, facts)]
    if finding.code is Code.RUNNING:
        closed = [*_not_listening(task, facts), *_closed_to_services(task, facts)]
        return [finding, *closed, *_health_of_running(task, facts)]
    if finding.code is Code.STARTING:
        return [_why_starting(finding, task, facts)]
    if facts.failed_checks:
        return [replace(finding, details=(*_last_check(task, facts), *finding.details))]
    return [finding]


def _arrival(progress: ImageProgress) -> str:
    share = format_size(progress.stored)
    if progress.size:
        share += f" of at most {format_size(progress.size)}"
    return f"its node has received {share} of its image, at {format_rate(progress.rate)}"


def _why_starting(finding: Finding, task: Task, facts: ContainerFacts) -> Finding:
    if facts.download.rate:
        return replace(finding, message=f"{finding.message}: {_arrival(facts.download)}")
    if facts.lacks_image and is_cluster_image(task.spec.container.image):
        return replace(finding, message=f"{finding.message}: the node has not received its image from the cluster yet")
    if facts.lacks_image:
        image = task.spec.container.image.partition("@")[0]
        advice = f"if this takes too long, run `docker pull {image}` on the node to see the progress"
        return replace(finding, message=f"{finding.message}: the node has not pulled its image yet", remedy=advice)
    if not (task.status.state is TaskState.STARTING and facts.is_running and facts.health_test):
        return finding
    has_failed = facts.last_check.exit_code != 0
    if facts.HasField("last_check") and not has_failed:
        return replace(finding, message=f"{finding.message}: its health check has passed")
    if has_failed:
        reason = "its health check fails"
        remedy = f"this is normal while the program starts. If it lasts, {_CHECK_THE_CHECK}"
    else:
        reason, remedy = _first_check(task)
    return replace(finding, message=f"{finding.message}: {reason}", remedy=remedy, details=_last_check(task, facts))


def _first_check(task: Task) -> tuple[str, str]:
    """Return the reason and the remedy for a task whose health check has not run yet."""
    reason = "it waits for its first health check"
    check = task.spec.container.health_check or HealthCheck()
    has_early_checks = (check.start_interval and check.start_period) or settings_of(task.spec).ready.start_period
    if has_early_checks:
        return reason, ""
    interval = f"the interval of {format_duration(check.interval)}" if check.interval else "the check's interval"
    return f"{reason}, which runs after {interval}", _CHECK_SOONER


def _health_of_running(task: Task, facts: ContainerFacts) -> Iterator[Finding]:
    if not facts.health_test:
        message = f"{task.service_name} has no health check, so pyswarm cannot tell whether its program works"
        yield Finding(Code.NO_HEALTH_CHECK, Severity.NOTE, message)
    elif count := facts.failed_checks:
        message = f"task {task.name} still runs, but has failed its last {count} {pluralize(count, 'health check')}"
        yield Finding(Code.HEALTH, Severity.WARNING, message, task=task, details=_last_check(task, facts))


def _last_check(task: Task, facts: ContainerFacts) -> tuple[str, ...]:
    command = _check_of_image(task, facts)
    if not facts.HasField("last_check"):
        return command
    result = f"the last check ended with exit code {facts.last_check.exit_code}"
    return (*command, *(quoted(result, facts.last_check.output) or (f"{result}, without output",)))


def _check_of_image(task: Task, facts: ContainerFacts) -> tuple[str, ...]:
    """Return a line with the health check's command, unless it is the spec's, which may have a password."""
    own = task.spec.container.health_check
    if own is not None and own.test:
        return ()
    kind, *words = facts.health_test or [""]
    return (f"health check: {shortened(' '.join(words) if kind == 'CMD-SHELL' else shlex.join(words), _MAX_LINE)}",)


def _not_listening(task: Task, facts: ContainerFacts) -> Iterator[Finding]:
    """Yield a finding for each target port that clients cannot reach.

    Many services publish a port that they do not use, such as 443. So an unused port beside a used one is a note.
    Without a health check, the program may still be starting, so the finding is at most a warning.
    """
    if not facts.has_sockets:
        return
    targets = {(port.protocol, port.target_port): port for port in task.ports if port.protocol is not Protocol.SCTP}
    closed = [port for port in targets.values() if not _is_open(task, port, facts.sockets)]
    is_unreachable = len(closed) == len(targets)
    is_undecided = is_unreachable and facts.run_time < START_TIME
    for port in closed:
        local = _on_port(port, facts.sockets)
        if is_unreachable and facts.health_test and facts.sockets:
            severity = Severity.ERROR
        else:
            severity = Severity.WARNING if is_unreachable or local else Severity.NOTE
        message, remedy = _why_closed(_published(port), port, facts.sockets, "target port")
        yield Finding(Code.NOT_LISTENING, severity, message, remedy, task, is_undecided)


def _closed_to_services(task: Task, facts: ContainerFacts) -> Iterator[Finding]:
    """Yield a finding for each TCP port that accepts visitors, but not the services in the task's own networks."""
    ingress = ingress_address(task)
    if not (ingress and task.spec.networks):
        return
    bound = [(item.port, plain_address(item.address)) for item in facts.sockets if item.protocol == Protocol.TCP]
    for_visitors = {port for port, address in bound if str(address) == ingress}
    for_services = {port for port, address in bound if str(address) != ingress and not address.is_loopback}
    for port in sorted(for_visitors - for_services):
        message = (
            f"the task listens on port {port} only at {ingress}, its address in the ingress network, so other "
            "services cannot connect to it"
        )
        yield Finding(Code.NOT_LISTENING, Severity.WARNING, message, ON_ALL_ADDRESSES, task)


def _with_route_port(finding: Finding, task: Task, facts: ContainerFacts) -> Finding:
    """Return why the port of the finding's route is closed, or the finding if the port is open.

    The routers may not have noticed yet that a new task has opened or lacks the port.
    """
    if not facts.has_sockets:
        return finding
    port, is_new = PortConfig(target_port=finding.port), facts.run_time < START_TIME
    if _is_open(task, port, facts.sockets):
        if finding.code is Code.ROUTE:
            return finding
        remedy = "the task listens on this port: check that the nodes reach each other, with `pyswarm check`"
        return replace(
            finding, severity=Severity.PROGRESS if is_new else finding.severity, remedy=remedy, is_undecided=is_new
        )
    message, remedy = _why_closed(finding.url, port, facts.sockets, "route's port")
    is_certain = bool(facts.sockets) and (bool(facts.health_test) or not is_new)
    severity = Severity.ERROR if is_certain and finding.severity is not Severity.WARNING else Severity.WARNING
    return replace(
        finding, code=Code.NOT_LISTENING, severity=severity, message=message, remedy=remedy, is_undecided=is_new
    )


def _why_closed(source: str, port: PortConfig, sockets: Sequence[ListeningSocket], setting: str) -> tuple[str, str]:
    """Return a message and a remedy. `source` leads to the port, and `setting` is the name of the port's number."""
    leads = f"{source} leads to port {port.target_port}"
    if local := _on_port(port, sockets):
        address = min((plain_address(socket.address) for socket in local), key=lambda item: item.is_loopback)
        message = f"{leads}, on which the task listens only at {address}"
        if address.is_loopback:
            return message, "let the program listen on 0.0.0.0"
        return f"{message}, not at its address in the ingress network", ON_ALL_ADDRESSES
    message = f"{leads}, on which nothing in the task listens"
    others = sorted({socket.port for socket in sockets if socket.protocol == port.protocol})
    if not others:
        return message, "check that the program has started, and opens this port"
    listed = shortened(", ".join(map(str, others)), _MAX_LINE)
    return f"{message}; it listens on {listed}", f"correct the {setting}, or let the program listen on it"


def _published(port: PortConfig) -> str:
    name = port.protocol.name.lower()
    return f"the published port {port.published_port}/{name}" if port.published_port else f"a published {name} port"


def _on_port(port: PortConfig, sockets: Sequence[ListeningSocket]) -> list[ListeningSocket]:
    return [socket for socket in sockets if (socket.protocol, socket.port) == (port.protocol, port.target_port)]


def _is_open(task: Task, port: PortConfig, sockets: Sequence[ListeningSocket]) -> bool:
    """Return whether a socket accepts the clients of a published port or route."""
    through_ingress = port.publish_mode is not PublishMode.HOST
    return any(accepts_clients(task, socket.address, through_ingress) for socket in _on_port(port, sockets))
