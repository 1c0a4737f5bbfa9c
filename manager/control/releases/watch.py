"""Decides when a release has passed its watch, and fails it if it has broken a route."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from core.clock import SECOND
from core.levels import LEVEL_0_6
from core.model import Node, Release, ReleaseCause, ReleaseWatch, Service, Silence
from core.model.requests import OUTCOME_TEXTS, Regression, RequestOutcome
from core.settings.releases import Cause, Progress, Revert, State
from core.settings.service import settings_of
from manager.control.releases.outgoing import outgoing_tasks
from manager.control.releases.progress import READY
from manager.control.releases.route_scope import awaited_by_routes, is_server, lasting_services, may_fail_all
from manager.control.releases.service_progress import Verdict, is_past_timeout
from manager.queries.nodes import end_of_silence, is_silent
from manager.queries.releases import changed_services, is_first, services_of
from manager.routing.traffic import Traffic
from manager.state.store import Transaction, View
from manager.state.store.level import level_of
from manager.verdict.baseline import Baseline
from manager.verdict.evidence import combined
from manager.verdict.request_log import RequestLog, from_sums
from manager.verdict.route_watch import RECOVERY, Excuses, RouteWatch

_MAX_RESTORED = 500
_TIME_TO_END = 15 * SECOND
"""So long (ns) before a release's timeout, a doubt no longer prolongs its watch."""


@dataclass(slots=True)
class _StackWatch:
    release_id: str
    has_baselines: bool
    """False if the release has begun under another leader."""
    routes: dict[str, RouteWatch] = field(default_factory=dict)
    """By the routes' keys."""
    ends_at: int = 0
    """Set once all services have the new version."""
    done_at: int = 0
    """When the last service has passed its own watch."""


class Watches:
    """The watches of one leader's running releases."""

    def __init__(self, traffic: Traffic) -> None:
        self._traffic = traffic
        self._stacks: dict[str, _StackWatch] = {}
        self._disturbed_until = 0
        self._silent_until: dict[str, int] = {}
        """By the ids of nodes."""

    def note_disturbance(self, now: int) -> None:
        """Record that any node may have been cut off until now."""
        self._disturbed_until = now + RECOVERY

    def note_silence(self, view: View, node: Node, now: int) -> None:
        """Record that the node has been silent until now.

        An extended grace period excuses no errors: it has no limit, and the node's containers and network work then.
        """
        self._silent_until[node.id] = min(now, end_of_silence(view, node, Silence.SHORT))

    def forget(self, stack: str) -> None:
        self._stacks.pop(stack, None)

    def store_counts_before(self, tx: Transaction, release: Release, now: int) -> Release:
        """Store what the stack's routes have served before the release, unless that is done. Return the release."""
        if release.watch is None or release.watch.has_counts or not _judges_routes(tx, release):
            return release
        routes = [log.baseline(now).all_paths for log in self._logs(services_of(tx, release.stack)).values()]
        errors = round(sum(len(route) * route.share(RequestOutcome.SERVER_ERROR) for route in routes))
        watch = replace(release.watch, requests_before=sum(map(len, routes)), errors_before=errors, has_counts=True)
        self._stacks[release.stack] = _StackWatch(release.id, has_baselines=True)
        return tx.change(release, watch=watch)

    def advance(
        self, tx: Transaction, release: Release, verdicts: Mapping[str, Verdict], now: int
    ) -> ReleaseCause | None:
        """Judge the latest requests, and end the watch when it is over. Return a cause if the release has failed."""
        assert release.watch is not None
        state = self._stacks.get(release.stack)
        if state is None or state.release_id != release.id:
            state = self._stacks[release.stack] = _StackWatch(release.id, has_baselines=False)
        if not state.ends_at and _has_all_servers(release, verdicts):
            state.ends_at = now + _duration(verdicts)
        broken = self._observe(tx, release, verdicts, state, now) if _judges_routes(tx, release) else None
        if broken is not None:
            tx.change(release, watch=_with_evidence(tx, release.watch, state, now))
            return _cause(release, [route.totals(broken.outcome, now) for route in state.routes.values()])
        awaited = (member for member in changed_services(release) if not member.is_removed_last)
        if any(verdicts[member.name].progress is not Progress.DONE for member in awaited):
            return None
        state.done_at = state.done_at or now
        planned_end = max(state.ends_at, state.done_at)
        must_decide = now >= planned_end and release.options.timeout and is_past_timeout(release, now + _TIME_TO_END)
        if must_decide or all(route.has_passed(planned_end, now) for route in state.routes.values()):
            watch = _with_evidence(tx, release.watch, state, now)
            tx.change(release, watch=replace(watch, is_over=True, passed_at=now))
        elif now >= state.ends_at and not release.watch.is_prolonged and level_of(tx) >= LEVEL_0_6:
            tx.change(release, watch=replace(release.watch, is_prolonged=True))
        return None

    def _observe(
        self, view: View, release: Release, verdicts: Mapping[str, Verdict], state: _StackWatch, now: int
    ) -> Regression | None:
        """Judge each route whose services have the new version. Before, old and new ones may not fit together."""
        assert release.watch is not None
        services = services_of(view, release.stack)
        unready = {item.name for item in lasting_services(release) if verdicts[item.name].progress not in READY}
        excuses = self._excuses(view, services, now)
        if any(is_server(view, services[name]) for name in unready & services.keys()):
            excuses = excuses._replace(some_until=max(excuses.some_until, now))
        logs = self._logs(services)
        for key, awaited in awaited_by_routes(view, release, services).items():
            if key not in state.routes and key in logs and awaited.isdisjoint(unready):
                baseline = logs[key].baseline(now) if state.has_baselines else _stored_baseline(release.watch)
                follows_outage = any(verdicts[name].was_down for name in awaited)
                state.routes[key] = RouteWatch(logs[key], baseline, _duration(verdicts), follows_outage, now)
        if release.options.accepts_errors:
            return None
        return next(filter(None, (route.observe(excuses, now) for route in state.routes.values())), None)

    def _excuses(self, view: View, services: Mapping[str, Service], now: int) -> Excuses:
        for node in filter(is_silent, view.nodes()):
            self.note_silence(view, node, now)
        self._silent_until = {node_id: time for node_id, time in self._silent_until.items() if now < time + RECOVERY}
        ends = {node_id: time + RECOVERY for node_id, time in self._silent_until.items()}
        outage_ends = (end for node_id, end in ends.items() if may_fail_all(view, node_id, services))
        return Excuses(max(ends.values(), default=0), max([self._disturbed_until, *outage_ends]))

    def _logs(self, services: Mapping[str, Service]) -> dict[str, RequestLog]:
        return {key: log for service in services.values() for key, log in self._traffic(service.id).logs.items()}


