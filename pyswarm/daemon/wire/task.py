"""Tasks and their status."""

from collections.abc import Mapping

from core.model import ContainerStatus, Network, Readiness, Task
from core.settings import kills
from manager.rules.clients import is_canary_task
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.endpoint import show_ports
from pyswarm.daemon.wire.json_types import show_meta, show_time
from pyswarm.daemon.wire.networks import show_attachments
from pyswarm.daemon.wire.resources import show_generic
from pyswarm.daemon.wire.task_spec import show_task_spec


def show_spec(task: Task) -> dict[str, api.TaskSpec]:
    return {"Spec": show_task_spec(task.spec)}


def show_without_spec(task: Task, networks: Mapping[str, Network]) -> api.TaskWithoutSpec:
    """Return all fields of the task but `Spec`. `networks` maps ids to the cluster's networks."""
    return {
        **show_meta(task.id, task.meta),
        "Labels": {},
        "ServiceID": task.service_id,
        **omit_zero(Slot=task.shown_slot, NodeID=task.node_id, Canary=is_canary_task(task)),
        "Status": _show_status(task),
        "DesiredState": task.desired_state.name.lower(),
        **omit_zero(StopReason=task.stop_reason, Replaces=task.replaces),
        **omit_zero(NetworksAttachments=show_attachments(task, networks)),
        **omit_zero(GenericResources=show_generic(task.generic)),
        **_show_run_and_group(task),
    }


def show_short_task(task: Task) -> api.ShortTask:
    """Return the task without its spec and networks. The field `Image` exists only in pyswarm."""
    return {
        "ID": task.id,
        "CreatedAt": show_time(task.meta.created_at),
        "ServiceID": task.service_id,
        **omit_zero(Slot=task.shown_slot, NodeID=task.node_id, Canary=is_canary_task(task)),
        "Image": task.spec.container.image,
        "Status": _show_status(task),
        "DesiredState": task.desired_state.name.lower(),
        **omit_zero(StopReason=task.stop_reason, Replaces=task.replaces),
        **_show_run_and_group(task),
    }


def _show_run_and_group(task: Task) -> api.TaskRun:
    """Return the job's run and the sidecar's main task. Docker has neither `ScheduledAt` nor `MainTask`."""
    return omit_none(
        JobIteration=None if task.job_iteration is None else omit_zero(Index=task.job_iteration),
        ScheduledAt=show_time(task.scheduled_at) if task.scheduled_at else None,
        MainTask={"ID": task.main.id, "Shares": list(task.main.shares)} if task.main else None,
    )


def _show_status(task: Task) -> api.TaskStatus:
    """Docker lacks the fields `Warning` and `Readiness`."""
    status = task.status
    return {
        "Timestamp": show_time(status.timestamp),
        "State": status.state.name.lower(),
        **omit_zero(Message=status.message, Err=status.err, Warning=kills.report(task)),
        **omit_none(ContainerStatus=_show_container(status.container) if status.container else None),
        "PortStatus": omit_zero(Ports=show_ports(status.ports)),
        **omit_none(Readiness=_show_readiness(status.readiness) if status.readiness else None),
    }


def _show_readiness(found: Readiness) -> api.Readiness:
    data: api.Readiness = omit_zero(
        Port=found.port,
        Address=found.address,
        Status=found.http_status,
        OpenPorts=list(found.open_ports),
        UDPPorts=list(found.udp_ports),
        IsUDP=found.is_udp,
    )
    return {"State": found.state.name.lower().replace("_", "-"), **data}


def _show_container(container: ContainerStatus) -> api.ContainerStatus:
    return {
        "ContainerID": container.container_id,
        "PID": container.pid,
        "ExitCode": container.exit_code,
        **omit_zero(ImageVolumes=list(container.image_volumes), KilledAfter=container.killed_after),
    }
