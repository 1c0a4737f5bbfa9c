"""`service explain`, `task explain` and `service create --dry-run`: what is wrong, and where tasks can run."""

from collections.abc import Iterator, Sequence

import click

from core.settings.stops import stop_text
from pyswarm.cli.output.printing import aligned, print_lines, print_text
from pyswarm.cli.output.template import dump_json
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.parsing.options import Choice
from pyswarm.cli.parsing.short_names import full_name
from pyswarm.cli.service.arguments import service_argument
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.texts.findings import NOTE, findings_of, indented, labelled
from pyswarm.client.texts.reasons import reasons_of
from pyswarm.common import api

explain_format_option = click.option(
    "--format", "shown_as", type=Choice(["table", "json"]), default="table", show_default=True
)

task = Group(
    "task",
    {
        "explain": (
            "pyswarm.cli.service.explain",
            "explain_task",
            "Show why a task waits or has failed, and how to fix it",
        )
    },
    help="Show why tasks wait or have failed.",
)


@command("explain", "Show what is wrong with a service and how to fix it, and which nodes can run another task.")
@service_argument
@explain_format_option
@click.pass_obj
def explain_service(client: Client, service: str, shown_as: str) -> None:
    service = full_name(client, service)
    print_explanation(
        client.get(ApiPath[api.Explanation](path_to("/pyswarm/services", service) + "/explain")), shown_as
    )


@command("explain", "Show why a task waits or has failed, and how to fix it.")
@click.argument("task")
@explain_format_option
@click.pass_obj
def explain_task(client: Client, task: str, shown_as: str) -> None:
    task = full_name(client, task)
    print_explanation(client.get(ApiPath[api.Explanation](path_to("/pyswarm/tasks", task) + "/explain")), shown_as)


def print_explanation(found: api.Explanation, shown_as: str = "table", is_dry_run: bool = False) -> None:
    """Print the API's explanation of a service or task.

    If `is_dry_run` is set, `found` is the API's response to a dry run.
    """
    if shown_as == "json":
        click.echo(dump_json(found, indent=4))
        return
    print_lines([found["Message"]] if is_dry_run else _summary(found))
    if stop := found.get("LastStop"):
        subject = "stopped" if "TaskID" in found else f"last stopped task, {stop['Task']}"
        print_text(f"{subject}: {stop_text(stop['Reason'])}")
    if found["Nodes"]:
        click.echo()
        print_lines(aligned([("NODE", "TASKS", "VERDICT"), *_rows(found["Nodes"], is_dry_run)]))


def _summary(found: api.Explanation) -> Iterator[str]:
    """Yield the lines above the table of nodes."""
    findings, message = findings_of(found), found["Message"]
    if "TaskID" in found or not findings:
        yield message
        for finding in findings:  # the message has the reason and the remedy of a failure
            yield from indented(finding.get("Details", ())) if finding["Kind"] == "failures" else labelled([finding])
        return
    if findings[0]["Severity"] == NOTE:
        yield f"no task of {found['ServiceName']} waits for a node"
    yield from labelled(findings)


def _rows(nodes: Sequence[api.NodeFit], is_dry_run: bool) -> Iterator[tuple[str, str, str]]:
    """Yield one or more rows for each node. Only the first row has the node's name and number of tasks."""
    for node in nodes:
        number = node.get("Planned" if is_dry_run else "Tasks", 0)
        reasons = [reason.text for reason in reasons_of(node)]
        accepts = f"gets {number}" if is_dry_run and number else "can run another task"
        first, *rest = [*(reasons or [accepts]), *filter(None, [node.get("Failures")])]
        yield node["Hostname"], str(number), first
        yield from (("", "", line) for line in rest)
