"""The jobs of `stack run`: derives them from a service's spec, and removes them when their lease ends."""

from collections.abc import Sequence
from dataclasses import replace

from core.clock import SECOND
from core.limits import MAX_SERVICE_NAME
from core.model import (
    EndpointMode,
    EndpointSpec,
    HealthCheck,
    MountType,
    Placement,
    RestartCondition,
    RestartPolicy,
    Service,
    ServiceMode,
    ServiceSpec,
    Volume,
)
from core.settings import paths
from core.settings.labels import STACK
from core.settings.one_offs import LEASE_SECONDS, OF_STACK, ONE_OFF, TERMINAL
from core.settings.teams import stack_of
from manager.rules.bindings import present
from manager.rules.mounts import mounted_by
from manager.rules.tasks import counts_as_running
from manager.rules.teams import team_of
from manager.state.store import Event, Transaction, View
from manager.state.worklist import Timers

_GRACE_PERIOD = 2 * SECOND
"""The default is short, because a shell as first process ignores SIGTERM."""


def one_off_spec(view: View, spec: ServiceSpec, suffix: str, size: Sequence[int]) -> ServiceSpec:
    """Return the job that runs the container of `spec` once. It gets no request that is meant for the service.

    `suffix` makes its name unique. `size` is the height and width of its terminal, if it has one.
    """
    labels = {key: value for key, value in spec.labels.items() if key.startswith(paths.PREFIX) or key == paths.SHARED}
    labels |= {ONE_OFF: spec.name, OF_STACK: spec.labels.get(STACK, ""), TERMINAL: "x".join(map(str, size))}
    own, placement, node_id = spec.task.container, spec.task.placement or Placement(), _node_with_data(view, spec)
    task = replace(
        spec.task,
        container=replace(
            own,
            hostname="",  # DNS would have it
            tty=bool(size),
            open_stdin=True,
            health_check=HealthCheck(test=("NONE",)),
            stop_grace_period=_GRACE_PERIOD if own.stop_grace_period is None else own.stop_grace_period,
            run_options=own.run_options and replace(own.run_options, pre_stop=()),
        ),
        restart=RestartPolicy(condition=RestartCondition.NONE),
        placement=replace(placement, constraints=(*placement.constraints, f"node.id=={node_id}"))
        if node_id
        else placement,
        networks=tuple(replace(network, aliases=(), address="") for network in spec.task.networks),
    )
    is_stacks_name = stack_of(spec.name) == spec.name.lower() and team_of(view, spec.name)
    ending = f"_run-{suffix}" if is_stacks_name else f"-run-{suffix}"  # the job must stay in the team
    return ServiceSpec(
        name=spec.name[: MAX_SERVICE_NAME - len(ending)] + ending,
        labels=frozendict(labels),
        task=task,
        mode=ServiceMode.REPLICATED_JOB,
        endpoint=EndpointSpec(mode=EndpointMode.DNSRR),
    )


def _node_with_data(view: View, spec: ServiceSpec) -> str:
    """Return the id of the node on which the service's mounts have their data; empty if any node will do."""
    names = [mounted.name for mounted in mounted_by(Service(spec=spec), 1)]
    homes = [volume.node_id for name in names if (volume := view.named(Volume, name)) is not None]
    service = view.service_by_name(spec.name)
    has_data = names or any(m.type is MountType.BIND and not m.files for m in spec.task.container.mounts)
    tasks = view.tasks_of_service(service.id) if service is not None and has_data else ()
    beside = [task.node_id for task in sorted(tasks, key=lambda task: task.slot) if counts_as_running(view, task)]
    copies = [node.id for name in names for node, _ in present(view, name)]
    return next(filter(None, (*homes, *beside, *copies)), "")


class Leases:
    """Implements `Controller`. Each write of a job renews its lease, and so does a new leader."""

    def __init__(self) -> None:
        self._ends: Timers[str] = Timers()

    def start(self, tx: Transaction, now: int) -> int | None:
        for service in tx.services():
            self._renew(service, now)
        return self._ends.next

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            if isinstance(event.object, Service):
                self._renew(event.object, now)
        for service_id in self._ends.take_due(now):
            if tx.service(service_id) is not None:
                tx.delete(Service, service_id)
        return self._ends.next

    def _renew(self, service: Service, now: int) -> None:
        if ONE_OFF in service.spec.labels and service.spec.mode.is_job:
            self._ends.set(service.id, now + LEASE_SECONDS * SECOND)
        else:
            self._ends.clear(service.id)
