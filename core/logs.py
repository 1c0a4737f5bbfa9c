"""Structured logs on standard error: one event on each line, as text or as JSON. Callers must not log secrets."""

import logging
import sys
import threading
import time
from collections.abc import Callable
from types import TracebackType
from typing import Literal

import structlog

from core.text import printable

Format = Literal["human", "json"]

exception_listeners: set[Callable[[str, str, BaseException], None]] = set()
"""Called with the package, the event and the exception of each event that has one, in the thread that logs it."""
FREE_REPEATS = 3
"""The number of times that the same event is logged in a period."""
PERIOD = 600.0
"""Seconds."""
_MAX_EVENTS = 1000


def configure(format: Format = "human", level: str = "info") -> None:
    """Set up logging. Call it once, when the process starts.

    Uncaught exceptions, Python's warnings, and libraries' warnings and errors also become events.
    """
    timestamp = structlog.processors.TimeStamper(fmt="iso", utc=True)
    renderers: list[structlog.typing.Processor] = [structlog.processors.JSONRenderer()]
    if format == "human":
        # The default traceback shows local variables, which may be keys or tokens.
        plain = structlog.dev.plain_traceback
        console = structlog.dev.ConsoleRenderer(colors=sys.stderr.isatty(), exception_formatter=plain)
        renderers = [_escape_control_characters, console]
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            _call_listeners,
            structlog.processors.format_exc_info,
            RepeatLimit(time.monotonic),
            timestamp,
            *renderers,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(logging.getLevelNamesMapping()[level.upper()]),
        logger_factory=structlog.WriteLoggerFactory(file=sys.stderr),
        cache_logger_on_first_use=True,
    )
    logging.basicConfig(handlers=[_LibraryHandler(logging.WARNING)], level=logging.WARNING, force=True)
    logging.captureWarnings(True)
    _log_uncaught_exceptions()


def logger(package: str) -> structlog.typing.FilteringBoundLogger:
    """Return a logger that adds the name of the package to each event, under the key `room`."""
    bound: structlog.typing.FilteringBoundLogger = structlog.get_logger(room=package)
    return bound


def _call_listeners(_: object, __: str, event: structlog.typing.EventDict) -> structlog.typing.EventDict:
    info = event.get("exc_info")
    error = sys.exception() if info is True else info[1] if isinstance(info, tuple) else info
    if isinstance(error, BaseException):
        for listener in tuple(exception_listeners):
            listener(event.get("room", ""), event["event"], error)
    return event


def _escape_control_characters(_: object, __: str, event: structlog.typing.EventDict) -> structlog.typing.EventDict:
    """Make strings that come from users or libraries safe for a terminal."""
    return {key: printable(value) if isinstance(value, str) else value for key, value in event.items()}


class _LibraryHandler(logging.Handler):
    """Turns libraries' warnings and errors into events. Drops records of lower levels, which may contain secrets."""

    def emit(self, record: logging.LogRecord) -> None:
        level = logging.ERROR if record.levelno >= logging.ERROR else logging.WARNING
        logger(record.name).log(level, record.getMessage().strip(), exc_info=record.exc_info)


def _log_uncaught_exceptions() -> None:
    python = logger("python")

    def in_main(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
        python.critical("uncaught exception", exc_info=(kind, error, trace))

    def in_thread(failure: threading.ExceptHookArgs) -> None:
        if failure.exc_value is not None:
            python.critical("uncaught exception in a thread", exc_info=failure.exc_value)

    def in_destructor(ignored: sys.UnraisableHookArgs) -> None:
        python.error(ignored.err_msg or "exception ignored", exc_info=ignored.exc_value)

    sys.excepthook = in_main
    threading.excepthook = in_thread
    sys.unraisablehook = in_destructor


class RepeatLimit:
    """A processor for structlog. An event's field `skipped` counts the equal events that were not logged before it."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._seen: dict[str, tuple[float, int]] = {}
        """For each event: the start of its period, and its count in this period."""

    def __call__(self, _: object, level: str, event: structlog.typing.EventDict) -> structlog.typing.EventDict:
        if level in ("debug", "info"):
            return event
        key, now = repr(event), self._now()
        start, count = self._seen.get(key, (now, 0))
        if now - start >= PERIOD:
            if count > FREE_REPEATS:
                event["skipped"] = count - FREE_REPEATS
            start, count = now, 0
        if len(self._seen) >= _MAX_EVENTS:
            self._seen.clear()
        self._seen[key] = start, count + 1
        if count >= FREE_REPEATS:
            raise structlog.DropEvent
        return event