def withdraw_names(tx: Transaction, release: Release, verdicts: Mapping[str, Verdict]) -> None:
    """Once the new version serves, let only old tasks reach the services that the release will remove."""
    assert release.watch is not None
    services = services_of(tx, release.stack)
    leaving = [services[item.name].id for item in release.services if item.is_removed_last and item.name in services]
    if not leaving or release.watch.withdrawn or release.options.revert == Revert.NEVER:
        return
    if _has_all_servers(release, verdicts) and _judges_routes(tx, release):
        watch = replace(release.watch, withdrawn=tuple(leaving), old_clients=outgoing_tasks(tx, release))
        tx.change(release, watch=watch)


def running_watch_time(release: Release, verdicts: Mapping[str, Verdict]) -> int:
    """Return the planned length (ns) of the watch, while all services have their new version; else 0."""
    if release.state != State.RUNNING or release.watch is None or release.watch.is_over or is_first(release):
        return 0
    return _duration(verdicts) if _has_all_servers(release, verdicts) else 0


def _duration(verdicts: Mapping[str, Verdict]) -> int:
    return max((verdict.watch_time for verdict in verdicts.values()), default=0)


def _stored_baseline(watch: ReleaseWatch) -> Baseline:
    baseline = Baseline()
    for request in from_sums(watch.requests_before, watch.errors_before, now=0, most=_MAX_RESTORED):
        baseline.add(request)
    return baseline


def _with_evidence(view: View, watch: ReleaseWatch, state: _StackWatch, now: int) -> ReleaseWatch:
    if not state.routes or level_of(view) < LEVEL_0_6:
        return watch
    return replace(watch, evidence=combined([route.evidence(key, now) for key, route in state.routes.items()]))


def _cause(release: Release, routes: Sequence[Regression]) -> ReleaseCause:
    """Return the cause with the sums of all routes. It names no path, because it also goes to receivers."""
    assert release.watch is not None
    outcome = routes[0].outcome
    result = "got a 5xx status" if outcome is RequestOutcome.SERVER_ERROR else OUTCOME_TEXTS[outcome]
    counts = f"{sum(route.failed for route in routes)} of {sum(route.requests for route in routes)}"
    message = f"{counts} requests to the stack's routes {result} with the new version"
    if requests_before := sum(route.requests_before for route in routes):
        message += f", and {sum(route.failed_before for route in routes)} of {requests_before} before"
    advice = f"see `pyswarm stack logs {release.stack}`"
    if release.watch.withdrawn:
        names = ", ".join(item.name for item in release.services if item.is_removed_last)
        advice = f"check whether it still uses {names}, which the release removes, and {advice}"
    return ReleaseCause(Cause.ERRORS, f"{message}; {advice}")


def _judges_routes(view: View, release: Release) -> bool:
    services = services_of(view, release.stack).values()
    return not is_first(release) and any(settings_of(service.spec).routes for service in services)


def _has_all_servers(release: Release, verdicts: Mapping[str, Verdict]) -> bool:
    return all(verdicts[item.name].progress in READY for item in lasting_services(release))
