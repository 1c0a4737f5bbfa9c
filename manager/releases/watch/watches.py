"""Decides when a release has passed its watch, and fails it if it has broken a route."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from core.clock import SECOND
from core.model import Release, ReleaseCause, ReleaseWatch
from core.model.requests import OUTCOME_TEXTS, RequestOutcome
from core.settings.releases import REPLICAS_KEY, Cause, Progress, Revert, State
from manager.releases.judge.exposure import Exposure, exposure_of, has_all_servers, judges_routes
from manager.releases.judge.service import end_of_timeout, is_past_timeout
from manager.releases.outgoing import outgoing_tasks
from manager.releases.standing import Standing
from manager.releases.watch.evidence import combined
from manager.releases.watch.excuses import Silences
from manager.releases.watch.route_watch import RouteWatch, fails_more, is_failing
from manager.routing.requests.baseline import Baseline
from manager.routing.requests.request_log import RequestLog, from_sums
from manager.routing.traffic import Traffic
from manager.rules.releases import changed_services, is_first, services_of
from manager.rules.smoke_tests import pending_tests
from manager.rules.worse_paths import broken_paths, describe_paths
from manager.state.store import Transaction, View

_MAX_RESTORED = 500
_TIME_TO_END = 15 * SECOND
"""So long (ns) before a release's timeout, a doubt no longer prolongs its watch."""
_LONGEST_WARM_UP = 600 * SECOND
_TIME_TO_REPAIR = 20 * SECOND
"""The time (ns) in which a release may replace a superseded one's broken tasks. A revert would be no faster."""


@dataclass(slots=True)
class _StackWatch:
    release_id: str
    proved: range
    """The time (ns) in the release in which this leader has seen only proved tasks serve."""
    has_baselines: bool
    """False if the release has begun under another leader."""
    exposure: Exposure = field(default_factory=Exposure)
    was_exposed: bool = False
    decides_from: int = 0
    routes: dict[str, RouteWatch] = field(default_factory=dict)
    """By the routes' keys."""
    live_at: int = 0
    """When all services had got the new version."""
    ends_at: int = 0
    done_at: int = 0
    """When the last service has passed its own watch."""

    def follow(self, exposure: Exposure, now: int) -> None:
        """Record the present exposure. Drop the requests of an outage, and those of a version that is replaced."""
        if exposure.has_outage or (self.exposure.is_repairing and not exposure.is_repairing):
            self.routes.clear()
            self.decides_from = 0
        elif exposure.is_repairing and not self.exposure.is_repairing:
            self.decides_from = now + _TIME_TO_REPAIR
        self.exposure = exposure
        self.was_exposed |= exposure.has_outage or bool(exposure.services)
        if not self.was_exposed:
            self.proved = range(self.proved.start, now)


