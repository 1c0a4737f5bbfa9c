"""Waits until the services of a stack run."""

import math
import time
from collections.abc import Mapping, Sequence
from functools import partial

from core.clock import SECOND
from core.units import format_duration
from pyswarm.client.connection import Client
from pyswarm.client.deployment.explanations import failure_reasons
from pyswarm.client.deployment.options import DEFAULT_TIMEOUT
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.service_waiting import read_findings
from pyswarm.client.deployment.statuses import with_statuses
from pyswarm.client.errors import OperationFailed
from pyswarm.client.lookups import objects_of
from pyswarm.client.progress.report import Line, Report
from pyswarm.client.progress.stack import ServiceProgress, report_of, warnings_of
from pyswarm.client.progress.verification import FAILURE_TIMEOUT, Verification, url_lines
from pyswarm.client.retry import INTERVAL, across_restarts
from pyswarm.client.texts.findings import VOLUME, attention, labelled
from pyswarm.common import api


def wait_for_services(
    client: Client,
    stack: str,
    services: Sequence[ServiceProgress],
    reporter: Reporter,
    timeout: int | None = None,
) -> bool:
    """Show the services' progress until all have converged. An interrupt ends the wait, but not the change.

    Return False after an interrupt.

    Raise OperationFailed with the reasons if a service fails, or after `timeout` nanoseconds. If `timeout` is 0,
    there is no limit. If `timeout` is None, the limit is DEFAULT_TIMEOUT, or FAILURE_TIMEOUT for failing tasks.
    The default limit of a service begins again while it has a canary or its image arrives. Both can take any time.
    """
    limit = DEFAULT_TIMEOUT if timeout is None else timeout
    show = reporter.start_progress()
    begin = time.monotonic()
    if timeout:
        client.limit.start_countdown()
    hint = f"The change was accepted and continues in the cluster. Check it with `pyswarm stack ps {stack}`."

    failure_timeout = FAILURE_TIMEOUT if timeout is None else math.inf
    for service in services:
        service.verification = Verification(partial(read_findings, client, service.name), failure_timeout)

    def poll() -> Report:
        found = with_statuses(client, objects_of(client, "services", stack), stack)
        return report_of(services, found, time.monotonic())

    def time_left() -> float:
        if not limit:
            return math.inf
        start = begin
        if timeout is None:
            starts = [service.busy_at or begin for service in services if not service.done]
            start = min(starts, default=begin)
        return start + limit / SECOND - time.monotonic()

    def reasons() -> list[str]:
        return list(failure_reasons(client, [service for service in services if not service.done]))

    try:
        while True:
            report = across_restarts(poll, hint, reporter.warn, time_left())
            show(_shown_lines(report, services))
            if report.done:
                conclude(stack, {service.name: service.verification for service in services}, reporter)
                return True
            if report.error or time_left() < 0:
                lines = across_restarts(reasons, hint, reporter.warn, time_left())
                heading = not_up(stack, None if report.error else limit)
                raise OperationFailed("\n".join([heading, *lines]))
            time.sleep(INTERVAL)
    except KeyboardInterrupt:
        reporter.info("Operation continuing in background.")
        reporter.info(f"Use `pyswarm stack ps {stack}` to check progress.")
        return False


def _shown_lines(report: Report, services: Sequence[ServiceProgress]) -> list[Line]:
    lines = list(report.lines)
    if not report.error:  # the error repeats the warnings
        lines += warnings_of(services)
    return lines


def not_up(stack: str, limit: int | None) -> str:
    """Return the first line of a failure. `limit` is the time (ns) that has passed, if that is the cause."""
    return f"{stack} did not come up{f' within {format_duration(limit)}' if limit else ''}:"


def conclude(stack: str, services: Mapping[str, Verification], reporter: Reporter) -> None:
    """Report the findings about services that have come up, and the URLs of their routes. The keys are names."""
    remarks: dict[str, api.Finding] = {}
    for name, verification in services.items():
        for item in verification.remarks:
            message = item["Message"] if item["Kind"] == VOLUME else f"{name}: {item['Message']}"
            remarks[message] = {**item, "Message": message}
    for line in labelled(remarks.values()):
        reporter.warn(line)
    if problems := [item for verification in services.values() for item in verification.problems]:
        reporter.status(f"Stack {stack} is up to date, {attention(problems)}")
    for line in url_lines(sorted(url for verification in services.values() for url in verification.urls)):
        reporter.status(line)
