"""Stops and starts the services of a stack. The leader keeps the order, whether or not a client waits."""

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from core.clock import SECOND
from core.units import format_duration
from pyswarm.client.connection import Client
from pyswarm.client.deployment.explanations import ttl_notes
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.outcome import await_outcome, conclude
from pyswarm.client.deployment.releases import NOTHING_CHANGED, path_of
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.service_waiting import report_schedules
from pyswarm.client.deployment.statuses import with_statuses
from pyswarm.client.errors import OperationFailed
from pyswarm.client.failover import Effect
from pyswarm.client.hazards import check_change
from pyswarm.client.lookups import objects_of, services_by_name
from pyswarm.client.progress.report import Line
from pyswarm.client.retry import INTERVAL, across_restarts
from pyswarm.client.texts.services import STOP_PHASES


def stop_stack(client: Client, stack: str, names: Sequence[str], options: DeployOptions, reporter: Reporter) -> None:
    """Stop the services `names`, or all. Raise OperationFailed if their tasks do not end within the timeout."""
    services = across_restarts(lambda: services_by_name(client, stack), NOTHING_CHANGED, reporter.warn)
    check_change(client, {"Stopped": list(names or services)}, reporter.warn_once)
    _send(client, stack, "stop", names, reporter)
    reporter.info(f"Stopping {', '.join(names) or stack}")
    if options.wait:
        with _interruptible(stack, reporter):
            _await_stop(client, stack, options.timeout, reporter)
    for note in ttl_notes(client, stack):
        reporter.warn(note)


def start_stack(client: Client, stack: str, names: Sequence[str], options: DeployOptions, reporter: Reporter) -> None:
    """Start the services `names` with their dependencies, or all. Raise OperationFailed if they do not come up."""
    before = _stop_phases(client, stack, reporter)
    _send(client, stack, "start", names, reporter)
    started = sorted(before.keys() - _stop_phases(client, stack, reporter).keys())
    reporter.info(f"Starting {', '.join(started)}" if started else f"Not stopped: {', '.join(names) or stack}")
    if not options.wait:
        return
    services = services_by_name(client, stack)
    awaited = started or list(names or services)
    with _interruptible(stack, reporter):
        found = await_outcome(client, stack, awaited, options.timeout, reporter)
    if started:
        reporter.status(f"Started {', '.join(names) or stack}")
    conclude(stack, found, reporter)
    report_schedules((service for name, service in services.items() if name in started), reporter)


def _send(client: Client, stack: str, call: str, names: Sequence[str], reporter: Reporter) -> None:
    def post() -> None:
        client.post(path_of(stack, call), {"Services": names}, effect=Effect.GUARDED_CHANGE)

    across_restarts(post, _advice(stack), reporter.warn)


def _await_stop(client: Client, stack: str, timeout: int | None, reporter: Reporter) -> None:
    show = reporter.start_progress()
    begin = time.monotonic()
    if timeout:
        client.limit.start_countdown()
    while True:
        phases = _stop_phases(client, stack, reporter)
        show([Line(name, phase) for name, phase in phases.items()])
        late = ", ".join(name for name, phase in phases.items() if phase == "stopping")
        if not late:
            return
        if timeout and time.monotonic() - begin > timeout / SECOND:
            raise OperationFailed(f"still stopping after {format_duration(timeout)}: {late}. {_advice(stack)}")
        time.sleep(INTERVAL)


def _stop_phases(client: Client, stack: str, reporter: Reporter) -> dict[str, str]:
    """Return the phase of each service that is stopping or stopped, by name."""
    found = across_restarts(
        lambda: with_statuses(client, objects_of(client, "services", stack), stack), _advice(stack), reporter.warn
    )
    return {name: status["Phase"] for name, (_, status) in sorted(found.items()) if status["Phase"] in STOP_PHASES}


@contextmanager
def _interruptible(stack: str, reporter: Reporter) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        reporter.info(f"The change continues in the cluster. {_advice(stack)}")
        raise


def _advice(stack: str) -> str:
    return f"Check it with `pyswarm ps {stack}`."
