"""Deploys a stack."""

from collections.abc import Mapping

from pyswarm.client.connection import Client, Json
from pyswarm.client.deployment.builds import StackBuilds
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.direct.deploy import deploy_directly
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.stack_images import prepare_services
from pyswarm.client.lookups import services_by_name
from pyswarm.client.project_files.upload import store_archive
from pyswarm.common.rights import gained_rights


def deploy_stack(client: Client, desired: DesiredStack, options: DeployOptions, reporter: Reporter) -> None:
    """Build and store what the services need, and change the stack.

    Raise OperationFailed if a change fails or the services do not come up. The message says which state the stack has.
    """
    builds = StackBuilds(client, desired, options, reporter)
    builds.run()
    for archive in desired.copied.archives:
        store_archive(client, archive, reporter.start_progress())
    before = services_by_name(client, desired.name)
    headers = prepare_services(client, desired.services, before, builds.services, options, reporter)
    _warn_of_rights(desired, before, reporter)
    hints = "".join(f"\n{hint}" for hint in builds.hints)
    deploy_directly(client, desired, before, headers, hints, options, reporter)


def _warn_of_rights(desired: DesiredStack, existing: Mapping[str, Json], reporter: Reporter) -> None:
    lines = [
        f"!   {service['Name']}: {text}"
        for service in desired.services
        for text in gained_rights(existing.get(service["Name"], {}).get("Spec"), service)
    ]
    if lines:
        heading = "! WARNING: these services gain access to their nodes, beyond that of a usual container:"
        rule = "!" * len(heading)
        reporter.warn("\n".join(["", rule, heading, *lines, rule, ""]))
