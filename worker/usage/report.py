"""Creates a report from two samples of the counters. The CPU use is the average between the samples."""

from collections.abc import Sequence

from core.clock import SECOND
from proto.usage_pb2 import NodeUsage, ServiceUsage, TaskUsage, Usage, UsageReport
from worker.usage.counters import Counters
from worker.usage.sample import Sample, TaskCounters


def report(before: Sample, now: Sample, each_task: bool) -> UsageReport:
    """Return the report for `now`. Without `each_task`, it does not list the tasks."""
    seconds = now.at - before.at
    earlier = {found.container_id: found.counters for found in before.tasks}
    tasks = [_task_usage(found, earlier.get(found.container_id, found.counters), seconds) for found in now.tasks]
    by_service: dict[tuple[str, str], list[Usage]] = {}
    for found, task in zip(now.tasks, tasks, strict=True):
        by_service.setdefault((task.service_id, found.task.service_name), []).append(task.usage)
    services = [
        ServiceUsage(id=service_id, name=name, tasks=len(usages), usage=total(usages))
        for (service_id, name), usages in by_service.items()
    ]
    return UsageReport(node=_node_usage(before, now), services=services, tasks=tasks if each_task else ())


def total(usages: Sequence[Usage]) -> Usage:
    """Return the sum. It has a memory limit only if all `usages` have one."""
    return Usage(
        cpus=sum(usage.cpus for usage in usages),
        memory=sum(usage.memory for usage in usages),
        memory_limit=sum(usage.memory_limit for usage in usages) if all(u.memory_limit for u in usages) else 0,
        received=sum(usage.received for usage in usages),
        sent=sum(usage.sent for usage in usages),
        disk_read=sum(usage.disk_read for usage in usages),
        disk_written=sum(usage.disk_written for usage in usages),
        processes=sum(usage.processes for usage in usages),
    )


def _task_usage(found: TaskCounters, before: Counters, seconds: float) -> TaskUsage:
    task, now = found.task, found.counters
    usage = Usage(
        cpus=max(0, now.cpu - before.cpu) / SECOND / seconds,
        memory=now.working_set,
        memory_limit=now.memory_limit,
        received=sum(interface.received for interface in now.interfaces),
        sent=sum(interface.sent for interface in now.interfaces),
        disk_read=now.disk_read,
        disk_written=now.disk_written,
        processes=now.processes,
    )
    return TaskUsage(
        id=task.id,
        name=f"{task.service_name}.{task.place}",
        service_id=task.service_id,
        container_id=found.container_id,
        usage=usage,
        held_memory=now.anonymous + now.shared,
    )


def _node_usage(before: Sample, now: Sample) -> NodeUsage:
    machine = now.machine
    return NodeUsage(
        tasks=now.running,
        cpus=max(0.0, machine.cpu - before.machine.cpu) / (now.at - before.at),
        memory=machine.memory,
        total_cpus=machine.cpus,
        total_memory=machine.memory_total,
        reserved_cpus=now.reserved.nano_cpus / SECOND,
        reserved_memory=now.reserved.memory_bytes,
    )
