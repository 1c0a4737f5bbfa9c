"""Services and their specs."""

from dataclasses import replace

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import (
    DependencyCondition,
    EndpointSpec,
    FailureAction,
    JobStatus,
    Rebalance,
    RestartPolicy,
    Service,
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
    UpdateStatus,
)
from core.settings.service import settings_of
from core.timing import RESTART_DELAY, STOP_GRACE_PERIOD
from manager.control import TaskCounts
from manager.orchestrator.restart import policy_of
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.autoscale import show_autoscale
from pyswarm.daemon.wire.cron import show_cron
from pyswarm.daemon.wire.endpoint import read_endpoint_spec, show_endpoint, show_endpoint_spec
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import (
    Json,
    optional_time,
    show_meta,
    show_time,
    sorted_by_key,
)
from pyswarm.daemon.wire.names import DEPENDENCY_CONDITIONS, FAILURE_ACTIONS, UPDATE_ORDERS, api_name
from pyswarm.daemon.wire.task_spec import read_task_spec, show_task_spec

RESTART = RestartPolicy(delay=RESTART_DELAY)
UPDATE = UpdateConfig(monitor=5 * SECOND)
ROLLBACK = UpdateConfig(monitor=5 * SECOND)
ENDPOINT = EndpointSpec()
_MODES = {
    "Replicated": ServiceMode.REPLICATED,
    "Global": ServiceMode.GLOBAL,
    "ReplicatedJob": ServiceMode.REPLICATED_JOB,
    "GlobalJob": ServiceMode.GLOBAL_JOB,
}


def read_service_spec(body: object) -> ServiceSpec:
    fields = Fields(body)
    template = fields.child("TaskTemplate")
    if template is None:
        raise InvalidArgument("TaskTemplate must be set: it defines the service's tasks")
    own_networks, outer_networks = template.children("Networks"), fields.children("Networks")
    task = read_task_spec(template, own_networks or outer_networks)
    return ServiceSpec(
        name=fields.text("Name"),
        labels=fields.labels("Labels"),
        task=task,
        **_read_mode(fields.child("Mode")),
        update=_read_update_config(fields.child("UpdateConfig")),
        rollback=_read_update_config(fields.child("RollbackConfig")),
        endpoint=read_endpoint_spec(fields.child("EndpointSpec")),
        networks_outside_task=bool(task.networks) and not own_networks,
        depends_on=tuple(map(_read_dependency, fields.children("DependsOn"))),
    )


def show_service_spec(spec: ServiceSpec) -> api.ServiceSpec:
    """Like Docker, add Isolation, Runtime and default replica counts. Docker has no field `DependsOn`."""
    template = show_task_spec(spec.task)
    networks = template.pop("Networks") if spec.networks_outside_task else None
    return {
        "Name": spec.name,
        "Labels": sorted_by_key(spec.labels),
        "TaskTemplate": {**template, "Runtime": "container"},
        "Mode": _show_mode(spec),
        **omit_none(
            Networks=networks,
            UpdateConfig=_show_update_config(spec.update) if spec.update else None,
            RollbackConfig=_show_update_config(spec.rollback) if spec.rollback else None,
            EndpointSpec=show_endpoint_spec(spec.endpoint) if spec.endpoint else None,
        ),
        **omit_zero(DependsOn=[_show_dependency(dependency) for dependency in spec.depends_on]),
    }


def show_service(service: Service, *, defaults: bool = False) -> api.Service:
    """If `defaults` is true, show Docker's defaults for omitted settings.

    Docker does not have the fields `Canary`, `Cron`, `Autoscale`, `Rebalance`, `Error` and `Blocked`. `Error` tells why
    ports or virtual IPs are missing. `Blocked` tells why a new service cannot start before a user changes something.
    """
    spec = _with_defaults(service) if defaults else service.spec
    return {
        **show_meta(service.id, service.meta),
        "Spec": show_service_spec(spec),
        **omit_none(PreviousSpec=show_service_spec(service.previous_spec) if service.previous_spec else None),
        "Endpoint": show_endpoint(service.endpoint, service.spec.endpoint),
        **omit_none(
            UpdateStatus=_show_update_status(service.update_status) if service.update_status else None,
            JobStatus=_show_job(service.job_status) if service.job_status else None,
        ),
        **omit_none(Canary=_show_canary(service)),
        **_show_workload(service),
        **omit_none(Rebalance=show_rebalance(service.rebalance) if service.rebalance else None),
        **omit_zero(
            Error=service.error,
            Blocked=service.wait_reason if service.is_blocked and not service.is_stopped else "",
            Stopped=service.is_stopped,
        ),
    }


def has_dependencies(body: object) -> bool:
    """Return whether the request has the field `DependsOn`. Docker's clients omit it when they update a service."""
    return Fields(body).has("DependsOn")


def _read_dependency(fields: Fields) -> ServiceDependency:
    required = fields.maybe_flag("Required")
    return ServiceDependency(
        service=fields.text("Service"),
        condition=fields.choice("Condition", DEPENDENCY_CONDITIONS, DependencyCondition.SERVICE_STARTED),
        required=required is None or required,
    )


def _show_dependency(dependency: ServiceDependency) -> api.Dependency:
    return {
        "Service": dependency.service,
        "Condition": dependency.condition.name.lower(),
        "Required": dependency.required,
    }


def _show_workload(service: Service) -> api.Workload:
    """Return the field `Cron` or `Autoscale`, if the service has one."""
    spec = service.spec
    if service.cron is not None and (cron := settings_of(spec).cron):
        return {"Cron": show_cron(cron, service.cron)}
    if autoscale := settings_of(spec).autoscale:
        return {"Autoscale": show_autoscale(autoscale, service.autoscale)}
    return {}


