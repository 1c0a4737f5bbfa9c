"""Describes a deployment to the managers, and reports what it would do to data."""

import os
from pathlib import Path

from pyswarm.client.compose.binds import bind_mounts
from pyswarm.client.compose.document import StackError
from pyswarm.client.compose.interpolation import PROJECT_NAME
from pyswarm.client.compose.names import object_name, service_name
from pyswarm.client.compose.section import Section
from pyswarm.client.connection import Client
from pyswarm.client.deployment.checkout import ci_checkout, origin_of
from pyswarm.client.deployment.desired import DesiredStack, with_placeholder_ids
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.hazards import hazards_of, hazards_read, report
from pyswarm.client.reads import Read
from pyswarm.common import api


def check_data(client: Client, desired: DesiredStack, options: DeployOptions, reporter: Reporter) -> None:
    """Report the managers' warnings, and raise OperationFailed for their refusals. Change nothing."""
    desired.copied.check({spec["Name"] for spec in desired.services})
    hazards = hazards_of(client, _proposal(client, desired, options))
    for hazard in hazards:
        if hazard["Refusal"]:
            hazard["Message"] = _with_line(desired, hazard)
    report(hazards, reporter.warn_once)


def data_reads(client: Client, options: DeployOptions, desired: DesiredStack) -> list[Read[object]]:
    """Return the request of `check_data`; none if it will be about only some of these services."""
    return [] if options.services else [hazards_read(_proposal(client, desired, options))]


def _proposal(client: Client, desired: DesiredStack, options: DeployOptions) -> api.Proposal:
    files = desired.source
    in_checkout = _checkout_paths(desired) if not client.is_remote and options.project_paths != "node" else []
    proposal: api.Proposal = {
        "Services": [*with_placeholder_ids(desired.services), *desired.left_alone],
        "ShareData": options.share_data,
        "LeftData": options.leave_data,
        "Planned": options.is_safe,
        "Deployment": {
            "Stack": desired.name,
            "Safe": options.is_safe,
            "Origin": origin_of(files.folder),
            "NamedByFolder": options.has_default_name and not (files.name or files.variables.get(PROJECT_NAME)),
            "CheckoutPaths": in_checkout,
            "CheckoutFiles": list(filter(os.path.isfile, in_checkout)),
        },
    }
    if desired.removed:
        proposal["Removed"] = desired.removed
    return proposal


def _checkout_paths(desired: DesiredStack) -> list[str]:
    checkout = ci_checkout(desired.source.folder, os.environ)
    if checkout is None:
        return []
    sources = {bind.source for bind in bind_mounts(desired.source, desired.name)}
    # A link in the checkout is cleaned too, but the data to which it leads is not.
    return sorted(source for source in sources if Path(os.path.realpath(source)).is_relative_to(checkout))


def _with_line(desired: DesiredStack, hazard: api.Hazard) -> str:
    """Return the hazard's message, after the place of its service or volume in the files."""
    message = hazard["Message"]
    for key, table in desired.source.services.items():
        if service_name(desired.name, key) == hazard["Service"]:
            return StackError(table.place, f"services.{key}", message).message
    for key, table in desired.source.volumes.items():
        if "name" in table and object_name(desired.name, key, Section(table, f"volumes.{key}")) == hazard["Volume"]:
            return StackError(table.place_of("name"), f"volumes.{key}.name", message).message
    return message
