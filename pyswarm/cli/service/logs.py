"""`service logs`: prints the API's log stream with a prefix for each task."""

import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from operator import add

import click

from core.docker.log_frames import STDERR
from core.text import printable
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.task_list import Names
from pyswarm.cli.parsing.commands import CommandFunction, FlagValue, command
from pyswarm.cli.parsing.completion import complete_services
from pyswarm.cli.parsing.options import no_resolve_option, no_trunc_option, parse_moment
from pyswarm.cli.parsing.short_names import full_name
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import unless_not_found
from pyswarm.client.formatting import short_id
from pyswarm.client.log_lines import Details
from pyswarm.client.log_reading import INCOMPLETE, follow_lines, read_lines
from pyswarm.client.lookups import no_such_service
from pyswarm.client.retry import across_restarts
from pyswarm.client.texts.workloads import zoned_time
from pyswarm.common import api


def log_flags[F: CommandFunction](command: F) -> F:
    """Add the flags of `logs` to a command. `print_logs` takes their values."""
    for option in reversed(
        (
            click.option("-f", "--follow", is_flag=True, help="Follow log output."),
            click.option(
                "-n",
                "--tail",
                default="all",
                show_default=True,
                help="Number of lines to show from the end of the logs.",
            ),
            click.option(
                "--since", default="", help="Show lines after a time: 2013-01-02T13:23:37Z, or 42m for 42 minutes ago."
            ),
            click.option(
                "--grep",
                multiple=True,
                metavar="TEXT",
                help="Show only lines with this text, in any letter case; repeatable. The nodes do the search.",
            ),
            click.option("-t", "--timestamps", is_flag=True, help="Show timestamps."),
            click.option("--details", is_flag=True, help="Show the log driver's details, such as labels."),
            click.option("--raw", is_flag=True, help="Do not write the task and node before each line."),
            no_trunc_option,
            no_resolve_option,
            click.option("--no-task-ids", is_flag=True, help="Do not include task ids in output."),
        )
    ):
        command = option(command)
    return command


@command("logs", "Fetch the logs of a service or task.")
@click.argument("target", metavar="SERVICE|TASK", shell_complete=complete_services)
@log_flags
@click.pass_obj
def logs(client: Client, /, target: str, **given: FlagValue) -> None:
    source = _find(client, full_name(client, target))
    if source.tty and not given["raw"]:
        raise click.ClickException("tty service logs only supported with --raw")
    print_logs(client, f"{source.path}/logs", source.slots, given, is_framed=not source.tty)


def print_logs(
    client: Client,
    path: str,
    slots: int,
    given: dict[str, FlagValue],
    is_framed: bool = True,
    query: Mapping[str, object] | None = None,
) -> None:
    """Print the log at `path` of the API. `given` has the values of `log_flags`. `slots` is the highest slot.

    Raises PyswarmError for an error that ends the log.
    """
    options: dict[str, object] = {
        "stdout": True,
        "stderr": True,
        "follow": given["follow"],
        "tail": given["tail"],
        "since": parse_moment("since", given["since"], time.time()),
        "timestamps": given["timestamps"],
        "details": given["details"] or not given["raw"],
    }
    if given["grep"]:
        options["grep"] = "\n".join(given["grep"])
    options |= query or {}
    if not is_framed:
        for chunk in client.stream(path, options):
            _write(chunk, is_stderr=False)
    elif given["follow"]:
        _follow(client, path, options, _Formatter(client, len(str(slots)), given))
    else:
        _print_all(client, path, options, _Formatter(client, len(str(slots)), given))


def _print_all(client: Client, path: str, options: Mapping[str, object], formatter: _Formatter) -> None:
    for stream, lines in read_lines(client, path, options):
        if options["details"]:
            lines = formatter.texts_of(lines, has_timestamps=bool(options["timestamps"]))
        _write(b"".join(lines), stream == STDERR)


