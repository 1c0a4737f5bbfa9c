"""One damaged record hides nothing behind it in silence.

Each reader gets the records `a`, `b` and `c`, of which `b` is damaged. It must return the other two, or raise an error
that names the damage.
"""

import asyncio
import json
import sqlite3
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import pytest
from aiohttp import web
from structlog.testing import capture_logs

from core import codec
from core.docker.log_frames import STDOUT, framed
from core.model import LogOptions, NetworkSettings, Task, TaskStatus
from core.timing import AgentTiming
from ingress import saved_state
from proto.streams_pb2 import AuditRequest
from proto.usage_pb2 import UsageMinute
from pyswarm.common.http import as_json
from pyswarm.daemon.http import audit_files
from pyswarm.daemon.usage_history.database import UsageDatabase
from tests.support.data.tasks import make_task
from tests.support.waiting import eventually
from worker.database import SqliteDatabase
from worker.engine.calls import Engine, EngineError
from worker.engine_calls.local_engine import LocalEngine
from worker.executor.containers import Container
from worker.executor.docker.containers import DockerContainers
from worker.executor.docker.volumes import DockerVolumes
from worker.executor.labels import TASK_LABEL
from worker.executor.native.logs.reading import read_files
from worker.executor.native.network import record as network_record
from worker.executor.native.network.record import Link, Record
from worker.network import storage
from worker.project_files.updates import GIVEN, VolumeFiles
from worker.task_errors import TaskError
from worker.volumes.first_copies import FirstCopies

LOOP = asyncio.SelectorEventLoop
NAMES = "abc"
Damage = Callable[[bytes], bytes]
Reader = Callable[[Path, Damage], Awaitable[list[str]]]
Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]

