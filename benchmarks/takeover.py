"""Measures how three managers with many agents survive failures. `python -m benchmarks.takeover` prints JSON.

The agents have simulated containers, and run in other processes than the managers. The steps are:

1. All agents start together. After they have standby sessions with both followers, each agent gets several tasks.
2. The leader is killed.
3. With `--power-cut`, all managers and agents are killed, and started again. All containers are lost.
"""

import argparse
import asyncio
import signal
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.agents import Authority
from benchmarks.fleet import Fleet, agents_in_processes, cpu_seconds, measure_idle
from benchmarks.managers import ADDRESSES, MANAGERS, Managers, Setup, State, have_standbys
from benchmarks.report import publish, report_progress
from core import codec
from core.clock import SECOND
from core.event_loop import run_on_event_loop
from core.ids import new_id
from core.logs import configure
from core.timing import timing
from manager.ca import new_cluster

_FIRST_STANDBY_CHECK = 0.3
"""The agents open their standby sessions within this share of the usual time."""


class Stopwatch:
    def __init__(self) -> None:
        self._begin = time.monotonic()

    def read(self) -> float:
        """Return the seconds since the creation."""
        return round(time.monotonic() - self._begin, 2)


async def _until_ready(managers: Managers, agents: int, first: int = 0) -> None:
    """Wait until all agents have answered the leader. Raises RuntimeError if many are marked as down meanwhile."""

    def has_failed(state: State) -> bool:
        return state.downs > agents // 10

    state = await managers.until(
        lambda state: state.leads and (has_failed(state) or min(state.sessions, state.ready) >= agents), first
    )
    if has_failed(state):
        raise RuntimeError(f"{state.downs} nodes were marked as down: check whether the agents get enough CPU time")


async def start(managers: Managers, fleet: Fleet, setup: Setup) -> dict[str, Any]:
    """Measure the seconds until all agents are ready, and until all tasks run. Then measure the idle leader."""
    term, agents = managers.states[0].term, len(setup.agents)

    async def seconds_until(condition: Callable[[State], bool]) -> float:
        watch = Stopwatch()
        state = await managers.until(lambda state: state.leads and (state.term != term or condition(state)))
        if state.term != term:
            raise RuntimeError("the first manager has lost the leadership before it was killed")
        return watch.read()

    ready = await seconds_until(lambda state: state.ready >= agents)
    report_progress(f"ready: {ready} s")
    await seconds_until(lambda _: have_standbys(managers.states, agents))
    running = await seconds_until(lambda state: state.running >= setup.replicas)
    idle = await measure_idle(managers.processes[0], fleet)
    return {"ready_s": ready, "tasks_running_s": running, **idle, "marked_as_down": managers.states[0].downs}


async def lose_leader(managers: Managers, fleet: Fleet, agents: int, freezes: bool) -> dict[str, Any]:
    """Measure the seconds until another manager leads, and until all agents have answered it."""
    (leader, *others), before = managers.processes, managers.states[0]
    managers_cpu, agents_cpu = cpu_seconds(others), cpu_seconds(fleet)
    leader.send_signal(signal.SIGSTOP if freezes else signal.SIGKILL)
    watch = Stopwatch()
    await managers.until(lambda state: state.leads, first=1)
    result: dict[str, Any] = {"elected_s": watch.read()}
    await _until_ready(managers, agents, first=1)
    result |= {
        "all_sessions_s": watch.read(),
        "managers_cpu_s": round(cpu_seconds(others) - managers_cpu, 2),
        "agents_cpu_s": round(cpu_seconds(fleet) - agents_cpu, 2),
    }
    await asyncio.sleep(timing(agents).heartbeat_limit / SECOND)  # missed heartbeats show only now
    after = await managers.until(lambda state: state.leads, first=1)
    return result | {
        "elections": after.term - before.term,
        "marked_as_down": after.downs - before.downs,
        "tasks_replaced": after.new_tasks,
        "tasks_running": after.running,
        "managers_pss_mb": [round(process.memory_full_info().pss / 2**20) for process in others],
    }


async def return_of_power(managers: Managers, setup: Setup) -> dict[str, Any]:
    """Measure the seconds until all agents are ready, and until new tasks have replaced all lost ones."""
    agents = len(setup.agents)
    watch, before = Stopwatch(), await managers.until(lambda state: state.leads)
    await _until_ready(managers, agents)
    ready = watch.read()
    report_progress(f"ready after the power cut: {ready} s")
    after = await managers.until(lambda state: state.leads and min(state.failed, state.running) >= setup.replicas)
    return {
        "ready_s": ready,
        "tasks_running_s": watch.read(),
        "elections": after.term - before.term,
        "marked_as_down": after.downs - before.downs,
    }


async def measure(arguments: argparse.Namespace, folder: Path) -> dict[str, Any]:
    cluster = new_cluster(time.time_ns(), new_id)
    authority = Authority(cluster.id, cluster.root_ca.cert, cluster.root_ca.key)
    manager_ids, node_ids = ([new_id() for _ in range(count)] for count in (MANAGERS, arguments.agents))
    setup = Setup(authority, codec.dump(cluster), manager_ids, node_ids, arguments.agents * arguments.tasks, folder)
    run_agents = partial(agents_in_processes, authority, node_ids, arguments.processes)
    results: dict[str, Any] = {"agents": arguments.agents, "tasks": setup.replicas}
    managers = Managers(setup)
    try:
        await managers.start()
        async with run_agents(_FIRST_STANDBY_CHECK) as fleet:
            results["start"] = await start(managers, fleet, setup)
            report_progress(f"start: {results['start']}")
            results["loss_of_leader"] = await lose_leader(managers, fleet, arguments.agents, arguments.freeze)
            report_progress(f"loss of the leader: {results['loss_of_leader']}")
            managers.kill()
        if arguments.power_cut:
            watch = Stopwatch()
            await managers.start()
            await managers.until(lambda state: state.leads)
            elected = watch.read()
            async with run_agents(managers=ADDRESSES):
                results["power_cut"] = {"elected_s": elected} | await return_of_power(managers, setup)
    finally:
        managers.kill()
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--agents", type=int, default=1000, help="number of agents (default: %(default)s)")
    parser.add_argument("--tasks", type=int, default=10, help="number of tasks on each agent")
    parser.add_argument("--processes", type=int, default=1, help="number of processes for the agents")
    parser.add_argument("--freeze", action="store_true", help="suspend the leader, so that its connections stay open")
    parser.add_argument("--power-cut", action="store_true", help="also measure a restart of all managers and agents")
    arguments = parser.parse_args()
    configure(level="error")
    with TemporaryDirectory() as folder:
        publish("takeover", run_on_event_loop(measure(arguments, Path(folder))))


if __name__ == "__main__":
    main()
