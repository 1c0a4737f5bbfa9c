"""`stack releases` and `stack cancel`."""

import time

import click

from pyswarm.cli.output.printing import Listing, print_listing, print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.service.flags import detach_option, quiet_progress_option
from pyswarm.cli.stack.flags import stack_argument
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.releases import path_of, with_cluster_settings
from pyswarm.client.deployment.rollback import cancel_release
from pyswarm.client.formatting import ago
from pyswarm.client.lookups import objects_of
from pyswarm.client.texts.releases import (
    author_of,
    backups_of,
    cause_of,
    changed_services,
    commit_of,
    inputs_text,
    message_of,
)
from pyswarm.client.texts.smoke_tests import output_lines, test_results
from pyswarm.client.texts.watch import evidence_block, evidence_text, worse_note
from pyswarm.common import api

_WITH_CAUSES = 5
"""The causes of failures, evidence and backups of this number of the newest releases are listed below the table."""
_COLUMNS = ("Release", "State", "Created", "By", "Commit", "Restorable", "Message")
_OTHER_FIELDS = ("Changed", "Backups", "Cause", "Evidence", "KeptWorse", "Tests", "Inputs")
LISTING = Listing(
    headings={name: name.upper() for name in (*_COLUMNS, *_OTHER_FIELDS)},
    raw={},
    table="\t".join(f"{{{{.{name}}}}}" for name in _COLUMNS),
    quiet="{{.Release}}",
)


@command("releases", "List the stack's releases, the newest first.")
@stack_argument
@click.option("--format", "template", default="", help="Format output using a Go template, or `json`.")
@click.option("-q", "--quiet", is_flag=True, help="Only display the numbers.")
@click.pass_obj
def releases(client: Client, stack: str, template: str, quiet: bool) -> None:
    found = client.get(ApiPath[list[api.Release]](path_of(stack, "releases")))
    if not found:
        raise click.ClickException(f"stack {stack} has no releases: only `pyswarm stack deploy` makes them")
    print_listing(LISTING, [_row(release) for release in found], template, quiet)
    for release in found[:_WITH_CAUSES] if LISTING.is_table(template, quiet) else ():
        if "Cause" in release:
            print_text(f"Release {release['Number']}: {cause_of(release['Cause'])}", err=True)
            for line in output_lines(release["Cause"]):
                print_text(line, err=True)
        if results := test_results(release):
            print_text(f"Smoke tests of release {release['Number']}: {results}", err=True)
        if note := worse_note(release):
            print_text(f"Release {release['Number']} succeeded{note}", err=True)
        if "Evidence" in release:
            print_text(evidence_block(release), err=True)
        for restore in release.get("RestoreCommands", ()):
            print_text(f"The data from before release {release['Number']}: {restore}", err=True)
    if names := found[0].get("Differs"):
        print_text(f"Changed since release {found[0]['Number']}, without a release: {', '.join(names)}", err=True)
        if not objects_of(client, "services", stack):
            print_text("The stack is removed, so no rollback is possible, and its releases are deleted soon.", err=True)


def _row(release: api.Release) -> Row:
    return Row(
        Release=str(release["Number"]),
        State=release["State"],
        Created=ago(release["CreatedAt"], time.time()),
        By=author_of(release),
        Commit=commit_of(release),
        Restorable="yes" if release.get("Restorable") else "",
        Message=message_of(release),
        Changed=",".join(item["Name"] for item in changed_services(release)),
        Backups=backups_of(release),
        Cause=cause_of(release["Cause"]) if "Cause" in release else "",
        Evidence=evidence_text(release),
        KeptWorse="yes" if release.get("KeptWorse") else "",
        Tests=test_results(release),
        Inputs=inputs_text(release["Inputs"]) if "Inputs" in release else "",
    )


@command("cancel", "End the stack's running release, also a migration that hangs, and revert it.")
@stack_argument
@detach_option
@quiet_progress_option
@pass_waiting_client
def cancel(client: Client, stack: str, detach: bool, quiet: bool) -> None:
    console = Console(quiet)
    cancel_release(client, stack, with_cluster_settings(client, DeployOptions(wait=not detach), console), console)
