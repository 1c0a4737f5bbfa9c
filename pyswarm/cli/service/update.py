"""`service update`: read the current spec, apply the flags and send the result."""

import click

from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.options import COMMAND, CONFIG_NAME, ENV, LABEL, MOUNT, NETWORK_NAME, PUBLISH, SECRET_NAME
from pyswarm.cli.parsing.short_names import full_name
from pyswarm.cli.service.arguments import service_argument
from pyswarm.cli.service.change import change_spec, unmatched_removals
from pyswarm.cli.service.consent import offer_consent
from pyswarm.cli.service.families import check_scalable, removal_flags
from pyswarm.cli.service.flags import leave_data_option, share_data_option, shared_flags
from pyswarm.cli.service.lists import add_and_remove, update_lists
from pyswarm.cli.service.networks import NETWORK, change_networks
from pyswarm.cli.service.ports import close_database_ports, ports_to_publish, public_image_of
from pyswarm.cli.service.routes import ROUTE, ROUTE_KEY
from pyswarm.cli.service.secrets_configs import CONFIG, SECRET, add_references
from pyswarm.cli.service.waiting import follow_change
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.images import pin_image
from pyswarm.client.deployment.service_calls import check_update, send_update
from pyswarm.client.registry_auth import headers_to_store
from pyswarm.client.workloads import main_of

_ALLOWED_WITH_ROLLBACK = frozenset({"rollback", "detach", "quiet", "leave_data"})


@command(
    "update",
    "Update a service.\n\nA repeatable flag of `service create`, such as --env, usually has two forms here: --env-add "
    "adds or updates an item, and --env-rm removes it. Remove a port or a mount by its target, a route by "
    "HOST[/PATH], and a KEY=VALUE by its key.",
)
@service_argument
@click.option("--image", help="New image, like nginx:1.29.")
@click.option("--args", "arguments", type=COMMAND, help="Service command args.")
@add_and_remove("env", "an environment variable", "", ENV)
@add_and_remove("label", "a service label", " by its key", LABEL)
@add_and_remove("container-label", "a container label", " by its key", LABEL)
@add_and_remove("constraint", "a placement constraint", "", str)
@add_and_remove("publish", "a published port", " by its target port", PUBLISH, PUBLISH)
@add_and_remove("route", "a route", " by its host name, or by its name and path", ROUTE, ROUTE_KEY)
@add_and_remove("mount", "a mount", " by its target path", MOUNT)
@add_and_remove("secret", "a secret", " by its name or id", SECRET, SECRET_NAME)
@add_and_remove("config", "a config", " by its name or id", CONFIG, CONFIG_NAME)
@click.option(
    "--network-add", multiple=True, type=NETWORK, help="Add a network: NAME, or name=NAME,alias=ALIAS,ip=ADDRESS."
)
@click.option("--network-rm", "networks_to_remove", multiple=True, type=NETWORK_NAME, help="Remove a network.")
@update_lists
@click.option("--force", is_flag=True, help="Replace the tasks even if no setting has changed; run a cron job now.")
@removal_flags
@click.option("--rollback", is_flag=True, help="Rollback to previous specification.")
@share_data_option
@leave_data_option
@shared_flags
@pass_waiting_client
def update(client: Client, /, service: str, **given: FlagValue) -> None:
    if given["rollback"] and any(value for flag, value in given.items() if flag not in _ALLOWED_WITH_ROLLBACK):
        raise click.ClickException("other flags may not be combined with --rollback")
    service = full_name(client, service)
    current = client.get(path_to("/services", service), {"insertDefaults": False})
    if given["replicas"] is not None and main_of(current["Spec"]):
        check_scalable(current["Spec"], given["replicas"])
    warnings = list(unmatched_removals(current["Spec"], given))
    template = current["Spec"]["TaskTemplate"]
    present_ports = (current["Spec"].get("EndpointSpec") or {}).get("Ports") or ()
    container = template["ContainerSpec"]
    command = [*(container.get("Command") or ()), *(container.get("Args") or ())]
    image = public_image_of(given["image"] or container["Image"], command, container.get("Mounts") or ())
    given["publish_add"] = ports_to_publish(image, given["network_add"], given["publish_add"], present_ports)
    close_database_ports(image, given["publish_add"], present_ports)
    change_spec(current["Spec"], given)
    warnings += change_networks(client, current["Spec"], given["network_add"], given["networks_to_remove"])
    add_references(client, template["ContainerSpec"], given)
    image = template["ContainerSpec"]["Image"]
    headers = headers_to_store(client, image, Console().warn) if given["with_registry_auth"] else {}
    if given["image"] is not None and not given["no_resolve_image"]:
        warnings.append(pin_image(client, template, headers))
    if given["route_add"]:
        offer_consent(client, [current["Spec"]])
    check_update(client, current, Console(), given["rollback"], given["share_data"], given["leave_data"])
    send_update(client, current, Console(), rollback=given["rollback"], headers=headers)
    for warning in filter(None, warnings):
        print_text(warning, err=True)
    click.echo(service)
    follow_change(client, current, service, given["detach"], given["quiet"])
