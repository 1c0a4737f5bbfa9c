"""Concurrent writers and a reader, which check that the Raft members lose no acknowledged write."""

import asyncio
import itertools
import re
from array import array
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

from tests.e2e.raft.member_process import Line, Process, Refused
from tests.e2e.raft.raft_member import unpacked
from tests.e2e.raft.raft_processes import World

WRITERS = 8
_RETRY = 0.05
_PAUSE = 0.4
"""Seconds between the requests of a writer or reader while the test does not wait for writes. This saves CPU time."""
_AHEAD = 100
"""The writers make this number of writes more than the test needs before they begin to pause."""
_ANSWER = 8.0
"""Timeout of a request in seconds. Only a frozen member takes longer to answer."""
_MAX_SIZE = 1000

WORDS = {
    "NotLeader": r"this manager is not the leader; ask 10\.213\.\d+\.\d+:2377|the cluster has no leader, .*",
    "Unavailable": r"the leader, 10\.213\.\d+\.\d+:2377, (does not answer;|is this .*) try again in a moment",
    "NoQuorum": r"the cluster has lost its quorum: \d of 3 managers can be reached and 2 are needed\. .*",
    "StorageFailed": r"cannot write \S+: .*\. To protect acknowledged data, this manager stops; free some disk .*",
    "UnknownOutcome": r".*may (still be|have been) made.*",
}
"""Maps classes of errors to regular expressions for their messages."""


class Writers:
    """Each writer writes the numbers 1, 2, 3 and so on. It repeats a write until the write is acknowledged."""

    def __init__(self, world: World, seed: int = 0) -> None:
        self.acknowledged = [0] * WRITERS
        """The latest acknowledged number of each writer."""
        self.reads = 0
        self.refusals: Counter[str] = Counter()
        self.strange: set[str] = set()
        """Errors with an unexpected message."""
        self._world = world
        self._rng = Random(seed)
        self._goal = 0
        self._tasks: list[asyncio.Task[None]] = []
        self._preferred: Process = world.members[0]

    @property
    def total(self) -> int:
        return sum(self.acknowledged)

    @property
    def _is_ahead(self) -> bool:
        return self.total > self._goal + _AHEAD

    def skip_pauses(self, count: int) -> int:
        """Let the writers make `count` more writes without pauses. Return the total after these writes."""
        self._goal = self.total + count
        return self._goal

    async def more(self, count: int) -> None:
        goal = self.skip_pauses(count)

        async def enough() -> bool:
            self._raise()
            return self.total >= goal

        await self._world.until(f"{count} more writes", enough)

    def start(self) -> None:
        self._tasks = [asyncio.create_task(self._write(writer)) for writer in range(WRITERS)]
        self._tasks.append(asyncio.create_task(self._read()))

    async def stop(self) -> None:
        self._raise()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _raise(self) -> None:
        for task in self._tasks:
            if task.done():
                task.result()

    async def _write(self, writer: int) -> None:
        lines: dict[Process, Line] = {}
        for number in itertools.count(1):
            size = self._rng.randint(8, _MAX_SIZE)
            while self.acknowledged[writer] < number:
                member = self._preferred
                line = lines.setdefault(member, member.line())
                try:
                    async with asyncio.timeout(_ANSWER):
                        await line.ask("write", writer=writer, number=number, size=size)
                    self.acknowledged[writer] = number
                    if self._is_ahead:
                        await asyncio.sleep(_PAUSE)
                except (Refused, OSError) as failure:
                    self._note(failure)
                    if member is self._preferred:
                        self._preferred = self._rng.choice(self._world.members)
                    await asyncio.sleep(_RETRY)

    async def _read(self) -> None:
        """Each read must include all writes that were acknowledged before the read began."""
        while True:
            before = list(self.acknowledged)
            try:
                async with asyncio.timeout(_ANSWER):
                    latest = (await self._rng.choice(self._world.members).ask("read"))["latest"]
            except (Refused, OSError) as failure:
                self._note(failure)
            else:
                self.reads += 1
                check_read(before, latest)
            await asyncio.sleep(_PAUSE if self._is_ahead else _RETRY)

    def _note(self, failure: Refused | OSError) -> None:
        if isinstance(failure, Refused):
            self.refusals[failure.kind] += 1
            if not has_expected_message(failure):
                self.strange.add(str(failure))
        else:
            self.refusals["no answer" if isinstance(failure, TimeoutError) else "connection lost"] += 1


def has_expected_message(refusal: Refused) -> bool:
    return re.fullmatch(WORDS.get(refusal.kind, ""), refusal.message) is not None


def check_read(acknowledged: list[int], latest: dict[str, int]) -> None:
    for writer, number in enumerate(acknowledged):
        assert latest.get(str(writer), 0) >= number, f"a read misses write {number} of writer {writer}: {latest}"


def lost(acknowledged: list[int], log: array[int]) -> int:
    """Return the number of acknowledged writes that are missing in `log`."""
    there = set(map(unpacked, log))
    return sum(
        (writer, number) not in there for writer, last in enumerate(acknowledged) for number in range(1, last + 1)
    )


async def agreed_log(world: World) -> array[int]:

    async def agreed() -> list[array[int]]:
        try:
            logs = [await world.log_of(member) for member in world.members]
        except OSError:  # a member is still starting
            return []
        return logs if all(log == logs[0] for log in logs) else []

    return (await world.until("all members agree", agreed))[0]


async def check(world: World, writers: Writers) -> None:
    """Check that the log contains every acknowledged write once and in order."""
    log = await agreed_log(world)
    assert lost(writers.acknowledged, log) == 0
    for writer, acknowledged in enumerate(writers.acknowledged):
        numbers = [number for by, number in map(unpacked, log) if by == writer]
        assert numbers == list(range(1, len(numbers) + 1)), f"writer {writer}: written twice or out of order"
        # The log has one more write if the writer was stopped before the write was acknowledged.
        assert len(numbers) <= acknowledged + 1
    assert not writers.strange, writers.strange


@asynccontextmanager
async def writing(world: World, seed: int = 0) -> AsyncIterator[Writers]:
    """Run eight writers and a reader during the block, then check the log."""
    writers = Writers(world, seed)
    writers.start()
    try:
        yield writers
        await writers.more(20)
    finally:
        await writers.stop()
    await check(world, writers)
    print(f"{writers.total} writes acknowledged, 0 lost, {writers.reads} reads, refusals {dict(writers.refusals)}")
