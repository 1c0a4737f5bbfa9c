"""Waits until the services of a stack run."""

import math
import time
from collections.abc import Collection, Sequence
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
from pyswarm.client.progress.report import Report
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
    silent: Collection[str] = (),
) -> bool:
    """Show the services' progress until all have converged. An interrupt ends the wait, but not the change.

    Return False after an interrupt. The services in `silent` have a line only while they are not done.

    Raise OperationFailed with the reasons if a service fails, or after `timeout` nanoseconds. If `timeout` is 0,
    there is no limit. If `timeout` is None, the limit is DEFAULT_TIMEOUT, or FAILURE_TIMEOUT for failing tasks.
    The default limit of a service begins again while it has a canary, whose steps can take any time.
    """
    limit = DEFAULT_TIMEOUT if timeout is None else timeout
    show, begin = reporter.start_progress(), time.monotonic()
    hint = f"The change was accepted and continues in the cluster. Check it with `pyswarm stack ps {stack}`."

    for service in services:
        failure_timeout = FAILURE_TIMEOUT if timeout is None else math.inf
        service.verification = Verification(partial(read_findings, client, service.name), failure_timeout)

    def poll() -> Report:
        return report_of(
            services, with_statuses(client, objects_of(client, "services", stack), stack), time.monotonic()
        )

    def time_left() -> float:
        starts = (service.canary_seen_at or begin for service in services if timeout is None and not service.done)
        return min(starts, default=begin) + limit / SECOND - time.monotonic() if limit else math.inf

    def reasons() -> list[str]:
        return list(failure_reasons(client, [service for service in services if not service.done]))

    try:
        while True:
            report = across_restarts(poll, hint, reporter.warn, time_left())
            warnings = [] if report.error else warnings_of(services)  # the error repeats them
            hidden = {service.name for service in services if service.done and service.name in silent}
            show([*(line for line in report.lines if line.label not in hidden), *warnings])
            if report.done:
                _conclude(stack, services, reporter)
                return True
            if report.error or time_left() < 0:
                lines = across_restarts(reasons, hint, reporter.warn, time_left())
                raise OperationFailed("\n".join([not_up(stack, None if report.error else limit), *lines]))
            time.sleep(INTERVAL)
    except KeyboardInterrupt:
        reporter.info("Operation continuing in background.")
        reporter.info(f"Use `pyswarm stack ps {stack}` to check progress.")
        return False


def not_up(stack: str, limit: int | None) -> str:
    """Return the first line of a failure. `limit` is the time (ns) that has passed, if that is the cause."""
    return f"{stack} did not come up{f' within {format_duration(limit)}' if limit else ''}:"


def _conclude(stack: str, services: Sequence[ServiceProgress], reporter: Reporter) -> None:
    """Report the findings about services that have come up, and the URLs of their routes."""
    remarks: dict[str, api.Finding] = {
        message: {**item, "Message": message}
        for service in services
        for item in service.verification.remarks
        for message in [item["Message"] if item["Kind"] == VOLUME else f"{service.name}: {item['Message']}"]
    }
    for line in labelled(remarks.values()):
        reporter.warn(line)
    if problems := [item for service in services for item in service.verification.problems]:
        reporter.status(f"Stack {stack} is up to date, {attention(problems)}")
    for line in url_lines(sorted(url for service in services for url in service.verification.urls)):
        reporter.status(line)
