"""Decides when a release has passed its watch, and fails it if its routes give more errors."""

from collections.abc import Mapping
from dataclasses import replace

from core.model import Node, Release, ReleaseCause, Silence, Task
from core.model.traffic import RouteCounts, RoutingStatus
from core.settings.releases import Action, Cause, Progress, Revert
from core.settings.service import settings_of
from manager.control.releases.error_watch import ErrorWatch, is_disturbed, with_counts_before
from manager.control.releases.outgoing import outgoing_tasks
from manager.control.releases.progress import READY
from manager.control.releases.service_progress import Verdict
from manager.queries.nodes import end_of_silence, is_silent
from manager.queries.releases import changed_services, has_mark, is_first, services_of
from manager.routing.traffic import Traffic
from manager.state.store import Transaction, View


class Watches:
    """The watches of one leader's running releases."""

    def __init__(self, traffic: Traffic) -> None:
        self._traffic = traffic
        self._errors: dict[str, tuple[str, ErrorWatch]] = {}
        """Maps stacks to the id of their release, and the counts of its watch."""
        self._disturbed_at = 0

    def note_disturbance(self, now: int) -> None:
        """Record that a node may have been cut off until now."""
        self._disturbed_at = max(self._disturbed_at, now)

    def note_silence(self, view: View, node: Node, now: int) -> None:
        """Record that the node has been silent until now.

        An extended grace period excuses no errors: it has no limit, and the node's containers and network work then.
        """
        self.note_disturbance(min(now, end_of_silence(view, node, Silence.SHORT)))

    def forget(self, stack: str) -> None:
        self._errors.pop(stack, None)

    def store_counts_before(self, tx: Transaction, release: Release, routing: RoutingStatus) -> Release:
        """Store what the stack's routes have served before the release, unless that is done. Return the release."""
        if release.watch is None or release.watch.has_counts or not _judges_routes(tx, release):
            return release
        totals = list(self._totals(tx, release).values())
        return tx.change(release, watch=with_counts_before(release.watch, routing, totals))

    def observe(self, view: View, release: Release, verdicts: Mapping[str, Verdict], now: int) -> ReleaseCause | None:
        """Count the latest requests. Return a cause if too many have failed.

        Requests count only while all servers have the new version, because old and new ones may not fit together.
        """
        assert release.watch is not None
        silent = list(filter(is_silent, view.nodes()))
        for node in silent:
            self.note_silence(view, node, now)
        release_id, errors = self._errors.get(release.stack, ("", None))
        # Tasks on a silent node do not count as ready, but the watch goes on.
        is_interrupted = release_id == release.id and (bool(silent) or is_disturbed(self._disturbed_at, now))
        if not (_has_all_servers(release, verdicts) or is_interrupted) or not _judges_routes(view, release):
            self.forget(release.stack)
            return None
        if errors is None or release_id != release.id:
            duration = max((verdict.watch_time for verdict in verdicts.values()), default=0)
            errors = ErrorWatch(release.watch, duration, any(verdict.was_down for verdict in verdicts.values()), now)
            self._errors[release.stack] = release.id, errors
        errors.observe(self._totals(view, release), now, self._disturbed_at)
        if message := errors.excess(now):
            return _cause_of_errors(release, message)
        return None

    def has_passed(self, release: Release, verdicts: Mapping[str, Verdict], now: int) -> bool:
        """Return whether all services and the routes have been watched for long enough. Call `observe` first."""
        for member in changed_services(release):
            if not member.is_removed_last and verdicts[member.name].progress is not Progress.DONE:
                return False
        _, errors = self._errors.get(release.stack, ("", None))
        return errors is None or now >= errors.ends_at

    def repeat_for_pools(self, tx: Transaction, release: Release, verdicts: Mapping[str, Verdict], now: int) -> bool:
        """Begin a second watch if the old tasks have stopped, and had kept clients until then. Return whether so.

        A connection pool stays with an old task until its stop, so the first watch has not seen these requests.
        """
        watch = release.watch
        if watch is None or not watch.is_over or watch.repeated_at or not _judges_routes(tx, release):
            return False
        if any(verdict.progress is Progress.RETIRING for verdict in verdicts.values()):
            return False
        if any(item.is_removed_last and tx.service_by_name(item.name) is None for item in release.services):
            return False  # the old service of a rename is gone, so a revert would leave its routes without tasks
        changed = [tx.service_by_name(item.name) for item in changed_services(release) if item.action != Action.REMOVE]
        if not all(has_mark(release, service) for service in changed):
            return False  # a revert would undo what a user has done since the watch
        tasks = (task for service in filter(None, changed) for task in tx.tasks_of_service(service.id))
        if not any(_had_clients_after(task, watch.passed_at) for task in tasks):
            return False
        self.forget(release.stack)
        tx.change(release, watch=replace(watch, is_over=False, repeated_at=now))
        return True

    def _totals(self, view: View, release: Release) -> dict[str, RouteCounts]:
        found = {}
        for service in services_of(view, release.stack).values():
            traffic = self._traffic(service.id)
            found[service.id] = traffic.stable + traffic.canary
        return found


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


def _had_clients_after(task: Task, time: int) -> bool:
    container = task.status.container
    return container is not None and container.had_clients and task.meta.updated_at >= time


def _cause_of_errors(release: Release, message: str) -> ReleaseCause:
    assert release.watch is not None
    advice = f"see `pyswarm stack logs {release.stack}`"
    if release.watch.withdrawn:
        names = ", ".join(item.name for item in release.services if item.is_removed_last)
        advice = f"check whether it still uses {names}, which the release removes, and {advice}"
    return ReleaseCause(Cause.ERRORS, f"{message}; {advice}")


def _judges_routes(view: View, release: Release) -> bool:
    services = services_of(view, release.stack).values()
    return not is_first(release) and any(settings_of(service.spec).routes for service in services)


def _has_all_servers(release: Release, verdicts: Mapping[str, Verdict]) -> bool:
    lasting = [item for item in changed_services(release) if not (item.is_one_shot or item.is_removed_last)]
    return all(verdicts[item.name].progress in READY for item in lasting)
