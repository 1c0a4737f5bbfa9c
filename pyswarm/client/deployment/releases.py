"""The API calls for releases. The leader checks and carries out a release; the client only describes it."""

import getpass
import secrets
import socket
from collections.abc import Mapping
from contextlib import suppress

from core.settings.releases import NO_LIMIT, SAFE, SWARM
from core.settings.stacks import digests_of
from pyswarm.client.connection import COMPRESSED, ApiPath, Client, path_to
from pyswarm.client.deployment.checkout import commit_in, commit_time_in, origin_of
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.prerequisites import prerequisites
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.safe_defaults import without_order
from pyswarm.client.deployment.stack_images import Headers
from pyswarm.client.environments import environment_of, undeployed_text
from pyswarm.client.errors import ApiError, OperationFailed
from pyswarm.client.failover import Effect
from pyswarm.client.reads import Read
from pyswarm.client.retry import across_restarts
from pyswarm.common import api
from pyswarm.common.batch import REGISTRY_AUTH
from pyswarm.common.json_objects import omit_none, omit_zero

NOTHING_CHANGED = "No service was changed."


def path_of(stack: str, rest: str) -> str:
    return f"{path_to('/pyswarm/stacks', stack)}/{rest}"


def releases_read(stack: str) -> Read[list[api.Release]]:
    return Read(path_of(stack, "releases"))


def with_cluster_settings(client: Client, options: DeployOptions, reporter: Reporter) -> DeployOptions:
    """Return `options` with the cluster's release policy, unless they have one."""
    try:
        cluster = client.get("/swarm")
    except ApiError:
        if not client.get("/info")["Swarm"]["ControlAvailable"]:
            raise  # a worker responds with the same status as a manager without a leader
        cluster = across_restarts(lambda: client.get("/swarm"), NOTHING_CHANGED, reporter.warn)
    policy = options.policy or cluster["Spec"].get("ReleasePolicy", SWARM)
    if options.strict and policy != SAFE:
        raise OperationFailed("--strict needs the watch of the release policy safe: add --release-policy=safe")
    return options._replace(policy=policy)


def variables_for(client: Client, stack: str, reporter: Reporter, intent: str) -> dict[str, str]:
    """Return the stored variables with which the stack is deployed, and name those that have changed."""
    environment = across_restarts(lambda: environment_of(client, stack, intent), NOTHING_CHANGED, reporter.warn)
    if text := undeployed_text(environment):
        reporter.warn(f"note: {text}")
    return environment["Variables"]


def send_release(
    client: Client,
    desired: DesiredStack,
    headers: Mapping[str, Headers],
    options: DeployOptions,
    reporter: Reporter,
    is_dry_run: bool = False,
    intent: str = "dry-run",
) -> api.ReleaseResult:
    """Send the release, and return the response."""
    request = _release_of(desired, headers, options)
    if not is_dry_run:
        request |= _source_of(desired)
    return submit(client, desired.name, "releases", request, reporter, is_dry_run, intent)


def dry_run_read(desired: DesiredStack, headers: Mapping[str, Headers], options: DeployOptions) -> Read[object]:
    """Return the request with which a plan tries the release."""
    return _dry_run(path_of(desired.name, "releases"), _release_of(desired, headers, options), "dry-run")


def _dry_run(path: str, request: Mapping[str, object], intent: str) -> Read[api.ReleaseResult]:
    return Read(path, {"dryRun": True, "intent": intent}, request)


def _release_of(desired: DesiredStack, headers: Mapping[str, Headers], options: DeployOptions) -> dict[str, object]:
    """Return the request for a release. `headers` has the registry credentials by the services' names."""
    after = prerequisites({spec["Name"]: spec for spec in desired.services})
    services = [
        {
            "Spec": spec,
            "After": after[name],
            "RegistryAuth": headers.get(name, {}).get(REGISTRY_AUTH, ""),
            **omit_none(Stated=desired.stated.get(name)),
        }
        for spec in desired.services
        for name in [spec["Name"]]
    ]
    paused = (spec for spec in desired.services if (spec.get("UpdateConfig") or {}).get("FailureAction") == "pause")
    request = {
        "Services": services,
        "Networks": desired.networks,
        "Secrets": desired.files["secret"],
        "Configs": desired.files["config"],
        "Prune": options.prune,
        **omit_zero(Remove=[] if options.prune else desired.removed),
        **omit_none(TTL=options.ttl),
        "KeepPaused": [spec["Name"] for spec in paused],
        **settings_of(options),
    }
    if options.is_safe:
        request["MayStopFirst"] = without_order(desired.source, desired.name)
    digests = {} if options.services else digests_of(desired.source.stored)
    request["Inputs"] = {**desired.source.inputs, **omit_zero(VariableDigests=digests)}
    return request


def _source_of(desired: DesiredStack) -> Mapping[str, object]:
    """Return the fields that record from where a release comes. This runs Git several times."""
    folder = desired.source.folder
    if desired.promotion is None:
        return {**commit_in(folder), "Origin": origin_of(folder), "CommitTime": commit_time_in(folder)}
    source = desired.promotion.release
    commit = {key: value for key, value in source.items() if key in ("Commit", "CommitTime", "Dirty")}
    if commit and commit_in(folder).get("Dirty"):  # all but the images comes from these files
        commit["Dirty"] = True
    return {**commit, "Origin": origin_of(folder), "ImagesFrom": f"{source['Stack']}/{source['Number']}"}


def settings_of(options: DeployOptions) -> Mapping[str, object]:
    """Return the fields that the requests for a release and for a rollback share."""
    return {
        "Ordered": options.is_safe,
        "Revert": options.revert,
        "Timeout": NO_LIMIT if options.timeout == 0 else options.timeout or 0,
        "Message": options.message,
        **omit_zero(AcceptErrors=options.accept_errors, Strict=options.strict, SkipSmokeTests=options.skip_smoke_tests),
        **sender(),
    }


def submit(
    client: Client,
    stack: str,
    call: str,
    request: Mapping[str, object],
    reporter: Reporter,
    is_dry_run: bool = False,
    intent: str = "dry-run",
) -> api.ReleaseResult:
    """Send the request to the stack's `call`, and return the response. Repeat it across restarts of managers.

    The leader recognizes a repeated request by its id, and so does not carry it out twice. `intent` names a refused dry
    run in the audit trail.
    """
    path = ApiPath[api.ReleaseResult](path_of(stack, call))
    if is_dry_run:  # `plan` has its own notes in place of the warnings
        read = _dry_run(path, request, intent)._replace(headers=COMPRESSED)
        return across_restarts(lambda: client.ask(read), NOTHING_CHANGED, reporter.warn)
    request = {**request, "RequestID": secrets.token_hex(16)}
    advice = f"`pyswarm stack releases {stack}` shows whether the release was stored."
    response = across_restarts(
        lambda: client.post(path, request, headers=COMPRESSED, effect=Effect.GUARDED_CHANGE), advice, reporter.warn
    )
    for warning in response.get("Warnings") or ():
        reporter.warn_once(warning)
    return response


def sender() -> Mapping[str, object]:
    """Return the fields of a release with the user and the machine."""
    found = {"ClientHost": socket.gethostname()}
    with suppress(KeyError, OSError):  # a user in a container may have no name
        found["ClientUser"] = getpass.getuser()
    return found
