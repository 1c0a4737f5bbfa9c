"""The stream `/pyswarm/watch`, which programs use to show the cluster."""

import json

import aiohttp

from tests.support.memory.memory_cluster import MemoryCluster

WATCH = "http://socket/pyswarm/watch"


async def test_watch_sends_all_tasks_then_each_change(session: aiohttp.ClientSession, cluster: MemoryCluster):
    service = await cluster.run("web", 3)
    async with session.get(f"{WATCH}?follow=1") as response:
        lines = response.content
        first = json.loads(await lines.readline())["Tasks"]
        assert {task["ID"] for task in first} == set(cluster.tasks)
        assert {(task["ServiceID"], task["Status"]["State"], task["Image"]) for task in first} == {
            (service.id, "running", "busybox")
        }
        assert json.loads(await lines.readline()) == {"Complete": True}
        await cluster.control.remove_service("web")
        removed: set[str] = set()
        changed: set[str] = set()
        while removed != {task["ID"] for task in first}:
            line = json.loads(await lines.readline())
            removed |= set(line.get("Removed", ()))
            changed |= set(line.get("Changed", ()))
        assert "service" in changed


async def test_watch_without_follow_ends_after_the_tasks(session: aiohttp.ClientSession, cluster: MemoryCluster):
    await cluster.run("web", 3)
    async with session.get(WATCH) as response:
        tasks, complete = map(json.loads, (await response.text()).splitlines())
    assert {task["ID"] for task in tasks["Tasks"]} == set(cluster.tasks)
    assert complete == {"Complete": True}
