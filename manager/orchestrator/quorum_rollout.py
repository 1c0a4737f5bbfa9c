"""Chooses the next member in the rolling update of a service with a quorum."""

from core.model import Service, Task, UpdateConfig
from manager.orchestrator.rollout import Rollout, SlotCheck
from manager.orchestrator.slot_states import Phase, SlotState, Trait
from manager.rules import members
from manager.rules.conditions import MAY_SERVE, condition_of
from manager.rules.tasks import holds_slot
from manager.state.store import Slot, Transaction, View


class QuorumRollout(Rollout):
    """The update of a service with a quorum: from the highest slot downwards, and never of a member that it needs.

    Members that do not work are replaced at once, because the update may be their repair. But one that the quorum
    needs first gets RECOVERY_TIME: replacing another member can cause a failover, during which its check fails.
    """

    def next_slot(self, tx: Transaction, service: Service, config: UpdateConfig) -> Slot | None:
        tasks = self._outdated_tasks(tx, service)
        recovering = self.slots.having(Trait.RECOVERING)
        failing = [task for task in tasks if condition_of(tx, task) not in MAY_SERVE]
        candidates = [task for task in failing if task.slot not in recovering]
        if self.capacity(config) > 0:
            candidates += [task for task in (*failing, *tasks) if not members.why_needed(tx, task)]
        return candidates[0].slot if candidates else None

    def waiting_reason(self, view: View, service: Service) -> str:
        tasks = self._outdated_tasks(view, service)
        if tasks and not self.slots.count(Phase.STARTING) and all(members.why_needed(view, task) for task in tasks):
            return f"{tasks[0].id} waits: {members.why_needed(view, tasks[0])}"
        return super().waiting_reason(view, service)

    def _with_outdated_task(self, check: SlotCheck) -> SlotState:
        state = super()._with_outdated_task(check)
        unhealthy = next(filter(members.fails_health_check, check.live), None)
        if state.phase is Phase.DIRTY and unhealthy is not None:
            deadline = members.end_of_recovery(unhealthy)
            if check.now < deadline:
                state.traits.add(Trait.RECOVERING)
                state.check_at = deadline
        return state

    def _outdated_tasks(self, view: View, service: Service) -> list[Task]:
        slots = sorted(self.dirty, reverse=True)
        return [task for slot in slots for task in view.tasks_of_slot(service.id, slot) if holds_slot(task)]
