"""`explain` and `status`: the findings about the whole cluster, and its risks."""

from collections.abc import Iterable, Mapping

import click

from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.template import dump_json
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import filter_option, filters_of
from pyswarm.cli.parsing.short_names import with_full_names
from pyswarm.cli.service.explain import explain_format_option
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.lookups import name_of
from pyswarm.client.reads import Read
from pyswarm.client.texts.findings import (
    ERROR,
    NOTE,
    RISKS,
    WARNING,
    by_nodes,
    gaps_in,
    indented,
    labelled,
    problems_in,
    with_images_summarized,
)
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero

_FINDINGS = ApiPath[list[api.Finding]]("/pyswarm/findings")
_HAS_WARNINGS, _HAS_ERRORS = 2, 3
"""Exit codes. 1 means that the cluster could not be asked."""


@command("explain", "Show what needs attention in the cluster, and how to fix it.")
@click.option("-a", "--all", "everything", is_flag=True, help="Also show progress and notes.")
@filter_option
@explain_format_option
@click.pass_obj
def explain(client: Client, everything: bool, filters: tuple[tuple[str, str], ...], shown_as: str) -> None:
    wanted = filters_of(with_full_names(client, filters))
    if not everything:
        wanted.setdefault("severity", {ERROR: True, WARNING: True})
    found, gaps = _read(client, wanted)
    if shown_as == "json":
        click.echo(dump_json(found, indent=4))
        for line in labelled(gaps):
            print_text(line, err=True)
        return
    for line in labelled([*map(_with_subject, found), *gaps]):
        print_text(line)
    if not found and not gaps:
        print_text("no finding matches the filters" if filters else "nothing needs attention")


@command(
    "status",
    "Show what is wrong now, what the failure of each node would cost, and which precautions are missing. The exit "
    "code is 3 if there are errors now, 2 if there are only warnings, and 1 if the cluster does not respond.",
)
@click.option("--strict", is_flag=True, help="Also exit with 2 if a risk or a missing precaution has a warning.")
@explain_format_option
@click.pass_obj
def status(client: Client, strict: bool, shown_as: str) -> None:
    problems = {"severity": [ERROR, WARNING]}
    with client.remembering():
        client.prefetch([_findings_read(problems), Read(RISKS), Read("/services")])
        found, gaps = _read(client, problems)
        risks = client.get(ApiPath[list[api.Finding]](RISKS))
        stopped = sorted(name_of(service) for service in client.get("/services") if service.get("Stopped"))
    if shown_as == "json":
        not_inspected = [name for gap in gaps for name in gap["Services"]]
        shown = {"Findings": found, "Risks": risks, "NotInspected": not_inspected, **omit_zero(Stopped=stopped)}
        click.echo(dump_json(shown, indent=4))
    else:
        present = [*map(_with_subject, with_images_summarized(found)), *gaps]
        sections: dict[str, Iterable[api.Finding]] = {
            "Now": present or [{"Message": "nothing needs attention", "Severity": NOTE}],
            "If a node fails": ({**item, "Message": f"{nodes}: {item['Message']}"} for nodes, item in by_nodes(risks)),
        }
        if stopped:
            sections["Stopped"] = [{"Message": ", ".join(stopped), "Severity": NOTE}]
        if precautions := [item for item in risks if item["Subject"]["Type"] == "cluster"]:
            sections["Precautions"] = precautions
        print_text("\n\n".join("\n".join([title, *indented(labelled(items))]) for title, items in sections.items()))
    if any(item["Severity"] == ERROR for item in found):
        raise click.exceptions.Exit(_HAS_ERRORS)
    if found or (strict and problems_in(risks)):
        raise click.exceptions.Exit(_HAS_WARNINGS)


def _read(client: Client, filters: Mapping[str, object]) -> tuple[list[api.Finding], list[api.Finding]]:
    """Return the findings that match, and the note about what was not inspected, if there is one."""
    found = client.ask(_findings_read(filters))
    gaps = gaps_in(found)
    return [item for item in found if item not in gaps], gaps


def _findings_read(filters: Mapping[str, object]) -> Read[list[api.Finding]]:
    return Read(_FINDINGS, {"filters": filters, "gaps": True})


def _with_subject(finding: api.Finding) -> api.Finding:
    subject = finding["Subject"]
    name = f"{subject['Type']} {subject.get('Name', '')}".strip()
    if subject["Type"] == "image":  # the message begins with its long name
        return finding
    if subject["Type"] == "route":
        name += f" of {', '.join(finding['Services'])}"
    return {**finding, "Message": f"{name}: {finding['Message']}"}