class Watches:
    """The watches of one leader's running releases."""

    def __init__(self, traffic: Traffic, silences: Silences) -> None:
        self._traffic = traffic
        self._silences = silences
        self._stacks: dict[str, _StackWatch] = {}

    def forget(self, stack: str) -> None:
        self._stacks.pop(stack, None)

    def planned_end(self, release: Release) -> int:
        """Return when (ns) this leader's watch should end; 0 before it has begun. Each leader watches anew."""
        state = self._stacks.get(release.stack)
        return state.ends_at if state is not None and state.release_id == release.id else 0

    def store_counts_before(self, tx: Transaction, release: Release, now: int) -> Release:
        """Store what the stack's routes have served before the release, unless that is done. Return the release."""
        if release.watch is None or release.watch.has_counts or not judges_routes(tx, release):
            return release
        services = services_of(tx, release.stack).values()
        logs = {key: log for service in services for key, log in self._traffic(service.id).logs.items()}
        routes = [log.baseline(now).all_paths for log in logs.values()]
        errors = round(sum(len(route) * route.share(RequestOutcome.SERVER_ERROR) for route in routes))
        watch = replace(release.watch, requests_before=sum(map(len, routes)), errors_before=errors, has_counts=True)
        self._stacks[release.stack] = _StackWatch(release.id, range(now, now), has_baselines=True)
        return tx.change(release, watch=watch)

    def judge(
        self, tx: Transaction, release: Release, standings: Mapping[str, Standing], now: int
    ) -> ReleaseCause | None:
        """Judge the latest requests that unproved tasks may have served. Return a cause if the release has failed."""
        assert release.watch is not None
        state = self._stacks.get(release.stack)
        if state is None or state.release_id != release.id:
            state = self._stacks[release.stack] = _StackWatch(release.id, range(now, now), has_baselines=False)
        if judges_routes(tx, release):
            state.follow(exposure_of(tx, release, standings), now)
            self._add_routes(tx, release, standings, state, now)
        if not state.ends_at and has_all_servers(release, standings):
            state.live_at = now
            state.ends_at = now + _duration(standings)
        if release.options.accepts_errors or now < state.decides_from or not state.routes:
            return None
        excuses = self._silences.excuses(tx, services_of(tx, release.stack), now)
        broken = next(filter(None, (route.observe(excuses, now) for route in state.routes.values())), None)
        if broken is None:
            return None
        tx.change(release, watch=self._with_evidence(tx, release, 0, now))
        return _cause(release, state, broken.outcome, now)

    def end_if_over(
        self, tx: Transaction, release: Release, standings: Mapping[str, Standing], now: int
    ) -> ReleaseCause | None:
        """End the watch when it is over. Return a cause if a strict release has failed. Call `judge` first."""
        assert release.watch is not None
        state = self._stacks[release.stack]
        awaited = (member for member in changed_services(release) if not member.is_removed_last)
        if any(standings[member.name].progress is not Progress.DONE for member in awaited):
            return None
        state.done_at = state.done_at or now
        planned_end = max(state.ends_at, state.done_at)
        must_decide = now >= planned_end and release.options.timeout and is_past_timeout(release, now + _TIME_TO_END)
        if must_decide or all(route.has_passed(planned_end, now) for route in state.routes.values()):
            # In batches, the old tasks' responses would hide a page that the new version has lost.
            watch = self._with_evidence(tx, release, state.live_at, now)
            if release.options.is_strict and (paths := broken_paths(watch.evidence)):
                tx.change(release, watch=watch)
                return ReleaseCause(Cause.ERRORS, f"the release is strict, and {describe_paths(paths)}")
            tx.change(release, watch=replace(watch, is_over=True, passed_at=now))
        elif now >= state.ends_at and not release.watch.is_prolonged:
            tx.change(release, watch=replace(release.watch, is_prolonged=True))
        return None

    def _add_routes(
        self, view: View, release: Release, standings: Mapping[str, Standing], state: _StackWatch, now: int
    ) -> None:
        """Begin the watches of the routes that have just become exposed."""
        services = services_of(view, release.stack)
        restarted = {name for name, standing in standings.items() if standing.was_down}
        single = {item.name for item in release.services if item.plan and item.plan.key == REPLICAS_KEY}
        for name in sorted(state.exposure.services):
            # A server without data has nothing to recover from after its own restart.
            follows_outage = bool(restarted - (single & {name}))
            # After a stop-first update, a revert would only begin the warm-up again.
            was_down = standings[name].was_down if name in standings else follows_outage
            warm_up_until = max(now + _LONGEST_WARM_UP, end_of_timeout(release)) if was_down else 0
            for key, log in self._traffic(services[name].id).logs.items():
                baseline = None if key in state.routes else _baseline_of(log, release, standings, state, now)
                if baseline is not None:
                    state.routes[key] = RouteWatch(
                        log, baseline, _duration(standings), follows_outage, now, warm_up_until
                    )

    def _with_evidence(self, view: View, release: Release, since: int, now: int) -> ReleaseWatch:
        assert release.watch is not None
        routes = [route.evidence(key, since, now) for key, route in self._stacks[release.stack].routes.items()]
        if not routes:
            return release.watch
        evidence = combined(routes)
        services = services_of(view, release.stack).values()
        holds = [item for each in services for item in self._traffic(each.id).holds_since(release.meta.created_at)]
        evidence = replace(evidence, held=sum(item.held for item in holds))
        evidence = replace(evidence, hold_failures=sum(item.failures for item in holds))
        return replace(release.watch, evidence=evidence)


