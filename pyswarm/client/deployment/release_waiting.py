"""Shows a release until it has ended. The leader decides how it ends, whether or not a client waits."""

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from core.clock import SECOND
from core.limits import MANY_SERVICES
from core.settings.paths import is_data
from core.settings.releases import ACTIVE, Action, Cause, Progress, Revert, State
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.deployment.explanations import failure_reasons
from pyswarm.client.deployment.options import DEFAULT_TIMEOUT, DeployOptions
from pyswarm.client.deployment.outcome import await_outcome, conclude, errors_of, kills_in, not_up
from pyswarm.client.deployment.releases import path_of
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.service_waiting import read_findings
from pyswarm.client.deployment.statuses import with_statuses
from pyswarm.client.errors import OperationFailed
from pyswarm.client.lookups import objects_of
from pyswarm.client.progress.report import Line, one_line
from pyswarm.client.progress.stack import ServiceProgress, warnings_of
from pyswarm.client.progress.verification import Verification
from pyswarm.client.retry import INTERVAL, across_restarts
from pyswarm.client.texts.findings import causes_in, findings_of, lines_of
from pyswarm.client.texts.releases import backup_progress, cause_of, changed_services, ending, progress_of
from pyswarm.client.texts.smoke_tests import output_lines, suggests_test
from pyswarm.client.texts.watch import evidence_block, left_note, live_note, warning_about
from pyswarm.common import api

_ENDED_BY_USERS = (Cause.CANCELLED, Cause.SUPERSEDED, Cause.CHANGED)
_UNDER_WAY = (Progress.UPDATING, Progress.WATCHING)
_IN_REVERT = (Progress.REVERTING, Progress.REVERTED)
_MAX_DETAILED = 50
"""The number of services whose tasks are shown at the same time. Each takes further requests."""
_PAUSE_PER_SERVICE = 0.002
"""In seconds."""


class ReleaseFailed(OperationFailed):
    """The release has ended without success."""

    def __init__(self, release: api.Release, errors: Sequence[str] = (), mounted: Sequence[str] = ()) -> None:
        super().__init__("\n".join(ending(release, errors, mounted)))
        self.is_reverted = release["State"] == State.REVERTED


