"""Warns if a deployment undoes earlier work: manual scaling, the release of a newer commit, or the settings."""

from collections.abc import Iterator, Mapping, Sequence

from core.settings.autoscale import valid_autoscale
from core.settings.releases import State
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.deployment.checkout import is_older_than
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.other_settings import emptied_variables, other_inputs
from pyswarm.client.deployment.releases import path_of, releases_read
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.lookups import specs_of
from pyswarm.client.texts.releases import commit_of
from pyswarm.common import api

_UNDONE = (State.REVERTED, State.SUPERSEDED)


def warn_of_overwrites(
    client: Client, desired: DesiredStack, existing: Mapping[str, api.Service], reporter: Reporter
) -> None:
    """Report the warnings. `existing` has the stack's services by name."""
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
        for warning in emptied_variables(specs.get(spec["Name"]), spec):
            reporter.warn(f"WARNING: {warning}")
    if last := release_with_inputs(listed):
        for warning in other_inputs(last, desired.source.inputs):
            reporter.warn(f"WARNING: {warning}")


def release_with_inputs(listed: Sequence[api.Release]) -> api.Release | None:
    """Return the release whose inputs have led to the present specs, or else the newest one that has inputs."""
    # A deployment without changes leaves its inputs in a restart or rollback.
    kept = (item for item in listed if item["State"] != State.REVERTED)
    newest = next((item for item in kept if "Inputs" in item or not item.get("IsRestart")), None)
    source = _source_of_present_state([item for item in listed if not item.get("IsRestart")])
    return next((item for item in (newest, source, *listed) if item and "Inputs" in item), None)


def _warn_of_older_commit(desired: DesiredStack, source: api.Release, reporter: Reporter) -> None:
    deployed_time = source.get("CommitTime", 0)
    if desired.promotion:
        is_older = 0 < desired.promotion.release.get("CommitTime", 0) < deployed_time
    else:
        is_older = "Commit" in source and is_older_than(desired.source.folder, source["Commit"], deployed_time)
    if is_older:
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
