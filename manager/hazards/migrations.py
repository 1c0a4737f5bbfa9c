"""Rules for the one-shot services of a release, which usually migrate a database."""

from collections.abc import Iterator

from core.model import Service, TaskState
from core.settings.hazards import HazardCode
from core.settings.service import settings_of
from manager.hazards.proposal import Hazard, Proposal, services_named
from manager.orchestrator.start_conditions import has_completed
from manager.rules.releases import active_release, has_mark, restore_commands, services_of
from manager.rules.tasks import is_live
from manager.state.store import View


def cancellation(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield the migrations that a cancellation stops or leaves in effect. It is never refused: they may hang."""
    release = active_release(view, proposal.cancelled_stack) if proposal.cancelled_stack else None
    if release is None:
        return
    advice = ""
    if commands := restore_commands(release):
        advice = f". To return to the data from before the release, run `{'` and `'.join(commands)}`"
    for name, service in sorted(services_of(view, release.stack).items()):
        if not _is_one_shot(service):
            continue
        if _is_working(view, service):
            yield Hazard(HazardCode.MIGRATION, _on_interruption(name) + advice)
        elif has_mark(release, service) and has_completed(view, service):
            message = f"{name} has completed. If it is a migration, the earlier version will run on the migrated data"
            yield Hazard(HazardCode.MIGRATION, message + advice)


def removals(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for service in services_named(view, proposal.removed):
        if _is_one_shot(service) and _is_working(view, service):
            yield Hazard(HazardCode.MIGRATION, _on_interruption(service.spec.name))


def _on_interruption(name: str) -> str:
    return f"this stops {name} while it runs. If it is a migration, it may leave half of its changes"


def _is_one_shot(service: Service) -> bool:
    return service.release is not None and service.release.is_one_shot and not settings_of(service.spec).smoke_test


def _is_working(view: View, service: Service) -> bool:
    return any(is_live(task) and task.status.state >= TaskState.STARTING for task in view.tasks_of_service(service.id))
