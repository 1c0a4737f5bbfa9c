"""The report that a node computes from two samples of the counters."""

import dataclasses

import pytest

from core.clock import SECOND
from core.model import Resources, Task
from proto.usage_pb2 import Usage, UsageRequest
from tests.support.data.tasks import make_task
from worker.usage.counters import Counters, Interface, parse_v2
from worker.usage.report import report, total
from worker.usage.sample import Machine, Sample, TaskCounters
from worker.usage.server import _selection

GIB = 1 << 30


def sample(at, cpu, *tasks):
    machine = Machine(cpus=4, cpu=cpu, memory=GIB, memory_total=4 * GIB)
    return Sample(at, machine, tasks, running=len(tasks), reserved=Resources(nano_cpus=SECOND // 2, memory_bytes=GIB))


def counters(task_id, cpu, service="web", **values):
    task = dataclasses.replace(make_task(task_id), service_id=service, service_name=service)
    return TaskCounters(task, f"container of {task_id}", 0, Counters(cpu=cpu, **values))


def test_cpus_are_the_mean_since_the_sample_before():
    before = sample(10.0, 100.0, counters("a", 5 * SECOND))
    now = sample(12.0, 103.0, counters("a", 6 * SECOND, memory=900, inactive_file=100))
    found = report(before, now, each_task=True)
    (task,) = found.tasks
    assert (task.name, task.usage.cpus, task.usage.memory) == ("web.1", 0.5, 800)
    assert (found.node.cpus, found.node.total_cpus, found.node.reserved_cpus) == (1.5, 4, 0.5)


def test_tasks_of_a_service_are_summed():
    interfaces = (Interface("eth0", 10, 0, 1, 0), Interface("eth1", 20, 0, 2, 0))
    tasks = [
        counters("a", SECOND, interfaces=interfaces, processes=2),
        counters("b", SECOND, interfaces=interfaces, processes=3),
        counters("c", SECOND, service="db", disk_read=7),
    ]
    found = report(sample(1.0, 0.0), sample(2.0, 0.0, *tasks), each_task=False)
    assert not found.tasks
    web, db = found.services
    assert (web.name, web.tasks, web.usage.received, web.usage.sent, web.usage.processes) == ("web", 2, 60, 6, 5)
    assert (db.name, db.tasks, db.usage.disk_read) == ("db", 1, 7)


@pytest.mark.parametrize(
    ("request_fields", "expected"),
    [
        ({}, ["abc", "abd", "xyz"]),
        ({"task_ids": ["ab"]}, ["abc", "abd"]),
        ({"task_ids": ["abc", "x"]}, ["abc", "xyz"]),
        ({"task_ids": ["ab"], "service_ids": ["other"]}, []),
    ],
)
def test_request_selects_tasks_by_service_and_by_the_beginning_of_their_id(request_fields, expected):
    wanted = _selection(UsageRequest(**request_fields))
    assert [task_id for task_id in ("abc", "abd", "xyz") if wanted(make_task(task_id))] == expected


def test_new_container_has_no_cpu_time_yet():
    found = report(sample(1.0, 0.0), sample(2.0, 0.0, counters("a", 50 * SECOND)), each_task=True)
    assert found.tasks[0].usage.cpus == 0


@pytest.mark.parametrize(("limits", "expected"), [((1, 2), 3), ((1, 0), 0), ((), 0)])
def test_sum_has_a_memory_limit_only_if_all_tasks_have_one(limits, expected):
    assert total([Usage(memory_limit=limit) for limit in limits]).memory_limit == expected


def test_held_memory_has_shared_memory_but_no_cached_files():
    stat = "anon 100\nfile 900\nshmem 20\ninactive_file 0"
    counters = parse_v2(lambda _, name: stat if name == "memory.stat" else "", ())
    before = Sample(0.0, Machine(1, 0, 0, 0), (TaskCounters(Task(), "container", 0, counters),), 1, Resources())
    assert report(before, before._replace(at=1.0), each_task=True).tasks[0].held_memory == 120
