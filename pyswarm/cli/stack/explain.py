"""`stack explain`, and the reasons why services of a stack do not run as specified."""

import time
from collections.abc import Iterator, Sequence
from contextlib import suppress

import click

from core.errors import PyswarmError
from pyswarm.cli.client import Client, Json, path_to
from pyswarm.cli.commands import command
from pyswarm.cli.output import print_text
from pyswarm.cli.service.logs import last_lines
from pyswarm.cli.service.report import VOLUMES_NEED_ATTENTION
from pyswarm.cli.stack.progress import ServiceProgress, report_of
from pyswarm.cli.stack.reasons import reasons
from pyswarm.cli.stack.wanted import filters_for, objects_of, services_of, stack_argument
from pyswarm.cli.volume.words import without_repeats
from pyswarm.cli.words import natural_sort_key

_OUTPUT_LINES = 5


@command("explain", "Show why services of the stack do not run as specified, and how to fix it.")
@stack_argument
@click.pass_obj
def explain(client: Client, stack: str) -> None:
    names = sorted((service["Spec"]["Name"] for service in services_of(client, stack)), key=natural_sort_key)
    lines = list(troubles(client, stack, [ServiceProgress(name, is_rollback=True) for name in names]))
    for line in lines or [f"all services of {stack} run as specified"]:
        print_text(line)


def troubles(
    client: Client, stack: str, watched: Sequence[ServiceProgress], with_output: bool = False
) -> Iterator[str]:
    """Yield lines with the reason and the remedy for each service that does not run as specified.

    `with_output` adds the last output of a failed task.
    """
    services, tasks, nodes = read_state(client, stack)
    lines = report_of(watched, services, tasks, nodes, time.monotonic()).lines
    for progress, line in zip(watched, lines, strict=True):
        name = progress.name
        if name not in services:
            yield f"{name}: {line.text}"
            continue
        own = [task for task in tasks if task["ServiceID"] == services[name]["ID"]]
        explanation = client.get(path_to("/pyswarm/services", services[name]["ID"]) + "/explain")
        reason, *hints = reasons(
            name, progress.error, explanation, {task["Status"].get("Err", "") for task in own}
        ) or [""]
        problems = explanation.get("Volumes") or ()
        if reason or hints or problems or not progress.is_up:
            state = f"its tasks run, {VOLUMES_NEED_ATTENTION}" if problems and progress.is_up else line.text
            yield f"{name}: {reason or state}"
            yield from (f"    {problem}" for problem in without_repeats(problems, shown=reason))
            yield from hints
            if with_output and progress.failed_task:
                yield from (f"    | {text}" for text in _last_output(client, progress.failed_task))


def _last_output(client: Client, task: Json) -> Iterator[str]:
    """Yield the last lines that the task has written. Yield none if they cannot be read."""
    with suppress(PyswarmError):
        yield from last_lines(client, task, _OUTPUT_LINES)


def read_state(client: Client, stack: str) -> tuple[dict[str, Json], Sequence[Json], Sequence[Json]]:
    """Return the stack's services by name, its up-to-date tasks, and all nodes.

    A task is up to date if it uses the current spec of its service.
    """
    services = {service["Spec"]["Name"]: service for service in objects_of(client, "services", stack)}
    tasks = client.get("/tasks", {"filters": {**filters_for(stack), "_up-to-date": {"true": True}}})
    return services, tasks, client.get("/nodes")
