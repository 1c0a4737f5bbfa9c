"""Findings about each stack's newest release, and about problems that have begun with it."""

from collections.abc import Iterator
from dataclasses import replace

from core.http_requests import is_asset
from core.model import Expiry, Node, NodeState, Release, Service, Task
from core.settings.labels import STACK
from core.settings.releases import ACTIVE, Cause, State
from core.settings.stops import StopReason
from manager.diagnosis.containers import quoted
from manager.diagnosis.remedies import failed_at, was_ended_by_host
from manager.finding import ROLLBACK_WARNING, Code, Finding, Severity, Subject, SubjectKind, whole_seconds
from manager.rules.releases import (
    changed_services,
    expiry_of,
    first_failed_attempt,
    is_undone,
    last_change,
    pending_backups,
    releases_of,
    removal_time,
    restore_commands,
    services_of,
)
from manager.rules.tasks import label_of
from manager.rules.worse_paths import REFUSALS, describe_paths, kept_paths, unrepaired_release
from manager.state.store import View


def of_releases(view: View, now: int) -> Iterator[Finding]:
    for stack in sorted({release.stack for release in view.all(Release)}):
        release, services = releases_of(view, stack)[0], services_of(view, stack)
        if services and (found := _outcome(view, release, now)):
            yield Finding(
                Code.RELEASE,
                *found,
                "see the stack's releases",
                details=quoted("last output of the test", release.cause.output if release.cause else ""),
                command=f"pyswarm stack releases {stack}",
                subject=Subject(SubjectKind.STACK, stack),
                services=tuple(sorted(services)),
            )


def of_worse_paths(view: View, now: int) -> Iterator[Finding]:
    for stack in sorted({release.stack for release in view.all(Release)}):
        release = unrepaired_release(releases_of(view, stack))
        if release is not None and (services := services_of(view, stack)):
            yield Finding(
                Code.WORSE_PATHS,
                Severity.NOTE if _may_be_intended(release, now) else Severity.WARNING,
                f"release {release.number} was kept although {describe_paths(kept_paths(release))}",
                "unless this is intended, deploy a correction or roll back. To see the paths",
                command=f"pyswarm stack releases {stack}",
                subject=Subject(SubjectKind.STACK, stack),
                services=tuple(sorted(services)),
            )


def _may_be_intended(release: Release, now: int) -> bool:
    """Return whether the user has accepted the errors, or has had time to react to missing or locked pages."""
    paths = kept_paths(release)
    only_removes_pages = all(item.outcome in REFUSALS and not is_asset(item.path) for item in paths)
    age = now - (release.ended_at or release.meta.updated_at)
    return release.options.accepts_errors or (only_removes_pages and age >= ROLLBACK_WARNING)


def of_expiries(view: View, now: int) -> Iterator[Finding]:
    for stack in sorted({release.stack for release in view.all(Release) if release.expiry}):
        if (expiry := expiry_of(view, stack)) is not None:
            yield Finding(
                Code.TTL,
                Severity.NOTE,
                f"stack {stack} has a ttl, {_fate(view, stack, expiry, now)}",
                subject=Subject(SubjectKind.STACK, stack),
                services=tuple(sorted(services_of(view, stack))),
            )


def _fate(view: View, stack: str, expiry: Expiry, now: int) -> str:
    if expiry.is_paused:
        return (
            "which is paused since the cluster's restore, until the next deployment. If the stack is no longer needed, "
            f"run `pyswarm stack rm --volumes {stack}`"
        )
    due = removal_time(view, expiry)
    left = f"in {whole_seconds(due - now)}, unless it is deployed again"
    when = left if due > now else "now; the volumes wait until their tasks have ended and their nodes are up"
    return f"and is removed with the data of its volumes {when}"


def suspected_release(view: View, service: Service, began_at: int) -> Release | None:
    """Return the stack's last change, if it has succeeded within an hour before a problem began at `began_at` (ns).

    Return None if a node has failed since the release began. That is the likelier cause, and a rollback can do harm.
    """
    release = last_change(releases_of(view, service.spec.labels.get(STACK, "")))
    if release is None or release.state != State.SUCCEEDED or not release.previous:
        return None
    ended_at = release.ended_at or release.meta.updated_at
    if not release.meta.created_at <= began_at < ended_at + ROLLBACK_WARNING:
        return None
    return None if _has_node_failed_since(view, release) else release


