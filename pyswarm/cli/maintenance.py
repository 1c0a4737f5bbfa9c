"""`pyswarm maintenance`: a maintenance page on the routes of a stack."""

import click

from pyswarm.cli.output.printing import print_text, print_warnings
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.stack.flags import stack_argument
from pyswarm.client.connection import Client, path_to
from pyswarm.client.lookups import services_by_name

maintenance = Group(
    "maintenance",
    {
        "on": (__name__, "start", "Show a maintenance page on the stack's routes"),
        "off": (__name__, "end", "Let the stack's routes serve all clients again"),
    },
    help="Show a maintenance page on the routes of a stack. Its tasks keep running.",
)


@command("on", "Let the stack's routes respond with a maintenance page and the status 503, also during deployments.")
@stack_argument
@click.option("--allow", multiple=True, metavar="ADDRESS", help="Still serve this address or network (repeatable).")
@click.pass_obj
def start(client: Client, stack: str, allow: tuple[str, ...]) -> None:
    client.post(f"{path_to('/pyswarm/stacks', stack)}/maintenance-on", {"Allow": allow})
    exception = f", except for {', '.join(allow)}" if allow else ""
    print_text(f"The routes of {stack} are in maintenance{exception}. To end it: pyswarm maintenance off {stack}")
    services = services_by_name(client, stack)
    published = (name for name, service in services.items() if service["Endpoint"].get("Ports"))
    print_warnings(f"the published ports of {name} stay open" for name in sorted(published))


@command("off", "End the maintenance of the stack's routes.")
@stack_argument
@click.pass_obj
def end(client: Client, stack: str) -> None:
    client.post(f"{path_to('/pyswarm/stacks', stack)}/maintenance-off", {})
    print_text(f"The routes of {stack} are open.")
