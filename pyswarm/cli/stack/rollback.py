"""`stack rollback`."""

import click

from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.service.flags import detach_option
from pyswarm.cli.volume.notes import print_problems_of
from pyswarm.client.connection import Client
from pyswarm.client.deployment.desired import services_of, stack_argument
from pyswarm.client.deployment.history import (
    Record,
    leaves_services,
    read_record,
    services_by_name,
    specs_of,
    write_record,
)
from pyswarm.client.deployment.rollback import plan_restoration, restore, wait_until_restored
from pyswarm.client.deployment.waiting import wait_options


@command("rollback", "Return all services of the stack to their state before the last `stack deploy`.")
@stack_argument
@click.option("--with-registry-auth", is_flag=True, help="Send registry authentication details to the nodes.")
@detach_option
@wait_options
@click.pass_obj
def rollback(
    client: Client, stack: str, with_registry_auth: bool, detach: bool, timeout: int | None, quiet: bool
) -> None:
    services_of(client, stack)
    record, before = read_record(client, stack), services_by_name(client, stack)
    if record is None or not leaves_services(before, record.specs):
        raise click.ClickException(
            f"no earlier state of {stack} is stored: the stack has not changed since `pyswarm stack deploy` created it"
        )
    restoration = plan_restoration(client, stack, record.specs, with_registry_auth)
    has_changes = bool(restoration.removed or restoration.specs)
    if not has_changes:
        print_text(f"{stack} is in its earlier state already")
    is_recorded = has_changes or not record.is_finished
    # If earlier attempts at this rollback failed, `record.undone` has the specs from before the first attempt.
    undone = {**{name: specs_of(before).get(name) for name in record.specs}, **record.undone}
    if is_recorded:
        write_record(client, stack, Record(record.specs, is_finished=False, undone=undone))
    restore(client, restoration)
    if not detach:
        wait_until_restored(client, stack, record.specs, before, quiet, timeout)
    if is_recorded:
        write_record(client, stack, Record(undone))
    if detach:
        print_problems_of(client, services_by_name(client, stack).values())
