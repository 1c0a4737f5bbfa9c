"""`stack restart`."""

from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.service.flags import detach_option
from pyswarm.cli.stack.flags import is_until_live, message_option, until_live_option, wait_options
from pyswarm.cli.stack.selection import SELECTION_HELP, select, selection_argument
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.releases import with_cluster_settings
from pyswarm.client.deployment.restart import restart_stack


@command(
    "restart",
    "Replace the containers of the stack's running services, in a release that is as safe as a deployment. No "
    "migration runs, and changes in the files need `pyswarm deploy`." + SELECTION_HELP,
)
@selection_argument
@message_option
@detach_option
@until_live_option
@wait_options
@pass_waiting_client
def restart(client: Client, /, names: tuple[str, ...], **given: FlagValue) -> None:
    selection = select(client, names)
    selection.require_services()
    console = Console(given["quiet"])
    options = DeployOptions(
        wait=not given["detach"], until_live=is_until_live(given), timeout=given["timeout"], message=given["message"]
    )
    options = with_cluster_settings(client, options, console)
    restart_stack(client, selection.stack, selection.names, options, console)
