"""Findings about a node that lacks a resource or whose CPUs are saturated, with the service that has taken most."""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from core.clock import SECOND
from core.model import Node, Overload, RestartCondition, Service, Shortage
from core.model.status import CPU
from core.settings.labels import STACK
from core.settings.routes import is_router
from core.settings.task_limits import has_limit
from core.units import format_size
from manager.finding import Code, Finding, Remedy, Severity
from manager.rules.pressure import pressure_text, shortages_of
from manager.state.store import View


class _Resource(NamedTuple):
    noun: str
    format: Callable[[int], str]
    flag: str
    compose_key: str
    advice: str
    """The remedy if no service can be given a limit."""


_RESOURCES: dict[str, _Resource] = {
    Shortage.MEMORY: _Resource(
        "memory",
        format_size,
        "--limit-memory SIZE",
        "deploy.resources.limits.memory",
        "`pyswarm stats` shows which services take the memory; give them limits and reservations, or add memory",
    ),
    Shortage.PIDS: _Resource(
        "process ids",
        str,
        "--limit-pids NUMBER",
        "deploy.resources.limits.pids",
        "`ps -eo nlwp,pid,comm --sort -nlwp` there shows the processes and their numbers of threads",
    ),
    CPU: _Resource(
        "CPUs",
        lambda nano_cpus: f"{round(nano_cpus / SECOND, 1):g}",
        "--limit-cpu NUMBER",
        "deploy.resources.limits.cpus",
        "if this is not expected, see `pyswarm stats`, and `top` there",
    ),
}
_FREE_THE_DISK = "delete files there, or enlarge the disk"


def of_pressure(view: View, node: Node) -> Iterator[Finding]:
    """Yield a finding about the node's shortages, and one about its CPUs."""
    reported = node.description.overloads if node.description else ()
    overloads = {overload.resource: overload for overload in reported}
    if shortages := shortages_of(node):
        # A shortage can lack its overload, as it does in a team's view.
        causes = [overloads[kind] for kind in shortages if kind in overloads and kind in _RESOURCES]
        yield _finding(view, Severity.WARNING, f"node {pressure_text(shortages)}", shortages, causes)
    if busy := overloads.get(CPU):
        text = "the node's CPUs have been saturated for minutes, and processes wait"
        severity = Severity.NOTE
        if busy.is_prolonged and (service := _consumer(view, busy)) and not _is_batch_job(service):
            text = "the node's CPUs have been saturated for over an hour, and processes wait"
            severity = Severity.WARNING
        yield _finding(view, severity, text, [CPU], [busy])


def _finding(view: View, severity: Severity, text: str, kinds: Sequence[str], causes: Sequence[Overload]) -> Finding:
    """Return a finding with a remedy for each of the resources `kinds`."""
    parts = [text]
    remedies = {kind: Remedy(_general_advice(kind)) for kind in kinds}
    for overload in causes:
        resource = _RESOURCES[overload.resource]
        if not overload.service_id:
            parts.append(f"no service without a limit has a large share of the {resource.noun}")
        elif service := _consumer(view, overload):
            figure = f"{resource.format(overload.used)} of {resource.format(overload.total)}"
            percent = round(overload.share * 100)
            parts.append(f"{service.spec.name} has taken {percent} % of the {resource.noun} ({figure})")
            remedies[overload.resource] = _set_limit(service, resource)
    *others, last = dict.fromkeys(remedies.values())
    words = "; ".join([*map(str, others), last.words])
    return Finding(Code.PRESSURE, severity, "; ".join(parts), words, command=last.command)


def _general_advice(kind: str) -> str:
    return _RESOURCES[kind].advice if kind in _RESOURCES else _FREE_THE_DISK


def _consumer(view: View, overload: Overload) -> Service | None:
    """Return the service that the overload names, unless it has been removed or given a limit since."""
    service = view.service(overload.service_id)
    if service is None or has_limit(service.spec.task, overload.resource):
        return None
    return service


def _is_batch_job(service: Service) -> bool:
    restart = service.spec.task.restart
    return service.spec.mode.is_job or (restart is not None and restart.condition is RestartCondition.NONE)


def _set_limit(service: Service, resource: _Resource) -> Remedy:
    name = service.spec.name
    if is_router(service.spec.task):
        return Remedy("the router has no limits: spread its clients over more nodes, or use a larger server")
    if STACK in service.spec.labels:  # the next deployment would undo a command
        return Remedy(f"give {name} a limit: use `{resource.compose_key}` in the compose file")
    return Remedy(f"give {name} a limit", f"pyswarm service update {resource.flag} {name}")
