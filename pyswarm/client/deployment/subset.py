"""Limits a deployment to some of a stack's services."""

from collections.abc import Collection, Mapping

from core.errors import NotFound
from core.settings.routes import valid_routes
from core.words import shortened
from pyswarm.client.compose.names import service_name
from pyswarm.client.connection import Client
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.lookups import services_by_name, specs_of
from pyswarm.client.project_files.deployed import mounts_of
from pyswarm.client.workloads import awaited_to_complete, group_of
from pyswarm.common import api
from pyswarm.common.references import NAME_KEY, NOUNS, file_references


def chosen_part(client: Client, desired: DesiredStack, references: Collection[str], reporter: Reporter) -> DesiredStack:
    """Return the services with these short or full names, and what they need; without names, the whole stack."""
    if not references:
        return desired
    specs = {spec["Name"]: spec for spec in desired.services}
    named = set()
    for reference in references:
        name = reference if reference in specs else service_name(desired.name, reference)
        if name not in specs:
            keys = shortened(", ".join(sorted(desired.source.services)), 200)
            raise NotFound(
                f"the files of {desired.name} have no service {reference}; they have {keys}. To name the stack, write "
                "`pyswarm stack deploy STACK [SERVICE...]`"
            )
        named.add(name)
    deployed = specs_of(services_by_name(client, desired.name))
    names = _with_prerequisites(named, specs, deployed)
    if added := sorted(names - named):
        reporter.warn(f"note: the deployment includes {', '.join(added)}, which the named services need")
    left_alone = [deployed[name] for name in specs if name in deployed and name not in names]
    return limited_to(desired, names)._replace(left_alone=left_alone)


def limited_to(desired: DesiredStack, names: Collection[str], with_routes: bool = True) -> DesiredStack:
    """Return only the services `names`, and the networks, secrets, configs and copied files that they use.

    `with_routes` includes the secrets and pages of their routes.
    """
    specs = [spec for spec in desired.services if spec["Name"] in names]
    networks = {network["Target"] for spec in specs for network in spec["TaskTemplate"].get("Networks") or ()}
    files = {(noun, item[NAME_KEY[noun]]) for spec in specs for noun, item in file_references(spec)}
    if with_routes:
        routes = [route for spec in specs for route in valid_routes(spec["Labels"])]
        files |= {("secret", name) for route in routes for name in route.all_secrets}
        files |= {("config", route.page) for route in routes if route.page}
    mounted = {mount.get("Files") for spec in specs for mount in mounts_of(spec)}
    archives = [archive for archive in desired.copied.archives if archive.reference in mounted]
    return desired._replace(
        services=specs,
        networks=[network for network in desired.networks if network["Name"] in networks],
        files={noun: [body for body in desired.files[noun] if (noun, body["Name"]) in files] for noun in NOUNS},
        copied=desired.copied._replace(archives=archives),
    )


def _with_prerequisites(
    named: Collection[str], specs: Mapping[str, api.ServiceSpec], deployed: Mapping[str, api.ServiceSpec]
) -> set[str]:
    """Add the migrations that the services await, and their dependencies and groups as far as these are missing.

    Also add the services that share a volume's edited files. Their next tasks would otherwise undo the edits.
    """
    found = set(named)
    edited = {name: _volume_files(specs[name]) - _volume_files(deployed[name]) for name in specs.keys() & deployed}
    unvisited = list(named)
    while unvisited:
        spec = specs[unvisited.pop()]
        dependencies = [item["Service"] for item in spec.get("DependsOn") or ()]
        missing = {*dependencies, *group_of(spec, specs)}.difference(deployed)
        needed = missing | awaited_to_complete([spec])
        if own := _volume_files(spec):
            needed |= {name for name, files in edited.items() if files & own}
        added = (needed & specs.keys()) - found
        found |= added
        unvisited += added
    return found


def _volume_files(spec: api.ServiceSpec) -> set[str]:
    return {mount["Files"] for mount in mounts_of(spec) if mount["Type"] == "volume" and mount.get("Files")}
