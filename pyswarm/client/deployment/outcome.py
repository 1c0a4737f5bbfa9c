"""Reads what the managers find about a stack after its release: problems, and the URLs that respond.

A release judges only the services that it changes, and does not wait for certificates.
"""

import time
from collections.abc import Collection, Mapping, Sequence
from functools import partial

from core.clock import SECOND
from core.units import format_duration
from pyswarm.client.connection import Client
from pyswarm.client.deployment.explanations import problem_lines, read_explanation
from pyswarm.client.deployment.options import DEFAULT_TIMEOUT
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.service_waiting import findings_read, read_findings
from pyswarm.client.deployment.statuses import with_statuses
from pyswarm.client.errors import OperationFailed, unless_not_found
from pyswarm.client.formatting import seconds_of
from pyswarm.client.lookups import objects_of
from pyswarm.client.progress.report import Line
from pyswarm.client.progress.verification import Verification, url_lines
from pyswarm.client.retry import across_restarts
from pyswarm.client.texts.findings import ERROR, NOTE, VOLUME, attention, labelled
from pyswarm.common import api

_PERIOD = 0.4
"""Seconds between two requests for the findings."""
_OF_A_START = ("starting", "not-ready", "replicas", "update", "placement", "dependency")
"""The kinds of findings with which a service is not up yet."""
_OF_AN_OUTAGE = ("failures", "not-restarted", "placement", "no-servers", "not-listening", "node", "members")
_Findings = Mapping[str, Sequence[api.Finding]]


def await_outcome(
    client: Client,
    stack: str,
    names: Sequence[str],
    timeout: int | None,
    reporter: Reporter,
    unchanged: Collection[str] = (),
    is_watched: bool = False,
) -> dict[str, Verification]:
    """Wait until the findings about the services are decided, and return them. Raise OperationFailed for errors.

    `timeout` is in nanoseconds: 0 for no limit, and None for the default. `unchanged` are the services that a
    successful release has left alone. If they lack a node that is down, this is only reported. So are all findings
    about cron jobs. With `is_watched`, the release is still in its watch, so its unfinished updates delay nothing.
    """
    limit = DEFAULT_TIMEOUT if timeout is None else timeout
    show = reporter.start_progress()
    begin = time.monotonic()
    if timeout:
        client.limit.start_countdown()
    advice = f"Check the stack with `pyswarm stack ps {stack}`."
    while True:
        found = across_restarts(lambda: _read(client, names), advice, reporter.warn)
        if is_watched:
            found = {name: [item for item in items if item["Kind"] != "update"] for name, items in found.items()}
        judged = {name: items for name, items in found.items() if _is_judged(items, name in unchanged)}
        pending = {name: [item for item in items if _is_pending(item)] for name, items in judged.items()}
        pending = {name: items for name, items in pending.items() if items}
        failed = across_restarts(partial(_failed, client, stack, judged), advice, reporter.warn)
        if failed:
            raise OperationFailed(_failure(client, not_up(stack, None), failed, found))
        if not pending:
            break
        if limit and time.monotonic() - begin > limit / SECOND:
            raise OperationFailed(_failure(client, not_up(stack, limit), list(pending), found))
        show([Line(name, _waiting_text(items[0])) for name, items in pending.items()])
        time.sleep(_PERIOD)
    return {name: Verification.of(items) for name, items in found.items()}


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


def not_up(stack: str, limit: int | None) -> str:
    """Return the first line of a failure. `limit` is the time (ns) that has passed, if that is the cause."""
    return f"{stack} did not come up{f' within {format_duration(limit)}' if limit else ''}:"


def errors_of(client: Client, names: Sequence[str]) -> dict[str, str]:
    """Return a line with the first error of each service whose tasks do not serve, by the service's name."""
    lines = {}
    for name, findings in _read(client, names).items():
        errors = [item for item in findings if item["Severity"] == ERROR and item["Kind"] in _OF_AN_OUTAGE]
        if errors:
            lines[name] = f"{name}: {errors[0]['Message']}"
    return lines


def kills_in(client: Client, release: api.Release) -> list[str]:
    """Return a warning for each service with a task that was killed since the release began."""
    stack = release["Stack"]
    names = {service["ID"]: service["Spec"]["Name"] for service in objects_of(client, "services", stack)}
    lines = set()
    for task in objects_of(client, "tasks", stack):
        kill = task["Status"].get("Warning")
        name = names.get(task["ServiceID"])
        if kill and name and seconds_of(task["UpdatedAt"]) >= seconds_of(release["CreatedAt"]):
            lines.add(f"WARNING: {name} may have lost requests or jobs, because a task was {kill}")
    return sorted(lines)


def _read(client: Client, names: Sequence[str]) -> _Findings:
    with client.remembering():
        client.prefetch(map(findings_read, names))
        return {name: read_findings(client, name) for name in names}


def _is_judged(findings: Sequence[api.Finding], is_unchanged: bool) -> bool:
    """Return whether a service's findings may fail or delay the command. No deployment starts a cron job's runs."""
    is_cron_job = any(item["Kind"] == "cron" for item in findings)
    return not is_cron_job and not (is_unchanged and _lacks_node(findings))


def _lacks_node(findings: Sequence[api.Finding]) -> bool:
    return any(item["Kind"] == "node" and item["Severity"] != NOTE for item in findings)


def _is_pending(finding: api.Finding) -> bool:
    return bool(finding.get("Undecided")) or (finding["Kind"] in _OF_A_START and finding["Severity"] != NOTE)


def _failed(client: Client, stack: str, found: _Findings) -> list[str]:
    """Return the services with an error that is not worth a wait. Failures may be over if all tasks run again."""
    errors = [(name, item) for name, items in found.items() for item in items if item["Severity"] == ERROR]
    failed = {name for name, item in errors if not item.get("Undecided")}
    crashed = {name for name, item in errors if item["Kind"] == "failures"}
    if crashed - failed:
        failed |= crashed - _running_services(client, stack)
    return [name for name in found if name in failed]


def _running_services(client: Client, stack: str) -> set[str]:
    statuses = with_statuses(client, objects_of(client, "services", stack), stack)
    return {name for name, (_, status) in statuses.items() if status["Phase"] == "running"}


def _waiting_text(finding: api.Finding) -> str:
    if "URL" in finding:
        return f"waiting for {finding['URL']}: {finding['Message']}"
    if finding["Kind"] == "failures":
        return "its tasks have failed recently; waiting to see whether the new ones keep running"
    return "waiting for its tasks"


def _failure(client: Client, heading: str, names: Sequence[str], found: _Findings) -> str:
    lines = [heading]
    for name in names:
        explanation = unless_not_found(read_explanation, client, name)
        lines.append(f"{name}: " + "\n".join(problem_lines(found[name], explanation)))
    return "\n".join(lines)
