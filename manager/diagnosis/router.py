"""Findings about the router, which concern all routes."""

from collections.abc import Iterator
from dataclasses import replace

from core.routes import OPTIONS_SINCE, ROUTER_NAME
from manager.diagnosis.finding import Code, Finding, Severity
from manager.diagnosis.nodes import unserved_router_ports
from manager.diagnosis.service import of_service
from manager.orchestrator.router_keeper import MAKING_IMAGE, failed_upgrade, problem_of
from manager.routing.settings import router_service
from manager.store import View
from manager.tasks import is_running, is_wanted
from manager.volumes.homes import hostname_of


def of_router(view: View, now: int) -> Iterator[Finding]:
    """Yield why no router runs, or why nodes cannot forward requests to the routers."""
    service = router_service(view)
    if service is not None:
        yield from unserved_router_ports(view, service)
        if any(is_wanted(task) and is_running(view, task) for task in view.tasks_of_service(service.id)):
            if message := failed_upgrade(view):
                yield Finding(Code.ROUTER, Severity.WARNING, message)
            return
    if (reason := problem_of(view)) or service is None:
        yield _starting(reason) if reason in ("", MAKING_IMAGE) else _failed(reason)
        return
    causes = [item for item in of_service(view, service, now) if item.code is not Code.PORT]
    if causes and causes[0].severity is Severity.ERROR:
        yield replace(
            _failed(causes[0].message), remedy="for details", command=f"pyswarm service explain {ROUTER_NAME}"
        )
    else:
        yield _starting(causes[0].message if causes and causes[0].severity is Severity.WARNING else "")


def outdated_routers(view: View) -> str:
    """Return the names of the nodes whose router tasks ignore the settings of `OPTIONS_SINCE`."""
    service = router_service(view)
    nodes = (
        (view.node(task.node_id) for task in view.tasks_of_service(service.id) if is_wanted(task)) if service else ()
    )
    names = {
        hostname_of(node) for node in nodes if node and node.description and node.description.level < OPTIONS_SINCE
    }
    return ", ".join(sorted(names))


def _starting(reason: str) -> Finding:
    message = "no router runs yet" + (f": {reason}" if reason else "")
    return Finding(Code.ROUTER, Severity.PROGRESS, message, is_undecided=True)


def _failed(reason: str) -> Finding:
    return Finding(Code.ROUTER, Severity.ERROR, f"no router runs: {reason}")
