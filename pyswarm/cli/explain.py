"""`service explain`, `task explain` and the output of `service create --dry-run`: which nodes can run a task."""

from collections.abc import Iterator

import click

from pyswarm.cli.client import Client, Json, path_to
from pyswarm.cli.commands import Group, command
from pyswarm.cli.options import Choice
from pyswarm.cli.output import aligned, print_text
from pyswarm.cli.service.flags import service_argument
from pyswarm.cli.template import dump_json
from pyswarm.cli.volume.words import without_repeats

explain_format_option = click.option(
    "--format", "shown_as", type=Choice(["table", "json"]), default="table", show_default=True
)

task = Group(
    "task",
    {"explain": ("pyswarm.cli.explain", "explain_task", "Show why a task has no node, and how to fix it")},
    help="Show why tasks are pending.",
)


@command("explain", "Show which nodes can run another task of a service, or why the tasks are pending.")
@service_argument
@explain_format_option
@click.pass_obj
def explain_service(client: Client, service: str, shown_as: str) -> None:
    print_explanation(client.get(path_to("/pyswarm/services", service) + "/explain"), shown_as)


@command("explain", "Show why a task has no node, and how to fix it.")
@click.argument("task")
@explain_format_option
@click.pass_obj
def explain_task(client: Client, task: str, shown_as: str) -> None:
    print_explanation(client.get(path_to("/pyswarm/tasks", task) + "/explain"), shown_as)


def print_explanation(found: Json, shown_as: str = "table", planned: bool = False) -> None:
    """Print the API's explanation of a service or task.

    If `planned` is set, `found` is the API's answer to a dry run.
    """
    if shown_as == "json":
        click.echo(dump_json(found, indent=4))
        return
    print_text(found["Message"])
    for problem in () if planned else without_repeats(found.get("Volumes") or (), shown=found["Message"]):
        print_text(f"WARNING: {problem}")
    if found["Nodes"]:
        click.echo()
        for line in aligned([("NODE", "TASKS", "VERDICT"), *_rows(found["Nodes"], planned)]):
            print_text(line)


def _rows(nodes: Json, planned: bool) -> Iterator[tuple[str, str, str]]:
    """Yield one or more rows for each node. Only the first row has the node's name and number of tasks."""
    for node in nodes:
        number = node.get("Planned" if planned else "Tasks", 0)
        reasons = [reason for objection in node["Objections"] for reason in objection["Reasons"]]
        accepts = f"gets {number}" if planned and number else "can run another task"
        first, *rest = [*(reasons or [accepts]), *filter(None, [node.get("Failures")])]
        yield node["Hostname"], str(number), first
        yield from (("", "", line) for line in rest)