def _show_canary(service: Service) -> api.Canary | None:
    status = service.trial
    if status is None or status.is_switch:
        return None
    settings = settings_of(service.spec).canary
    return {
        "Step": status.step + 1,
        "Steps": list(settings.steps if settings else ()),
        "Share": status.share,
        **omit_zero(StepStartedAt=optional_time(status.step_started_at)),
        "Requests": status.requests,
        "Errors": status.errors,
        "Aborts": status.aborts,
        "OldRequests": status.old_requests,
        "OldErrors": status.old_errors,
        "OldAborts": status.old_aborts,
    }


def _show_update_status(status: UpdateStatus) -> api.UpdateStatus:
    return {
        "State": status.state.name.lower(),
        **omit_zero(
            StartedAt=optional_time(status.started_at),
            CompletedAt=optional_time(status.completed_at),
            Message=status.message,
        ),
    }


def show_counts(counts: TaskCounts) -> api.TaskCounts:
    return {"RunningTasks": counts.running, "DesiredTasks": counts.desired, "CompletedTasks": counts.completed}


def _show_job(status: JobStatus) -> api.JobStatus:
    return {
        "JobIteration": omit_zero(Index=status.iteration),
        **omit_zero(LastExecution=optional_time(status.last_execution)),
    }


def _with_defaults(service: Service) -> ServiceSpec:
    """Return the spec with the defaults for `?insertDefaults=true`. Clients may send them back in an update."""
    spec, container = service.spec, service.spec.task.container
    if container.stop_grace_period is None:
        container = replace(container, stop_grace_period=STOP_GRACE_PERIOD)
    restart = spec.task.restart or (RESTART if service.cron is None else policy_of(service))
    if restart.delay is None:
        restart = replace(restart, delay=RESTART.delay)
    return replace(
        spec,
        task=replace(spec.task, container=container, restart=restart),
        update=_with_monitor(spec.update or UPDATE),
        rollback=_with_monitor(spec.rollback or ROLLBACK),
        endpoint=spec.endpoint or ENDPOINT,
    )


def _with_monitor(config: UpdateConfig) -> UpdateConfig:
    return config if config.monitor is not None else replace(config, monitor=UPDATE.monitor)


def _read_mode(fields: Fields | None) -> Json:
    """Return the fields of ServiceSpec for the mode. Raises InvalidArgument if a field is invalid."""
    modes = [] if fields is None else [(key, child) for key in _MODES if (child := fields.child(key)) is not None]
    if len(modes) > 1:
        raise InvalidArgument("must specify only one service mode")
    if not modes:
        return {"mode": ServiceMode.REPLICATED}
    ((key, child),) = modes
    mode = _MODES[key]
    if mode is ServiceMode.REPLICATED:
        return {"mode": mode, "replicas": child.maybe_integer("Replicas")}
    if mode is ServiceMode.REPLICATED_JOB:
        return {
            "mode": mode,
            "max_concurrent": child.maybe_integer("MaxConcurrent"),
            "total_completions": child.maybe_integer("TotalCompletions"),
        }
    return {"mode": mode}


def _show_mode(spec: ServiceSpec) -> api.Mode:
    """Like Docker, show defaults for omitted numbers."""
    match spec.mode:
        case ServiceMode.REPLICATED:
            return {"Replicated": {"Replicas": 1 if spec.replicas is None else spec.replicas}}
        case ServiceMode.REPLICATED_JOB:
            return {"ReplicatedJob": {"MaxConcurrent": spec.concurrency, "TotalCompletions": spec.completions}}
        case ServiceMode.GLOBAL:
            return {"Global": {}}
        case ServiceMode.GLOBAL_JOB:
            return {"GlobalJob": {}}


def _read_update_config(fields: Fields | None) -> UpdateConfig | None:
    if fields is None:
        return None
    return UpdateConfig(
        parallelism=fields.integer("Parallelism"),
        delay=fields.integer("Delay"),
        failure_action=fields.choice("FailureAction", FAILURE_ACTIONS, FailureAction.PAUSE),
        monitor=fields.integer("Monitor") or None,
        max_failure_ratio=fields.number("MaxFailureRatio"),
        order=fields.choice("Order", UPDATE_ORDERS, UpdateOrder.STOP_FIRST),
    )


def _show_update_config(config: UpdateConfig) -> api.UpdateConfig:
    return {
        "Parallelism": config.parallelism,
        **omit_zero(Delay=config.delay),
        "FailureAction": api_name(config.failure_action),
        **omit_none(Monitor=config.monitor),
        "MaxFailureRatio": config.max_failure_ratio,
        "Order": api_name(config.order),
    }


def read_rebalance(body: object) -> tuple[int, UpdateOrder]:
    """Return `max_unavailable` and `order` of a Rebalance. Raises InvalidArgument if a field is invalid."""
    fields = Fields(body)
    max_unavailable = fields.maybe_integer("MaxUnavailable")
    order = fields.choice("Order", UPDATE_ORDERS, UpdateOrder.STOP_FIRST)
    fields.refuse_others()
    return 1 if max_unavailable is None else max_unavailable, order


def show_rebalance(rebalance: Rebalance) -> api.Rebalance:
    return {
        "MaxUnavailable": rebalance.max_unavailable,
        "Order": api_name(rebalance.order),
        "Moved": rebalance.moved,
        "StartedAt": show_time(rebalance.started_at),
        **omit_zero(CompletedAt=optional_time(rebalance.completed_at), Error=rebalance.error),
    }