def _has_node_failed_since(view: View, release: Release) -> bool:
    """Return whether any node has failed, because a stack can depend on services of other stacks."""
    since = release.meta.created_at
    if any(_went_away(node, since) for node in view.nodes()):
        return True
    # Only the tasks show a quick reboot, a restart of an engine, or a node that was removed.
    services = services_of(view, release.stack).values()
    tasks = (task for service in services for task in view.tasks_of_service(service.id))
    return any(_was_lost(task, since) for task in tasks)


def _went_away(node: Node, since: int) -> bool:
    if node.status.state is NodeState.UNKNOWN:  # a lost leader has this state before it counts as down
        return True
    return max((node.status.down_since, node.engine_returned_at, *node.returned_at)) >= since


def _was_lost(task: Task, since: int) -> bool:
    if task.stop_reason in (StopReason.NODE_DOWN, StopReason.NODE_REMOVED):
        return task.meta.updated_at >= since
    return was_ended_by_host(task) and failed_at(task) >= since


def since_release(finding: Finding, release: Release) -> Finding:
    """Return the finding with the release that may have caused it, and with the command that undoes that."""
    advice = f"{finding.advice}. " if finding.advice else ""
    return replace(
        finding,
        message=f"since release {release.number}: {finding.message}",
        remedy=f"{advice}To undo release {release.number}",
        command=f"pyswarm stack rollback {release.stack}",
    )


def sources_of_errors(view: View, release: Release) -> dict[str, Finding]:
    """If the routes' errors have failed the release, return a finding about the first new task of each service."""
    if release.cause is None or release.cause.code != Cause.ERRORS:
        return {}
    found = {}
    for member in changed_services(release):
        service = view.service_by_name(member.name)
        if service is None or member.is_one_shot:
            continue
        started = [task for task in view.tasks_of_service(service.id) if task.status.container is not None]
        new = [task for task in started if task.meta.created_at >= release.meta.created_at]
        if new:
            task = min(new, key=lambda task: task.meta.created_at)
            message = f"{label_of(view, task)} was started by this release"
            found[member.name] = Finding(Code.FAILING_REQUESTS, Severity.WARNING, message, task=task)
    return found


def _outcome(view: View, release: Release, now: int) -> tuple[Severity, str] | None:
    """Return the severity and the message of a release that runs or has failed; None for any other."""
    if release.state in ACTIVE:
        return Severity.PROGRESS, _on_active(release, now)
    cause = release.cause
    if cause is None or release.state == State.SUPERSEDED:
        return None
    ending = "has failed"
    if release.state == State.REVERTED:
        ending = "was reverted"
    parts = (f"release {release.number} {ending}", cause.service, cause.message)
    message = ": ".join(filter(None, parts)) + _restore_advice(view, release)
    ended_at = release.ended_at or release.meta.updated_at
    if cause.code != Cause.CANCELLED and now - ended_at < ROLLBACK_WARNING:
        return Severity.WARNING, message
    return Severity.NOTE, message


def _on_active(release: Release, now: int) -> str:
    changed = ", ".join(member.name for member in changed_services(release))
    volumes = pending_backups(release)
    if volumes:
        changed += f" after the backup of {', '.join(volumes)}"
    age = whole_seconds(now - release.meta.created_at)
    return f"release {release.number} is still {release.state} after {age}; it changes {changed}"


def _restore_advice(view: View, release: Release) -> str:
    """Return the end of a sentence that names the backup to restore; empty if there is none."""
    first = first_failed_attempt(view, release)
    if first is not None:
        command = " && ".join(restore_commands(first))
        return (
            f"; `{command}` restores the data from before release {first.number}, which did not succeed either, "
            "and may have damaged the data in later backups"
        )
    command = " && ".join(restore_commands(release))
    if not command or is_undone(view, release):
        return ""
    return f"; `{command}` restores the data from before it"