DAMAGES: dict[str, Damage] = {
    "zeros": lambda record: bytes(len(record)),
    "cut": lambda record: record[: len(record) // 3],
    "garbage": lambda record: b"\xff" * 9 + record[9:],
    "another shape": lambda record: b"[1]\n",
}
READERS: list[Reader] = []
every_damage = pytest.mark.parametrize("damage", DAMAGES.values(), ids=list(DAMAGES))


def reader(function: Reader) -> Reader:
    READERS.append(function)
    return function


def records(damage: Damage, record_of: Callable[[str], bytes]) -> list[bytes]:
    return [damage(record_of(name)) if name == "b" else record_of(name) for name in NAMES]


def stream(damage: Damage, value_of: Callable[[str], object]) -> bytes:
    """Return JSON lines. The engine ends each one, whatever it contains."""
    return b"\n".join(records(damage, lambda name: json.dumps(value_of(name)).encode())) + b"\n"


@asynccontextmanager
async def engine_with(folder: Path, respond: Handler | bytes) -> AsyncIterator[Engine]:
    async def handle(request: web.Request) -> web.StreamResponse:
        if request.path == "/version":
            return web.json_response({"ApiVersion": "1.41"})
        return web.Response(body=respond) if isinstance(respond, bytes) else await respond(request)

    runner = web.ServerRunner(web.Server(handle, handler_cancellation=True), shutdown_timeout=1)
    await runner.setup()
    await web.UnixSite(runner, folder / "engine").start()
    engine = Engine(f"unix://{folder}/engine")
    try:
        yield engine
    finally:
        await engine.close()
        await runner.cleanup()


def execute(path: Path, statement: str, *values: object) -> None:
    with closing(sqlite3.connect(path)) as connection, connection:
        assert connection.execute(statement, values).rowcount == 1


@reader
async def events_of_the_engine(folder: Path, damage: Damage) -> list[str]:
    body = stream(damage, lambda name: {"id": name})
    async with engine_with(folder, body) as engine, engine.events({}, since=0) as events:
        return [event.get("id", "") async for event in events]


@reader
async def events_for_users(folder: Path, damage: Damage) -> list[str]:
    async with engine_with(folder, stream(damage, lambda name: {"id": name})) as engine:
        return [event.get("id", "") async for event in LocalEngine(engine.url).lines("/events", None)]


@reader
async def progress_of_a_pull(folder: Path, damage: Damage) -> list[str]:
    totals: list[int] = []
    body = stream(damage, lambda name: {"id": name, "progressDetail": {"current": ord(name)}})
    async with engine_with(folder, body) as engine:
        await engine.pull("app", "", on_bytes=totals.append)
    return [chr(total - before) for before, total in zip([0, *totals], totals, strict=False)]


@reader
async def native_log(folder: Path, damage: Damage) -> list[str]:
    lines = records(damage, lambda name: f"2026-01-02T04:04:05.000000006+01:00 stdout F {name}\n".encode())
    (folder / "log").write_bytes(b"".join(lines))
    return [line.data.decode().strip() async for block in read_files(folder / "log", -1, None) for line in block]


@reader
async def audit_trail(folder: Path, damage: Damage) -> list[str]:
    def line(name: str) -> bytes:
        return as_json(dict.fromkeys(["Time", *audit_files.KEYS], name)) + b"\n"

    (folder / "changes.jsonl").write_bytes(b"".join(records(damage, line)))
    excerpt = await audit_files.read(folder, AuditRequest(tail=9))
    assert excerpt.damaged == 1
    return [entry["Object"] for entry in excerpt.entries]


@reader
async def usage_history(folder: Path, damage: Damage) -> list[str]:
    database = UsageDatabase(folder / "usage.db")
    for name in NAMES:
        database.write(UsageMinute(minute=ord(name), points={"web": {}}))
    execute(folder / "usage.db", "UPDATE points SET point = ? WHERE minute = ?", damage(b"\xff" * 12), ord("b"))
    return sorted(map(chr, database.read("web").points))


@reader
async def stored_tasks(folder: Path, damage: Damage) -> list[str]:
    database = SqliteDatabase(folder / "worker.db")
    for name in NAMES:
        database.put_task(make_task(name))
        database.put_status(name, TaskStatus())
    await database.close()
    data = damage(codec.pack_tasks([make_task("b")]).SerializeToString())
    execute(folder / "worker.db", "UPDATE task SET data = ? WHERE id = 'b'", data)
    return [task.id for task, _ in SqliteDatabase(folder / "worker.db").tasks()]


@reader
async def stored_networks(folder: Path, damage: Damage) -> list[str]:
    database = SqliteDatabase(folder / "worker.db")
    settings = records(damage, lambda name: codec.dump(NetworkSettings(name=name * 20)))
    for name, data in zip(NAMES, settings, strict=True):
        database.put_record(f"{name}/settings/", data)
    await database.close()
    return list(storage.load(SqliteDatabase(folder / "worker.db")))


@reader
async def networks_of_native_tasks(folder: Path, damage: Damage) -> list[str]:
    for name in NAMES:
        (folder / name).mkdir()
        network_record.save(folder / name, Record((Link(name, "bridge", (), ""),)))
    (file,) = (folder / "b").iterdir()
    file.write_bytes(damage(file.read_bytes()))
    return [link.name for name in NAMES for link in network_record.load(folder / name).links]


@every_damage
@pytest.mark.parametrize("read", READERS)
async def test_records_behind_a_damaged_one_are_read(read: Reader, damage: Damage, tmp_path: Path) -> None:
    assert [name for name in await read(tmp_path, damage) if name in ("a", "c")] == ["a", "c"]


async def test_audit_entry_with_a_damaged_key_is_skipped(tmp_path: Path) -> None:
    with capture_logs() as logs:
        assert await audit_trail(tmp_path, lambda line: line.replace(b"Fields", b"Fjelds")) == ["a", "c"]
    assert "damaged" in logs[0]["event"]


@every_damage
async def test_damaged_event_makes_the_volumes_be_listed_again(damage: Damage, tmp_path: Path) -> None:
    async with engine_with(tmp_path, stream(damage, lambda name: {"Actor": {"ID": name}})) as engine:
        assert len([None async for _ in DockerVolumes(engine).changes()]) == 1 + len(NAMES)


@pytest.mark.parametrize(
    "last", [b'{"errorDetail": {"message": "no space"}}', b'{"error": "no space"}\n', b'{"error": "no space"}']
)
async def test_each_form_of_an_error_fails_a_pull(last: bytes, tmp_path: Path) -> None:
    async with engine_with(tmp_path, b"\0\0\n" + last) as engine:
        with pytest.raises(EngineError, match=r"^no space$"):
            await engine.pull("app", "")


async def test_container_that_cannot_be_inspected_hides_no_other(tmp_path: Path) -> None:
    async def respond(request: web.Request) -> web.StreamResponse:
        if request.path.endswith("/events"):
            await web.StreamResponse().prepare(request)
            await asyncio.Event().wait()
        if request.path.endswith("/containers/json"):
            entries = [{"Id": name, "Names": [f"web.{name}"], "Labels": {TASK_LABEL: name}} for name in NAMES]
            return web.json_response([{**entry, "State": "exited"} for entry in entries])
        if "/b/" in request.path:
            return web.json_response({"message": "RWLayer of container b is unexpectedly nil"}, status=500)
        return web.json_response({"State": {"StartedAt": "2026-01-01T00:00:00Z", "ExitCode": 3}})

    async with engine_with(tmp_path, respond) as engine:
        table, connections = DockerContainers(engine, "cluster", "node"), []
        table.on_change = lambda: connections.append(True)
        following = asyncio.create_task(table.follow())
        await eventually("the table is filled", lambda: connections)
        codes = [(await table.find(name)).ended.result() for name in NAMES]
        following.cancel()
        with suppress(asyncio.CancelledError):
            await following
    assert codes == [3, None, 3]


def log_line(name: str, year: int = 2026) -> bytes:
    return framed(STDOUT, f"{year}-01-01T00:00:0{NAMES.find(name) + 1}Z {name}\n".encode())


async def engine_log(folder: Path, history: bytes, options: LogOptions, live: bytes = b"") -> str:
    """Return the text of a log whose last line is `c`. The engine sends `history`, and then `live`."""
    has_history = asyncio.Event()

    async def respond(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(log_line("c") if request.query["tail"] == "1" else history)
        if request.query["follow"] == "1":
            await has_history.wait()
            await response.write(live)
        return response

    text = b""
    async with engine_with(folder, respond) as engine:
        async for block in DockerContainers(engine, "cluster", "node").logs(Container("id"), Task(id="t"), options):
            text += b"".join(block.texts)
            has_history.set()
    return text.decode()


@pytest.mark.parametrize(
    "history",
    [b"", log_line("a"), log_line("a") + b"\1\0\0\0\0\1\0\0" + log_line("c")],
    ids=["no line", "early end", "wrong length of a frame"],
)
async def test_engines_log_that_ends_at_the_damage_is_reported(history: bytes, tmp_path: Path) -> None:
    """The engine ends the log without an error there. It still finds the last lines."""
    with pytest.raises(TaskError, match="damaged"):
        await engine_log(tmp_path, history, LogOptions())


async def test_followed_log_marks_the_lines_that_the_engine_has_skipped(tmp_path: Path) -> None:
    text = await engine_log(tmp_path, log_line("a"), LogOptions(follow=True), live=log_line("d", 2200))
    first, notice, last = text.splitlines()
    assert (first, "damaged" in notice, last) == ("a", True, "d")


@pytest.mark.parametrize(
    ("history", "options", "text"),
    [
        (log_line("a") + log_line("c"), LogOptions(), "a\nc\n"),
        (log_line("a") + log_line("c"), LogOptions(follow=True), "a\nc\nd\n"),
        (log_line("d", 2200), LogOptions(tail=2), "d\n"),
        (b"", LogOptions(tail=0), ""),
    ],
)
async def test_sound_log_is_not_reported(history: bytes, options: LogOptions, text: str, tmp_path: Path) -> None:
    assert await engine_log(tmp_path, history, options, live=log_line("d", 2200)) == text


async def session_times(folder: Path, content: bytes) -> None:
    database = SqliteDatabase(folder / "worker.db")
    database.put_timing(AgentTiming(7.0, 7.0))
    await database.close()
    execute(folder / "worker.db", "UPDATE session_time SET data = ? WHERE id = 'heartbeat_period'", content)
    assert SqliteDatabase(folder / "worker.db").timing() == AgentTiming()


async def note_of_first_copies(folder: Path, content: bytes) -> None:
    (folder / "note").write_bytes(content)
    await FirstCopies(folder / "note", DockerVolumes(None)).recover()
    assert not (folder / "note").exists()


async def record_of_project_files(folder: Path, content: bytes) -> None:
    (folder / GIVEN).write_bytes(content)
    assert VolumeFiles(folder / "_data").given() is None


async def published_ports(folder: Path, content: bytes) -> None:
    (folder / "ports").write_bytes(content)
    assert saved_state.load(folder / "ports", 1) is None


@every_damage
@pytest.mark.parametrize("start", [session_times, note_of_first_copies, record_of_project_files, published_ports])
async def test_node_reports_a_damaged_file_and_goes_on(start, damage: Damage, tmp_path: Path) -> None:
    with capture_logs() as logs:
        await start(tmp_path, damage(b'{"archive": "some content"}'))
    assert any("damaged" in line["event"] for line in logs)