class ReleaseWait:
    """Waits for a stack's release, as `options` demand. `before` has the stack's services before it, by name."""

    def __init__(
        self, client: Client, stack: str, before: Mapping[str, api.Service], options: DeployOptions, reporter: Reporter
    ) -> None:
        self._client = client
        self._stack = stack
        self._before = before
        self._options = options
        self._reporter = reporter
        self._advice = f"Check it with `pyswarm stack releases {stack}`, or end it with `pyswarm stack cancel {stack}`."
        self._details: dict[str, ServiceProgress] = {}
        self._has_ended = False
        self._was_live = False

    def run(self, release: api.Release | None, others: Sequence[str] = ()) -> None:
        """Wait for `release`, which is None if nothing changes. An interrupt ends the wait, but not the release.

        Under `safe`, raise the interrupt again, so that a script does not go on. Swarm's command succeeds after one.

        Raise ReleaseFailed, or OperationFailed if the wait takes too long. Also raise it if a service has an error that
        fails no release, such as a missing certificate. This includes the unchanged services among `others`, so that a
        repeated deployment of a broken stack does not succeed.
        """
        if self._options.timeout:
            self._client.limit.start_countdown()
        try:
            self._wait(release, others)
        except KeyboardInterrupt:
            if release and not self._has_ended:
                undo = ", which undoes it if it fails" if release["Revert"] != Revert.NEVER else ""
                self._reporter.info(f"Release {release['Number']} continues in the cluster{undo}.\n{self._advice}")
            if self._options.is_safe:
                raise

    def _wait(self, release: api.Release | None, others: Sequence[str]) -> None:
        if not self._options.wait:
            sent = self._until_sent(release) if release else None
            if sent and _is_refused(sent):
                raise ReleaseFailed(sent)
            return
        changed = [item["Name"] for item in changed_services(release) if item["Action"] != Action.REMOVE]
        names = list(dict.fromkeys([*changed, *others]))
        unchanged = set(others) - set(changed) if release else ()
        if release:
            release = self.until_end(release, or_live=self._options.until_live)
            if _is_live(release):
                if self._report_live(release, names, unchanged):
                    return
                release = self.until_end(release)
            self._has_ended = True
            if "Cause" in release:
                for line in self._retried(partial(kills_in, self._client, release)):
                    self._reporter.warn(line)
                errors = self._errors_after_revert(release)
                broken = [release["RevertCause"].get("Service", "")] if "RevertCause" in release else list(errors)
                raise ReleaseFailed(release, list(errors.values()), self._mounted_by(broken))
            self._report_evidence(release)
        self._report_outcome(release, names, unchanged)

    def _report_live(self, release: api.Release, names: Sequence[str], unchanged: Collection[str]) -> bool:
        """Report the stack's findings and URLs during the watch. Return False if the release has failed meanwhile."""
        timeout = self._options.timeout
        try:
            found = await_outcome(self._client, self._stack, names, timeout, self._reporter, unchanged, is_watched=True)
        except OperationFailed as error:
            if self._has_failed(release):
                return False
            raise OperationFailed(f"{error.message}\nRelease {release['Number']} continues. {self._advice}") from None
        if self._has_failed(release):
            return False
        self._reporter.status(left_note(release))
        conclude(self._stack, found, self._reporter)
        return True

    def _has_failed(self, release: api.Release) -> bool:
        return "Cause" in next(self._polls(release))

    def _report_evidence(self, release: api.Release) -> None:
        if "Evidence" not in release:
            return
        if warning := warning_about(release, self._options.accept_errors):
            self._reporter.warn(f"{evidence_block(release)}\n{warning}")
        else:
            self._reporter.status(evidence_block(release))
        if suggests_test(release):
            self._reporter.status("    To test each release first, add a service with `x-smoke-test: true`")

    def _report_outcome(self, release: api.Release | None, names: Sequence[str], unchanged: Collection[str]) -> None:
        """Report the stack's findings. Under `safe`, report the release's success only if they have no error."""
        is_safe = self._options.is_safe
        if release and not is_safe:
            self._reporter.status(next(ending(release)))
        try:
            found = await_outcome(self._client, self._stack, names, self._options.timeout, self._reporter, unchanged)
        except OperationFailed as error:
            if not (release and is_safe):
                raise
            state = f"Release {release['Number']} has passed its watch, so its changes stay"
            raise OperationFailed(f"{error.message}\n{state}") from None
        if release and is_safe:
            self._reporter.status(next(ending(release)))
        conclude(self._stack, found, self._reporter)

    def _mounted_by(self, names: Iterable[str]) -> list[str]:
        """Return the nodes' paths that the earlier versions of these services mount in place."""
        specs = (self._before[name]["Spec"] for name in names if name in self._before)
        mounts = (mount for spec in specs for mount in spec["TaskTemplate"]["ContainerSpec"].get("Mounts") or ())
        paths = {mount["Source"] for mount in mounts if mount.get("Type") == "bind" and not mount.get("Files")}
        return sorted(filter(is_data, paths))

    def _errors_after_revert(self, release: api.Release) -> dict[str, str]:
        if release["State"] != State.REVERTED:
            return {}
        names = [item["Name"] for item in release["Services"] if not (item.get("OneShot") or "NotReverted" in item)]
        return self._retried(lambda: errors_of(self._client, names))

    def until_end(self, release: api.Release, or_live: bool = False) -> api.Release:
        """Show the progress, then the cause of a failure, and then the revert. Return the ended release.

        With `or_live`, return it as soon as all its services serve with their new version.
        """
        is_told = False
        show = self._reporter.start_progress()
        begin = time.monotonic()
        limit = self._options.timeout if release["Revert"] == Revert.NEVER else 0  # else it is the leader's deadline
        for found in self._polls(release):
            self._was_live |= _is_live(found)
            if or_live and _is_live(found):
                show([Line(item["Name"], _live_text(item)) for item in found["Services"] if "Progress" in item])
                break
            if not is_told:
                backups = [Line(f"volume {name}", text) for name, text in backup_progress(found).items()]
                show([*backups, *self._retried(partial(self._lines, found))])
            if "Cause" in found and not is_told:
                self._reporter.warn("\n".join(self._cause_lines(found)))
                is_told = True
                show = self._reporter.start_progress()
            if is_told:
                show(
                    [
                        Line(item["Name"], item["Progress"])
                        for item in found["Services"]
                        if item.get("Progress") in _IN_REVERT
                    ]
                )
            if found["State"] not in ACTIVE:
                break
            if limit and time.monotonic() - begin > limit / SECOND:
                busy = [item["Name"] for item in found["Services"] if item.get("Progress") in _UNDER_WAY]
                late = [self._details[name] for name in busy if name in self._details]
                reasons = self._retried(partial(_reasons, self._client, late))
                end = f"Release {found['Number']} continues. {self._advice}"
                raise OperationFailed("\n".join([not_up(self._stack, limit), *reasons, end]))
        return found

    def _until_sent(self, release: api.Release) -> api.Release:
        """Return the release once each service has its spec, or waits for another service."""
        for found in self._polls(release):
            waiting = [item for item in found["Services"] if item.get("Progress") == Progress.WAITING]
            if found["State"] != State.RUNNING or all(item.get("WaitsFor") for item in waiting):
                break
        return self.until_end(found) if _is_refused(found) else found

    def _polls(self, release: api.Release) -> Iterator[api.Release]:
        path = ApiPath[api.Release](path_of(self._stack, f"releases/{release['Number']}"))
        while True:
            found = self._retried(lambda: self._client.get(path))
            yield found
            # The daemon judges all services for each response.
            time.sleep(max(INTERVAL, _PAUSE_PER_SERVICE * len(changed_services(found))))

    def _retried[T](self, call: Callable[[], T]) -> T:
        advice = f"The release continues in the cluster. {self._advice}"
        seconds = max(self._options.timeout or 0, DEFAULT_TIMEOUT) / SECOND
        return across_restarts(call, advice, self._reporter.warn, seconds)

    def _lines(self, release: api.Release) -> list[Line]:
        """Return a line for each changed service, and then the problems for which the release waits."""
        items = [item for item in release["Services"] if "Progress" in item]
        if cause := release.get("Cause"):
            done = [item for item in items if item["Progress"] == Progress.DONE]
            lines = [Line(item["Name"], progress_of(item)) for item in done]
            if "Service" in cause and cause["Code"] not in _ENDED_BY_USERS:
                lines.append(Line(cause["Service"], Progress.FAILED))
            return lines
        busy = [item for item in items if item["Progress"] in _UNDER_WAY and not item.get("Testable")][:_MAX_DETAILED]
        texts = {item["Name"]: progress_of(item) for item in items}
        texts |= self._detailed_texts(release, busy)
        lines = [Line(name, text) for name, text in texts.items()]
        if _is_live(release):
            lines.append(Line(f"release {release['Number']}", live_note(release)))
        warnings = warnings_of([self._details[item["Name"]] for item in busy])
        # A failure ends with its task's output, so a log would have it twice.
        return lines + [replace(line, is_logged=not line.is_output) for line in warnings]

    def _detailed_texts(self, release: api.Release, busy: Sequence[api.ReleasedService]) -> dict[str, str]:
        """Read the progress of the busy services' tasks, and return its texts by service name."""
        if not busy:
            return {}
        states = self._states_of(release, [item["Name"] for item in busy])
        texts = {}
        for item in busy:
            detail = self._detail_of(release, item)
            if detail.name not in states:
                continue
            service, status = states[detail.name]
            detail.line(service, status, time.monotonic())
            if "Switched" in item:
                errors = [one_line(slot["Error"]) for slot in status.get("Slots", ()) if "Error" in slot]
                texts[detail.name] = "; a new task: ".join([progress_of(item), *errors[:1]])
            elif not (detail.done or detail.error or "SmokeTest" in item):  # the leader decides how it ends
                texts[detail.name] = detail.text
        return texts

    def _states_of(
        self, release: api.Release, names: Sequence[str]
    ) -> dict[str, tuple[api.Service, api.ServiceStatus]]:
        """Return at least the services `names`, each with its status. Of a large stack, read only these."""
        if len(release["Services"]) <= MANY_SERVICES:
            return with_statuses(self._client, objects_of(self._client, "services", self._stack), self._stack)
        found = self._client.get("/services", {"filters": {"name": names}})  # it also finds longer names
        services = [service for service in found if service["Spec"]["Name"] in names]
        return with_statuses(self._client, services) if services else {}

    def _detail_of(self, release: api.Release, item: api.ReleasedService) -> ServiceProgress:
        """Return the service's progress, which is kept between polls."""
        name = item["Name"]
        if name not in self._details:
            detail = ServiceProgress(
                name,
                self._before.get(name),
                is_rollback=release.get("IsRollback", False),
                is_one_shot=item.get("OneShot", False),
            )
            detail.verification = Verification(partial(read_findings, self._client, name))
            self._details[name] = detail
        return self._details[name]

    def _has_served(self, release: api.Release) -> bool:
        """Return whether the failed release is known to have served. It no longer says whether its watch had begun."""
        code = release["Cause"]["Code"]
        if code in (Cause.ERRORS, Cause.CANARY_FAILED):
            return True
        return self._options.is_safe and self._was_live and code in (Cause.TASK_FAILED, Cause.OUT_OF_MEMORY)

    def _cause_lines(self, release: api.Release) -> Iterator[str]:
        """Yield why the release has failed, with the last output of the task that has caused it."""
        cause = release["Cause"]
        if cause["Code"] in _ENDED_BY_USERS:
            yield cause_of(cause)
            return
        subject = f"Release {release['Number']} of {self._stack}" if self._options.is_safe else self._stack
        if cause["Code"] == Cause.SMOKE_TEST_FAILED:
            yield f"{subject} failed its smoke test:"
        elif self._has_served(release):
            yield f"{subject} came up, but then failed:"
        else:
            yield not_up(subject, self._options.timeout if cause["Code"] == Cause.DEADLINE else None)
        yield cause_of(cause)
        if cause["Code"] == Cause.SMOKE_TEST_FAILED:
            yield from output_lines(cause)
            return
        if cause["Code"] == Cause.NO_PROGRESS and self._options.is_safe:
            yield "    if it only needs more time, pass a longer --timeout"
        if cause["Code"] == Cause.ERRORS:
            yield from _evidence_of_failure(release)
            yield from _output_of_new_tasks(release)
        name = cause.get("Service", "")
        found = next((findings_of(item) for item in release["Services"] if item["Name"] == name), [])
        # A revert may have removed the service or its waiting tasks, so an earlier poll can have the only findings.
        earlier = self._details[name].verification.causes if name in self._details else []
        for finding in causes_in(found) or earlier:
            message, *rest = lines_of(finding)
            yield from (line for line in (f"    {message}", *rest) if line.strip() not in cause["Message"])


def _is_live(release: api.Release) -> bool:
    return "WatchTime" in release


def _live_text(item: api.ReleasedService) -> str:
    return "live" if item["Progress"] == Progress.WATCHING else progress_of(item)


def _evidence_of_failure(release: api.Release) -> Iterator[str]:
    if "Evidence" in release:
        yield evidence_block(release)
        if release.get("Strict"):
            yield "If this is intended, repeat the command without --strict"
        elif not release.get("IsRestart"):
            yield "If this is intended, repeat the command with --accept-errors"


def _output_of_new_tasks(release: api.Release) -> Iterator[str]:
    for item in release["Services"]:
        for finding in findings_of(item):
            if finding["Kind"] == "failing-requests" and finding.get("Details"):
                yield from lines_of(finding)


def _reasons(client: Client, services: Sequence[ServiceProgress]) -> list[str]:
    return list(failure_reasons(client, services))


def _is_refused(release: api.Release) -> bool:
    return release.get("Cause", {}).get("Code") == Cause.REFUSED
