"""Warns if a deployment undoes earlier work: manual scaling, the release of a newer commit, or the settings."""

from collections.abc import Iterator, Mapping, Sequence

from core.settings.autoscale import valid_autoscale
from core.settings.releases import State
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.deployment.checkout import is_older_than
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.other_settings import may_lack_flags, other_inputs, suspicious_changes
from pyswarm.client.deployment.releases import NOTHING_CHANGED, path_of, releases_read
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.errors import OperationFailed
from pyswarm.client.lookups import specs_of
from pyswarm.client.texts.releases import commit_of
from pyswarm.common import api

_UNDONE = (State.REVERTED, State.SUPERSEDED)


def warn_of_overwrites(
    client: Client,
    desired: DesiredStack,
    existing: Mapping[str, api.Service],
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Warn, and ask if flags may be missing. `existing` has the stack's services by name. Raises OperationFailed."""
    if not existing:
        return
    listed = client.ask(releases_read(desired.name))
    releases = [release for release in listed if not release.get("IsRestart")]
    for warning in _scaling_warnings(client, desired, existing, releases):
        reporter.warn(f"WARNING: {warning}")
    source = _source_of_present_state(releases)
    if source is None:
        return
    _warn_of_older_commit(desired, source, reporter)
    specs = specs_of(existing)
    for spec in desired.services:
        for warning in suspicious_changes(specs.get(spec["Name"]), spec):
            reporter.warn(f"WARNING: {warning}")
    if "Inputs" in listed[0] and listed[0]["State"] == State.SUCCEEDED:
        source = listed[0]  # a deployment without changes has left its inputs in a restart or rollback
    if "Inputs" in source:
        _check_inputs(desired.source.inputs, source, options, reporter)


def _check_inputs(inputs: api.ReleaseInputs, source: api.Release, options: DeployOptions, reporter: Reporter) -> None:
    for warning in other_inputs(source, inputs):
        reporter.warn(f"WARNING: {warning}")
    if options.ask is None or not may_lack_flags(source["Inputs"], inputs):
        return
    if options.ask(f"Release {source['Number']} named its files, and this command does not. Cancel the deployment?"):
        raise OperationFailed(
            f"{NOTHING_CHANGED} Name the files with -c and --env-file, or store COMPOSE_FILE and the other variables "
            "with `pyswarm env import`."
        )


def _warn_of_older_commit(desired: DesiredStack, source: api.Release, reporter: Reporter) -> None:
    if "Commit" in source and is_older_than(desired.source.folder, source["Commit"], source.get("CommitTime", 0)):
        reporter.warn(
            f"WARNING: this deployment replaces commit {commit_of(source)} of release {source['Number']} with an older "
            "one. If that is not intended, deploy the newest commit; in CI, run one deployment at a time"
        )


def _scaling_warnings(
    client: Client, desired: DesiredStack, existing: Mapping[str, api.Service], releases: Sequence[api.Release]
) -> Iterator[str]:
    changing = [
        (spec, existing[spec["Name"]]["Spec"])
        for spec in desired.services
        if spec["Name"] in existing and _changes_count(existing[spec["Name"]]["Spec"], spec)
    ]
    deployed = _deployed_specs(client, desired.name, releases) if changing else []
    for spec, current in changing:
        counts = {_count(earlier) for earlier in deployed if earlier["Name"] == spec["Name"]}
        if counts and _count(current) not in counts:
            yield (
                f"{spec['Name']} was scaled to {_count(current)} by hand, and this deployment sets it to "
                f"{_count(spec)}: to keep the number, write `replicas: {_count(current)}` under `deploy`"
            )


def _changes_count(current: api.ServiceSpec, desired: api.ServiceSpec) -> bool:
    """Return whether the number of replicas changes, unless the autoscaler has set it."""
    counts = {_count(current), _count(desired)}
    return len(counts) > 1 and None not in counts and valid_autoscale(current.get("Labels") or {}) is None


def _count(spec: api.ServiceSpec) -> int | None:
    """Return None unless the service is replicated."""
    if "Replicated" not in spec["Mode"]:
        return None
    return (spec["Mode"]["Replicated"] or {}).get("Replicas", 1)


def _deployed_specs(client: Client, stack: str, releases: Sequence[api.Release]) -> list[api.ServiceSpec]:
    """Return the specs of the last successful release, and of later ones that may have changed some services."""
    specs: list[api.ServiceSpec] = []
    for release in releases:
        if release["State"] == State.REVERTED:
            continue
        path = ApiPath[api.Release](path_of(stack, f"releases/{release['Number']}"))
        specs += (item["Spec"] for item in client.get(path, {"specs": True})["Services"] if "Spec" in item)
        if release["State"] == State.SUCCEEDED:
            break
    return specs


def _source_of_present_state(releases: Sequence[api.Release]) -> api.Release | None:
    """Return the deployment whose specs the stack has or is getting. After a rollback, that is an earlier one."""
    by_number = {release["Number"]: release for release in releases}
    release = next((item for item in releases if item["State"] not in _UNDONE), None)
    while release is not None and release.get("IsRollback"):
        undone = by_number.get(release.get("Undoes", 0))
        previous = undone.get("Previous", 0) if undone else 0
        release = by_number.get(release.get("RollbackTo") or previous)
    return release
