"""`explain`: the findings about the whole cluster."""

import click

from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.template import dump_json
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import filter_option, filters_of
from pyswarm.cli.service.explain import explain_format_option
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import NOT_FOUND, ApiError, OperationFailed
from pyswarm.client.texts.findings import ERROR, WARNING, labelled
from pyswarm.common import api


@command("explain", "Show what needs attention in the cluster, and how to fix it.")
@click.option("-a", "--all", "everything", is_flag=True, help="Also show progress and notes.")
@filter_option
@explain_format_option
@click.pass_obj
def explain(client: Client, everything: bool, filters: tuple[tuple[str, str], ...], shown_as: str) -> None:
    wanted = filters_of(filters)
    if not everything:
        wanted.setdefault("severity", {ERROR: True, WARNING: True})
    try:
        found = client.get(ApiPath[list[api.Finding]]("/pyswarm/findings"), {"filters": wanted})
    except ApiError as error:
        if error.status != NOT_FOUND or error.kind:
            raise
        raise OperationFailed(
            f"the daemon at {client.host} cannot list findings: update pyswarm there, or use `pyswarm service explain`"
        ) from None
    if shown_as == "json":
        click.echo(dump_json(found, indent=4))
        return
    for line in labelled(map(_with_subject, found)):
        print_text(line)
    if not found:
        print_text("no finding matches the filters" if filters else "nothing needs attention")


def _with_subject(finding: api.Finding) -> api.Finding:
    subject = finding["Subject"]
    name = f"{subject['Type']} {subject.get('Name', '')}".strip()
    if subject["Type"] == "route":
        name += f" of {', '.join(finding['Services'])}"
    return {**finding, "Message": f"{name}: {finding['Message']}"}
