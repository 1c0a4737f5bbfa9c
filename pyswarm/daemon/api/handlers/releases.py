"""Releases: deployments and rollbacks of whole stacks, which the leader carries out."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from aiohttp import web

from core.errors import NotFound
from core.model import Release, ReleaseRequest, Service
from core.settings.releases import Cause, Outcome, Progress, State
from core.settings.stacks import check_stack_size
from manager.control.for_teams import own_findings
from manager.diagnosis import Finding, in_order, of_task
from manager.diagnosis.releases import sources_of_errors
from manager.diagnosis.tasks import of_closed_port
from manager.releases.judge.release import Judge
from manager.releases.standing import Standing
from manager.releases.watch.watches import running_watch_time
from manager.rules.releases import (
    changed_services,
    differing_services,
    first_failed_attempt,
    releases_of,
    restorable,
    restore_commands,
    services_of,
    unpacked,
)
from manager.state.store import View
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.api.author import author
from pyswarm.daemon.api.handlers.services import warnings_in
from pyswarm.daemon.api.many_services import compute, compute_on
from pyswarm.daemon.api.node_diagnostics import with_diagnostics
from pyswarm.daemon.findings import routing_of
from pyswarm.daemon.http.audit import log_change
from pyswarm.daemon.http.caller import CALLER, WHOLE_VIEW
from pyswarm.daemon.http.request import (
    control,
    flag,
    new_request_id,
    node_of,
    read_large_body,
)
from pyswarm.daemon.wire.explanation import show_findings
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.releases import read_deployment, read_rollback, show_object, show_release

_MAX_DIAGNOSED = 50
"""The number of services for whose problems one request asks the nodes."""


async def deploy(request: web.Request) -> web.Response:
    """Check a whole stack, and store it as a release, which the leader then carries out. `dryRun` stores nothing.

    The body has the `Services`, each with its `Spec`, and the `Networks`, `Secrets` and `Configs`. The response has
    the `Outcome` (`created`, `joined` or `unchanged`) and the `Release`.
    A stack that is [too large](releases.md#limits) gets the status 413.
    The stack's other services stay, except those named in `Remove`, or all with `Prune`.
    With a `TTL` in nanoseconds, the stack is [removed after this time](stacks.md#stacks-that-expire).
    With `Restart` instead of specs, it [restarts](releases.md#restarts) the services named in `Restarted`, or all.
    Under the policy `safe`, each changed or restarted service has a [`Plan`](stacks.md#the-plan-of-a-release).
    The leader then chooses the order of each service with `Stated`, which says whether its files have an `Order`, a
    `RollbackOrder`, a `Pace` (a parallelism or a delay) and `Dependents`. A dry run announces `Outages` and `Gaps`.
    `MayStopFirst` names the services that stop first if they have one replica, or if no node has room for another.
    With `SkipSmokeTests`, no [smoke test](smoke-tests.md) runs.
    With `AcceptErrors`, failed requests do not fail the release.
    With `Strict`, it fails instead of being kept although paths became worse.
    If a dry run is refused, the audit trail names its `intent`: `deploy`, `remove`, `rollback` or `run`.
    With `deploy` and `rollback`, `Outages` leaves out the advice that a service's last update has given.
    The request can have `Content-Encoding: deflate`.
    """
    return await _submit(request, read_deployment)


async def roll_back(request: web.Request) -> web.Response:
    """Make a release that restores the release with the number `To`, or the state before the stack's last change.

    One-shot services run only with `RunJobs`. The response is that of a deployment.
    """
    return await _submit(request, read_rollback)


async def cancel(request: web.Request) -> web.Response:
    """Stop the one-shot services of the stack's active release, revert the release, and return it."""
    release = await control(request).cancel_release(request.match_info["stack"], author(request))
    log_change(request, release.name, "cancel")
    return json_response(show_release(release, {}))


async def list_releases(request: web.Request) -> web.Response:
    """Return the stack's releases, the newest first. `Differs` names the services that have changed since."""
    view, _ = await control(request).read_state()
    stack = request.match_info["stack"]
    count = max((len(release.services) for release in releases_of(view, stack)), default=0)
    return json_response(await compute_on(view, count, lambda state: _listed(state, stack)))


def _listed(view: View, stack: str) -> list[api.Release]:
    releases = releases_of(view, stack)
    shown = [_shown(view, release, {}) for release in releases]
    if releases and (differing := differing_services(view, releases[0])):
        shown[0]["Differs"] = differing
    return shown


async def inspect(request: web.Request) -> web.Response:
    """Return a release with the `Progress` and the `Findings` of its services. `specs` adds their specs.

    During the watch, `WatchTime` has its planned length. Then [`Evidence`](watch.md#the-evidence) says what it saw.
    `KeptWorse` is set if it has succeeded although paths became worse, and `Recovered` once they have worked again.
    While a service has old and new tasks for a switch, `Switched` says whether the new ones have the clients.
    `Testable` says that they only wait for the smoke tests.
    `Pools` is `old` while connection pools still use the old tasks, and `new` once they have moved.
    """
    cluster, stack, number = control(request), request.match_info["stack"], request.match_info["number"]
    view, _ = await cluster.read_state()
    routing = await routing_of(cluster, services_of(view, stack).values())
    view, now = await cluster.read_state()
    releases = releases_of(view, stack)
    if (release := next((item for item in releases if str(item.number) == number), None)) is None:
        raise NotFound(f"stack {stack} has no release {number}: see `pyswarm stack releases {stack}`")
    standings: Mapping[str, Standing] = {}
    if release is releases[0] and release.state != State.SUCCEEDED:
        whole = request.get(WHOLE_VIEW, view)
        judged = whole.get(Release, release.id) or release
        count = len(changed_services(judged))
        standings = await compute_on(whole, count, lambda state: Judge(state, judged, routing, now).standings())
    elif release.state == State.SUCCEEDED:
        standings = {member.name: Standing(Progress.DONE) for member in changed_services(release)}
    found = {name: _findings(view, release, name, standing, now) for name, standing in standings.items()}
    for name, finding in sources_of_errors(view, release).items():
        found[name] = [*found.get(name, ()), finding]
    if WHOLE_VIEW in request:
        found = {name: own_findings(request[CALLER].rights, items) for name, items in found.items()}
    with_problems = [name for name in standings if any(item.is_problem for item in found[name])]
    with_problems.sort(key=lambda name: release.cause is None or name != release.cause.service)
    diagnosed = set(with_problems[:_MAX_DIAGNOSED])
    parts = await asyncio.gather(
        *(_progress(request, standings[name], found[name], name in diagnosed) for name in standings)
    )
    details, with_specs = dict(zip(standings, parts, strict=True)), flag(request, "specs")
    count = len(release.services) if with_specs else 0
    shown = await compute_on(view, count, lambda state: _shown(state, release, details, with_specs))
    if watch_time := running_watch_time(release, standings):
        shown["WatchTime"] = watch_time
    return json_response(shown)


async def _submit(request: web.Request, read: Callable[[Fields, str, str], ReleaseRequest]) -> web.Response:
    cluster = control(request)
    is_dry_run = flag(request, "dryRun")
    by = author(request)
    stack = request.match_info["stack"]
    body = await read_large_body(request, "a release's request")
    fields = Fields(body)
    count = len(Fields(body).items("Services"))
    check_stack_size(stack, count)
    request_id = fields.text("RequestID").encode() or new_request_id()
    wanted = await compute(count, lambda: read(fields, stack, by))
    fields.refuse_others()
    if CALLER in request:  # a client can state any name
        options = replace(wanted.options, client_user=request[CALLER].name, client_host="")
        wanted = replace(wanted, options=options)

    view, _ = await cluster.read_state()
    before = services_of(view, wanted.stack)
    result = await cluster.submit_release(wanted, request_id, is_dry_run)
    release = result.release
    is_new = result.outcome == Outcome.CREATED
    is_stored = is_new and not is_dry_run

    shown = None
    warnings: list[str] = []
    if release is not None:
        if is_stored:
            log_change(request, release.name, "release", [member.name for member in changed_services(release)])
        count = len(release.services)
        shown = await compute_on(view, count, lambda _: show_release(release, {}, with_specs=is_dry_run))
        if is_new:
            warnings = await compute_on(
                node_of(request).view() or view, count, lambda state: _warnings(state, release, before)
            )
    outages = dict(result.outages)
    if request.query.get("intent") in ("deploy", "rollback"):
        outages |= result.repeated_outages
    response: api.ReleaseResult = {
        "Outcome": result.outcome,
        **omit_zero(Release=shown, Skipped=list(result.skipped)),
        **omit_zero(Outages=outages, Gaps=list(result.gaps)),
        "Objects": [show_object(item) for item in result.objects],
        "Warnings": warnings,
    }
    return json_response(response, status=201 if is_stored else 200)


def _warnings(view: View, release: Release, before: Mapping[str, Service]) -> list[str]:
    specs = unpacked(release.specs).wanted
    found: list[str] = []
    for spec in (specs[member.name] for member in changed_services(release) if member.name in specs):
        current = before.get(spec.name)
        stays_stopped = release.is_rollback and current is not None and current.is_stopped
        found += warnings_in(view, spec, current, Service(spec=spec, is_stopped=stays_stopped))
    return list(dict.fromkeys(found))


def _shown(
    view: View, release: Release, details: Mapping[str, api.ReleaseProgress], with_specs: bool = False
) -> api.Release:
    is_restorable = any(item.id == release.id for item in restorable(view, releases_of(view, release.stack)))
    shown: api.Release = {**show_release(release, details, with_specs), **omit_zero(Restorable=is_restorable)}
    if first := first_failed_attempt(view, release):
        shown["FirstFailure"] = {"Number": first.number, "RestoreCommands": restore_commands(first)}
    return shown


def _findings(view: View, release: Release, name: str, standing: Standing, now: int) -> list[Finding]:
    """Return the findings about a service that is not done. For the cause of a failure, return those of its task."""
    cause = next((item for item in (release.cause, release.revert_cause) if item and item.service == name), None)
    if cause is not None and cause.code == Cause.SMOKE_TEST_FAILED:  # the cause has its output
        return []
    task = view.task(cause.task_id) if cause else None
    if cause is not None and task is not None:
        found = of_task(view, task, now)
        if cause.code == Cause.NOT_READY and not any(item.is_problem for item in found):
            return [of_closed_port(task, cause.message)]
        if found:
            return found
    if standing.status is None or standing.progress in (Progress.DONE, Progress.REVERTED):
        return list(standing.routes)
    return in_order([*standing.status.findings, *standing.routes])


async def _progress(
    request: web.Request, standing: Standing, findings: Sequence[Finding], may_call_nodes: bool
) -> api.ReleaseProgress:
    # Clients poll, so only problems are worth a call to a node.
    problems = [item for item in findings if item.is_problem]
    if may_call_nodes:
        problems = await with_diagnostics(problems, control(request), node_of(request).streams())
    shown = show_findings([*problems, *(item for item in findings if not item.is_problem)])
    counts: api.ReleaseProgress = (
        {"Running": standing.status.done, "Desired": standing.status.total} if standing.status else {}
    )
    details: api.ReleaseProgress = omit_zero(
        WaitsFor=list(standing.waits_for), Pools=standing.pools or "", Testable=standing.is_testable, **shown
    )
    return {"Progress": standing.progress, **counts, **details, **omit_none(Switched=standing.has_switched)}
