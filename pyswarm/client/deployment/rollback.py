"""Returns a stack to an earlier release, and cancels a release that runs."""

from collections.abc import Iterator, Mapping

from core.settings.hazards import HazardCode
from core.settings.releases import Action, Outcome, State
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.plan import lines_for
from pyswarm.client.deployment.release_waiting import ReleaseFailed, ReleaseWait
from pyswarm.client.deployment.releases import (
    NOTHING_CHANGED,
    path_of,
    settings_of,
    submit,
)
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.side_effects import (
    announce,
    new_plans,
    warn_of_moves,
)
from pyswarm.client.deployment.stack_images import image_of, registry_headers
from pyswarm.client.errors import ApiError, OperationFailed
from pyswarm.client.hazards import check_change, hazards_of, release_proposal, report
from pyswarm.client.lookups import network_names, services_by_name, specs_of
from pyswarm.client.retry import across_restarts
from pyswarm.client.texts.plans import plan_lines
from pyswarm.client.texts.releases import changed_services, ending, heading
from pyswarm.client.workloads import with_kept_count
from pyswarm.common import api
from pyswarm.common.batch import REGISTRY_AUTH
from pyswarm.common.spec_changes import changes, other_versions


def roll_back_stack(
    client: Client,
    stack: str,
    options: DeployOptions,
    reporter: Reporter,
    number: int | None = None,
    run_jobs: bool = False,
    show_values: bool = False,
) -> None:
    """Return the stack to the release `number`, or else to its state before the last change.

    Raise OperationFailed if this state is not stored, or if the services do not come up.
    """

    def read() -> tuple[dict[str, api.Service], dict[str, str]]:
        return services_by_name(client, stack), network_names(client)

    before, networks = across_restarts(read, NOTHING_CHANGED, reporter.warn)
    request = {"To": number, "RunJobs": run_jobs, **settings_of(options)}
    try:
        tried = submit(client, stack, "rollback", request, reporter, is_dry_run=True, intent="rollback")
        entries = changed_services(tried.get("Release"))
    except ApiError as error:
        raise OperationFailed(error.reason) from None
    across_restarts(lambda: _check(client, tried, before, options, reporter), NOTHING_CHANGED, reporter.warn)
    warn_of_moves(tried, reporter)
    if options.with_registry_auth:
        request["RegistryAuth"] = {
            item["Name"]: registry_headers(client, image_of(item["Spec"]), True, reporter)[REGISTRY_AUTH]
            for item in entries
            if "Spec" in item
        }
    response = submit(client, stack, "rollback", request, reporter)
    if response["Outcome"] == Outcome.UNCHANGED:
        reporter.info(f"{stack} is in its earlier state already")
    elif options.is_safe:
        reporter.info(heading(response["Release"]))
    for line in (*_changes(entries, specs_of(before), networks, show_values), *plan_lines(response.get("Release"))):
        reporter.info(line)
    if skipped := response.get("Skipped"):
        reporter.warn(f"Not rolled back, because they would run again: {', '.join(skipped)}. --run-jobs includes them")
    ReleaseWait(client, stack, before, options, reporter).run(response.get("Release"))


def _check(
    client: Client,
    tried: api.ReleaseResult,
    before: Mapping[str, api.Service],
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Report the rollback's hazards, and the outages in its plans that these do not name."""
    entries = changed_services(tried.get("Release"))
    plans = new_plans(tried, options)
    proposal = release_proposal(entries)
    hazards = hazards_of(client, {**proposal, "Planned": plans is not None, "LeftData": options.leave_data})
    report(hazards, reporter.warn_once)
    if plans is None:
        return
    specs = _specs_after(entries, before)
    named = {hazard["Service"] for hazard in hazards if hazard["Code"] == HazardCode.RESTARTED}
    others = [spec for name, spec in specs.items() if name in plans and name not in named]
    announce(specs, others, tried, options, reporter)


def _specs_after(entries: list[api.ReleasedService], before: Mapping[str, api.Service]) -> dict[str, api.ServiceSpec]:
    """Return the specs of the stack's services after the rollback."""
    removed = {item["Name"] for item in entries if item["Action"] == Action.REMOVE}
    specs = specs_of(before) | {item["Name"]: item["Spec"] for item in entries if "Spec" in item}
    return {name: spec for name, spec in specs.items() if name not in removed}


def _changes(
    entries: list[api.ReleasedService],
    specs: Mapping[str, api.ServiceSpec],
    networks: Mapping[str, str],
    show_values: bool,
) -> Iterator[str]:
    """Yield a text for each of a rollback's services. `specs` has the stack's present specs."""
    removed = sorted(item["Name"] for item in entries if item["Action"] == Action.REMOVE)
    yield from (f"Removing service {name}" for name in removed)
    kept = {name: spec for name, spec in specs.items() if name not in removed}
    for item in entries:
        if item["Name"] in kept:
            yield "\n".join(_restored_lines(kept[item["Name"]], item["Spec"], kept, networks, show_values))
    yield from (f"Creating service {item['Name']}" for item in entries if item["Action"] == Action.CREATE)


def _restored_lines(
    current: api.ServiceSpec,
    spec: api.ServiceSpec,
    specs: Mapping[str, api.ServiceSpec],
    networks: Mapping[str, str],
    show_values: bool,
) -> Iterator[str]:
    """Yield the lines that describe how the service changes. `specs` has the services that stay in the stack."""
    name, spec = spec["Name"], with_kept_count(spec, current)
    previous = [f"{noun} {item}: previous data" for noun, item in other_versions(current, spec)]
    yield from list(lines_for(current, spec, specs, changes(current, spec, networks), previous, show_values)) or [
        f"~ service {name}: restarts no task"
    ]


def cancel_release(client: Client, stack: str, options: DeployOptions, reporter: Reporter) -> None:
    """End the stack's running release, and revert it. Raise ReleaseFailed if the wait shows that the revert fails."""
    check_change(client, {"CancelledStack": stack}, reporter.warn_once)
    release = client.post(ApiPath[api.Release](path_of(stack, "cancel")))
    reporter.info(f"Cancelling release {release['Number']} of {stack}")
    if options.wait:
        release = ReleaseWait(client, stack, {}, options, reporter).until_end(release)
        if "RevertCause" in release or release["State"] == State.SUPERSEDED:
            raise ReleaseFailed(release)
        for line in ending(release):
            reporter.status(line)
