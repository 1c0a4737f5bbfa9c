"""Restarts a stack's services, as a release."""

from collections.abc import Iterator, Sequence

from pyswarm.client.connection import Client
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.release_waiting import ReleaseWait
from pyswarm.client.deployment.releases import settings_of, submit
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.side_effects import announce, warn_of_data
from pyswarm.client.errors import ApiError, OperationFailed
from pyswarm.client.lookups import services_by_name, specs_of
from pyswarm.client.project_files.deployed import mounts_of
from pyswarm.client.texts.plans import plan_lines
from pyswarm.client.texts.releases import changed_services, heading
from pyswarm.common import api


def restart_stack(client: Client, stack: str, names: Sequence[str], options: DeployOptions, reporter: Reporter) -> None:
    """Replace the tasks of the services `names`, or of all that run. Raise OperationFailed if they do not come up."""
    request = {"Restart": True, "Restarted": names, **settings_of(options)}
    try:
        tried = submit(client, stack, "releases", request, reporter, is_dry_run=True, intent="deploy")
    except ApiError as error:
        raise OperationFailed(error.reason) from None
    before = services_by_name(client, stack)
    specs = specs_of(before)
    restarted = {item["Name"] for item in changed_services(tried["Release"])}
    replaced = [spec for name, spec in specs.items() if name in restarted]
    unannounced = announce(specs, replaced, tried, options, reporter)
    warn_of_data(client, replaced, unannounced, reporter)
    for warning in () if options.is_safe else _lost_volumes(replaced):
        reporter.warn(warning)
    release = submit(client, stack, "releases", request, reporter)["Release"]
    for line in (heading(release), *plan_lines(release)):
        reporter.info(line)
    ReleaseWait(client, stack, before, options, reporter).run(release)


def _lost_volumes(specs: Sequence[api.ServiceSpec]) -> Iterator[str]:
    """Yield a warning for each mount of a volume without a name. Compose would keep its data."""
    for spec in specs:
        for mount in mounts_of(spec):
            if mount["Type"] == "volume" and not mount.get("Source") and not mount.get("ReadOnly"):
                yield f"WARNING: the data of {spec['Name']} in {mount['Target']} is lost: its volume has no name"
