"""Decides when a release has passed its watch, and fails it if its routes give more errors."""

from collections.abc import Mapping

from core.model import Release, ReleaseCause
from core.model.traffic import RouteCounts, RoutingStatus
from core.settings.releases import Cause, Progress
from core.settings.service import settings_of
from manager.control.releases.error_watch import ErrorWatch, excess_of_errors, with_counts_before
from manager.control.releases.progress import READY
from manager.control.releases.service_progress import Verdict
from manager.queries.releases import changed_services, is_first, services_of
from manager.routing.canary import Traffic
from manager.state.store import Transaction, View


class Watches:
    """The watches of one leader's running releases."""

    def __init__(self, traffic: Traffic) -> None:
        self._traffic = traffic
        self._errors: dict[str, tuple[str, ErrorWatch]] = {}
        """Maps stacks to the id of their release, and the counts of its watch."""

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
        if not _has_all_servers(release, verdicts) or not _judges_routes(view, release):
            self.forget(release.stack)
            return None
        release_id, errors = self._errors.get(release.stack, ("", None))
        if errors is None or release_id != release.id:
            duration = max((verdict.watch_time for verdict in verdicts.values()), default=0)
            errors = ErrorWatch(duration, any(verdict.was_down for verdict in verdicts.values()), now)
            self._errors[release.stack] = release.id, errors
        errors.observe(self._totals(view, release), now)
        if message := excess_of_errors(errors.counts, release.watch):
            return ReleaseCause(Cause.ERRORS, f"{message}; see `pyswarm stack logs {release.stack}`")
        return None

    def has_passed(self, release: Release, verdicts: Mapping[str, Verdict], now: int) -> bool:
        """Return whether all services and the routes have been watched for long enough. Call `observe` first."""
        for member in changed_services(release):
            if not member.is_removed_last and verdicts[member.name].progress is not Progress.DONE:
                return False
        _, errors = self._errors.get(release.stack, ("", None))
        return errors is None or now >= errors.ends_at

    def _totals(self, view: View, release: Release) -> dict[str, RouteCounts]:
        found = {}
        for service in services_of(view, release.stack).values():
            traffic = self._traffic(service.id)
            found[service.id] = traffic.stable + traffic.canary
        return found


def _judges_routes(view: View, release: Release) -> bool:
    services = services_of(view, release.stack).values()
    return not is_first(release) and any(settings_of(service.spec).routes for service in services)


def _has_all_servers(release: Release, verdicts: Mapping[str, Verdict]) -> bool:
    lasting = [item for item in changed_services(release) if not (item.is_one_shot or item.is_removed_last)]
    return all(verdicts[item.name].progress in READY for item in lasting)