def withdraw_names(tx: Transaction, release: Release, standings: Mapping[str, Standing]) -> None:
    """Once the new version serves, let only old tasks reach the services that the release will remove."""
    assert release.watch is not None
    services = services_of(tx, release.stack)
    leaving = [services[item.name].id for item in release.services if item.is_removed_last and item.name in services]
    if not leaving or release.watch.withdrawn or release.options.revert == Revert.NEVER:
        return
    if has_all_servers(release, standings) and judges_routes(tx, release):
        watch = replace(release.watch, withdrawn=tuple(leaving), old_clients=outgoing_tasks(tx, release))
        tx.change(release, watch=watch)


def running_watch_time(release: Release, standings: Mapping[str, Standing]) -> int:
    """Return the planned length (ns) of the watch, while all services have their new version; else 0."""
    if release.state != State.RUNNING or release.watch is None or release.watch.is_over or is_first(release):
        return 0
    return _duration(standings) if has_all_servers(release, standings) and not pending_tests(release) else 0


def _duration(standings: Mapping[str, Standing]) -> int:
    return max((standing.watch_time for standing in standings.values()), default=0)


def _baseline_of(
    log: RequestLog, release: Release, standings: Mapping[str, Standing], state: _StackWatch, now: int
) -> Baseline | None:
    """Return what proved tasks have answered; None while their errors could not be told from those of new tasks."""
    assert release.watch is not None
    baseline = log.baseline(now, state.proved)
    if not state.has_baselines:
        for request in from_sums(release.watch.requests_before, release.watch.errors_before, now=0, most=_MAX_RESTORED):
            baseline.add(request)
    if is_failing(baseline) and not has_all_servers(release, standings):
        return None
    earlier = log.baseline(now)
    # Failures that have begun in the release, as with its migration, are no excuse.
    return earlier if state.has_baselines and fails_more(baseline, earlier) else baseline


def _cause(release: Release, state: _StackWatch, outcome: RequestOutcome, now: int) -> ReleaseCause:
    """Return the cause with the sums of all routes. It names no path, because it also goes to receivers."""
    assert release.watch is not None
    routes = [route.totals(outcome, now) for route in state.routes.values()]
    failed = sum(route.failed for route in routes)
    result = "got a 5xx status" if outcome is RequestOutcome.SERVER_ERROR else OUTCOME_TEXTS[outcome]
    counts = f"{failed} of {sum(route.requests for route in routes)}"
    message = f"{counts} requests to the stack's routes {result} with the new version"
    if requests_before := sum(route.requests_before for route in routes):
        message += f", and {sum(route.failed_before for route in routes)} of {requests_before} before"
    advice = f"see `pyswarm stack logs {release.stack}`"
    if release.watch.withdrawn:
        names = ", ".join(item.name for item in release.services if item.is_removed_last)
        advice = f"check whether it still uses {names}, which the release removes, and {advice}"
    unavailable = sum(route.count_unavailable() for route in state.routes.values())
    if outcome is RequestOutcome.SERVER_ERROR and 2 * unavailable > failed:
        advice = f"if it gives 503 while it starts, give the route a `check` path that waits for that, or {advice}"
    if state.exposure.is_inherited:
        advice = f"tasks of a superseded release still served, so deploy again if this one corrects them, or {advice}"
    return ReleaseCause(Cause.ERRORS, f"{message}; {advice}")