def _follow(client: Client, path: str, options: Mapping[str, object], formatter: _Formatter) -> None:
    warn = partial(print_text, err=True)
    for stream, lines in follow_lines(client, path, options, warn):
        texts = across_restarts(partial(formatter.texts_of, lines, has_timestamps=True), INCOMPLETE, warn)
        _write(b"".join(texts), stream == STDERR)


@dataclass(frozen=True)
class _Target:
    path: str
    slots: int
    """The highest slot number."""
    tty: bool


def _find(client: Client, target: str) -> _Target:
    """Find a service, or else a task, by name or id. Raises click.ClickException if neither exists."""
    service_path, task_path = path_to("/services", target), path_to("/tasks", target)
    if service := unless_not_found(lambda: client.get(service_path)):
        return _Target(service_path, replicas_of(service), _has_tty(service["Spec"]["TaskTemplate"]))
    if task := unless_not_found(lambda: client.get(task_path)):
        return _Target(task_path, task.get("Slot", 0), _has_tty(task["Spec"]))
    raise click.ClickException(no_such_service(client, target, "task or service"))


def replicas_of(service: api.Service) -> int:
    """Return the number of replicas; 0 if the service is global or a job."""
    return (service["Spec"]["Mode"].get("Replicated") or {}).get("Replicas", 0)


def _has_tty(task_spec: api.TaskSpec) -> bool:
    return bool(task_spec["ContainerSpec"].get("TTY"))


def _write(data: bytes, is_stderr: bool) -> None:
    stream = sys.stderr if is_stderr else sys.stdout
    stream.buffer.write(data)
    stream.buffer.flush()


class _Formatter:
    """Adds prefixes such as `web.1.abc123@node1    | `. Spaces after the node's name make up for slot numbers
    with fewer than `width` digits.

    Control characters are escaped in names and details, but not in the task's output, which may contain colours.
    """

    def __init__(self, client: Client, width: int, given: dict[str, FlagValue]) -> None:
        self._client = client
        self._names = Names(client, not given["no_resolve"])
        self._width = width
        self._given = given
        self._prefix = cache(self._encoded_prefix)
        """All lines of a task have the same details, and so the same prefix."""

    def texts_of(self, lines: Sequence[bytes], has_timestamps: bool) -> list[bytes]:
        """Return lines of the form `[timestamp ]details text` as the flags demand.

        The first line of a task makes requests.
        """
        if not has_timestamps:
            return self._prefixed(lines)
        parts = [line.partition(b" ") for line in lines]
        texts = self._prefixed([rest for _, _, rest in parts])
        if not self._given["timestamps"]:
            return texts
        stamps = [f"{printable(stamp.decode(errors='replace'))} ".encode() for stamp, _, _ in parts]
        return list(map(add, stamps, texts, strict=False))

    def _prefixed(self, lines: Sequence[bytes]) -> list[bytes]:
        parts = (line.partition(b" ") for line in lines)
        return [self._prefix(details) + text for details, _, text in parts]

    def _encoded_prefix(self, details: bytes) -> bytes:
        return printable(self._prefix_of(details.decode(errors="replace"))).encode()

    def _prefix_of(self, details: str) -> str:
        if self._given["raw"]:
            return f"{details} " if self._given["details"] else ""
        parsed = Details.of(details)
        extra = f"{parsed.rest} " if self._given["details"] else ""
        return f"{self._format(parsed)}    | {extra}"

    def _format(self, details: Details) -> str:
        found = unless_not_found(lambda: self._client.get(path_to("/tasks", details.task_id)))
        slot = found.get("Slot", 0) if found else 0  # tasks of global services have none
        run = f" ({zoned_time(found['ScheduledAt'])})" if found and "ScheduledAt" in found else ""
        task = f"{self._names.service(details.service_id)}.{slot}"
        if not self._given["no_task_ids"]:
            task += f".{details.task_id if self._given['no_trunc'] else short_id(details.task_id)}"
        return f"{task}@{self._names.node(details.node_id)}{run}" + " " * (self._width - len(str(slot)))
