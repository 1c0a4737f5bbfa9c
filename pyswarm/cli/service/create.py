"""`service create`."""

import itertools
import random
from collections.abc import Sequence

import click

from pyswarm.cli.output.printing import print_once
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.options import ENV, ENV_FILE, LABEL, MOUNT, PUBLISH, Choice, mapping
from pyswarm.cli.service.change import env_key
from pyswarm.cli.service.consent import offer_consent
from pyswarm.cli.service.explain import print_explanation
from pyswarm.cli.service.families import check_scalable, sidecar_option
from pyswarm.cli.service.flags import apply_shared, share_data_option, shared_flags
from pyswarm.cli.service.lists import by_key, create_lists, set_lists
from pyswarm.cli.service.mode import MODES, new_mode
from pyswarm.cli.service.networks import NETWORK, change_networks
from pyswarm.cli.service.ports import close_database_ports, ports_to_publish, public_image_of
from pyswarm.cli.service.routes import ROUTE, change_routes
from pyswarm.cli.service.secrets_configs import CONFIG, SECRET, add_references
from pyswarm.cli.service.waiting import follow_change
from pyswarm.cli.volume.notes import print_plan
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.deployment.images import pin_image
from pyswarm.client.deployment.service_calls import check_services, send_creation
from pyswarm.client.errors import unless_not_found
from pyswarm.client.failover import Effect
from pyswarm.client.formatting import tagged_image_name
from pyswarm.client.hazards import check_change
from pyswarm.client.registry_auth import headers_to_store
from pyswarm.client.stopping import mode_of
from pyswarm.client.workloads import main_of
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero

_ADJECTIVES = "brave calm clever eager fair gentle happy keen kind lively merry nimble proud quick sharp steady wise"
_NOUNS = "badger crane falcon ferret finch gecko heron ibex koala lemur lynx marten otter owl puffin raven seal wren"


def _random_name() -> str:
    """Return a name like the API's. Without the number, two of 20 services would often get the same name."""
    return f"{random.choice(_ADJECTIVES.split())}_{random.choice(_NOUNS.split())}_{random.randrange(10_000)}"


@command("create", "Create a new service.", context_settings={"allow_interspersed_args": False})
@click.argument("image")
@click.argument("arguments", metavar="[COMMAND] [ARG...]", nargs=-1, type=click.UNPROCESSED)
@click.option("--name", default="", help="Service name.")
@click.option(
    "--mode",
    type=Choice(MODES),
    help="Default: replicated; replicated-job with --cron; for a sidecar, its main service's.",
)
@sidecar_option
@click.option("-e", "--env", multiple=True, type=ENV, help="Set environment variables, like KEY=VALUE.")
@click.option("--env-file", multiple=True, type=ENV_FILE, help="Read environment variables from a file.")
@click.option("-l", "--label", multiple=True, type=LABEL, help="Service labels, like key=value.")
@click.option("--container-label", multiple=True, type=LABEL, help="Container labels, like key=value.")
@click.option(
    "-p", "--publish", multiple=True, type=PUBLISH, help="Publish a port: [127.0.0.1:]8080:80, or target=80,mode=host."
)
@click.option(
    "--route",
    multiple=True,
    type=ROUTE,
    help="Answer at a host name over HTTPS: HOST[:PORT][/PATH], or host=HOST,port=PORT with the further keys path, "
    "tls, protocol, sticky, idempotent, check, redirect, allow and password (a secret's name).",
)
@click.option("--constraint", multiple=True, help="Placement constraints, like node.role==worker.")
@click.option("--mount", multiple=True, type=MOUNT, help="Attach a filesystem mount: type=bind,source=/a,target=/b.")
@click.option(
    "--secret", multiple=True, type=SECRET, help="Secret to expose to the tasks: NAME, or source=NAME,target=FILE."
)
@click.option(
    "--config", multiple=True, type=CONFIG, help="Config to expose to the tasks: NAME, or source=NAME,target=/FILE."
)
@click.option(
    "--network", multiple=True, type=NETWORK, help="Network to attach to: NAME, or name=NAME,alias=ALIAS,ip=ADDRESS."
)
@click.option("--dry-run", is_flag=True, help="Show which nodes the tasks would run on, without creating the service.")
@create_lists
@share_data_option
@shared_flags
@pass_waiting_client
def create(client: Client, /, image: str, arguments: tuple[str, ...], **given: FlagValue) -> None:
    name = given["name"] or _random_name()
    known_image = public_image_of(image, arguments, given["mount"])
    given["publish"] = ports_to_publish(known_image, given["network"], given["publish"], present=())
    close_database_ports(known_image, given["publish"])
    spec = service_spec(name, image, arguments, given)
    if main_of(spec):
        _follow_main(client, spec, given)
    add_references(client, spec["TaskTemplate"]["ContainerSpec"], given)
    template = spec["TaskTemplate"]
    change_networks(client, spec, given["network"], ())
    image = template["ContainerSpec"]["Image"]
    headers = headers_to_store(client, image, Console().warn) if given["with_registry_auth"] else {}
    warning = "" if given["no_resolve_image"] else pin_image(client, template, headers)
    check_change(client, {"Services": [spec], "ShareData": given["share_data"]}, print_once)
    if given["dry_run"]:
        print_explanation(
            client.post(ApiPath[api.Explanation]("/pyswarm/services/dry-run"), spec, effect=Effect.READ),
            is_dry_run=True,
        )
        print_plan(client, [spec])
        check_services(client, [spec], Console())
        return
    offer_consent(client, [spec])
    created = send_creation(client, spec, headers)
    for text in filter(None, (*(created.get("Warnings") or ()), warning)):
        print_once(text)
    click.echo(created["ID"])
    follow_change(client, {"ID": created["ID"], "Spec": spec}, created["ID"], given["detach"], given["quiet"])


def _follow_main(client: Client, spec: api.ServiceSpec, given: dict[str, FlagValue]) -> None:
    """Give a sidecar the mode of its main service, unless the user has chosen one."""
    if given["replicas"] is not None:
        check_scalable(spec, given["replicas"])
    main = unless_not_found(lambda: client.get(path_to("/services", main_of(spec))))
    if main and given["mode"] is None:
        spec["Mode"] = {}
        spec["Mode"][mode_of(main["Spec"]["Mode"])] = {}


def service_spec(name: str, image: str, arguments: Sequence[str], given: dict[str, FlagValue]) -> api.ServiceSpec:
    """Return the API's service spec for the flags in `given`. Raises click.ClickException."""
    container: api.ContainerSpec = {"Image": tagged_image_name(image), "Init": False}
    container |= omit_zero(
        Args=list(arguments),
        Env=by_key([], [*itertools.chain(*given["env_file"]), *given["env"]], (), env_key),
        Labels=mapping(given["container_label"]),
        Mounts=list(given["mount"]),
    )
    template: api.TaskSpec = {"ContainerSpec": container}
    if given["constraint"]:
        template["Placement"] = {"Constraints": list(given["constraint"])}
    spec: api.ServiceSpec = {
        "Name": name,
        "Labels": mapping(given["label"]),
        "TaskTemplate": template,
        "Mode": new_mode(given),
        "EndpointSpec": {"Mode": "vip"},
    }
    if ports := [port for ports in given["publish"] for port in ports]:
        spec["EndpointSpec"]["Ports"] = ports
    change_routes(spec, given["route"])
    set_lists(template, given)
    apply_shared(spec, given)
    return spec
