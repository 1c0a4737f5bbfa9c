"""Releases, and the requests that make them. Docker's API does not have them."""

from collections.abc import Mapping

from core.model import (
    Release,
    ReleaseBackup,
    ReleaseCause,
    ReleasedObject,
    ReleasedService,
    ReleaseOptions,
    ReleaseRequest,
    WantedService,
)
from core.model.releases import Origin, ReleaseInputs, StatedUpdate
from core.model.requests import Evidence, Regression
from core.settings.releases import ACTIVE, NO_LIMIT, Action, Revert
from manager.releases.plan.release import about_service, with_credentials
from manager.rules.releases import restore_commands, unpacked
from manager.rules.worse_paths import kept_paths
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_meta, show_time
from pyswarm.daemon.wire.networks import read_network_spec
from pyswarm.daemon.wire.registry_auth import checked_credentials
from pyswarm.daemon.wire.secrets_and_configs import read_config_spec, read_secret_spec
from pyswarm.daemon.wire.service import read_service_spec, show_service_spec


def read_deployment(fields: Fields, stack: str, by: str) -> ReleaseRequest:
    return ReleaseRequest(
        stack,
        _read_options(fields, by),
        tuple(map(read_wanted_service, fields.children("Services"))),
        tuple(map(read_network_spec, fields.items("Networks"))),
        tuple(map(read_secret_spec, fields.items("Secrets"))),
        tuple(map(read_config_spec, fields.items("Configs"))),
        prune=fields.flag("Prune"),
        ttl=fields.maybe_integer("TTL"),
        restarted=fields.texts("Restarted"),
        removed=fields.texts("Remove"),
    )


def read_rollback(fields: Fields, stack: str, by: str) -> ReleaseRequest:
    return ReleaseRequest(
        stack,
        _read_options(fields, by),
        is_rollback=True,
        rollback_to=fields.integer("To"),
        run_jobs=fields.flag("RunJobs"),
        credentials=frozendict(
            {name: checked_credentials(text) for name, text in fields.labels("RegistryAuth").items()}
        ),
    )


def _read_options(fields: Fields, by: str) -> ReleaseOptions:
    return ReleaseOptions(
        is_safe=fields.flag("Ordered"),
        revert=fields.text("Revert") or Revert.NEVER,
        keep_paused=fields.texts("KeepPaused"),
        may_stop_first=fields.texts("MayStopFirst"),
        accepts_errors=fields.flag("AcceptErrors"),
        is_strict=fields.flag("Strict"),
        skips_tests=fields.flag("SkipSmokeTests"),
        timeout=fields.integer("Timeout", low=NO_LIMIT),
        message=fields.text("Message"),
        commit=fields.text("Commit"),
        commit_time=fields.integer("CommitTime"),
        is_dirty=fields.flag("Dirty"),
        images_from=fields.text("ImagesFrom"),
        client_user=fields.text("ClientUser"),
        client_host=fields.text("ClientHost"),
        by=by,
        is_restart=fields.flag("Restart"),
        origin=read_origin(fields.child("Origin")),
        inputs=_read_inputs(fields.child("Inputs")),
    )


def _read_inputs(fields: Fields | None) -> ReleaseInputs | None:
    if fields is None:
        return None
    return ReleaseInputs(
        files=fields.texts("Files"),
        profiles=fields.texts("Profiles"),
        env_files=fields.texts("EnvFiles"),
        has_stored_variables=fields.flag("StoredVariables"),
        has_named_files=fields.flag("NamedFiles"),
        variable_digests=fields.labels("VariableDigests"),
        services=fields.texts("Services"),
    )


def _show_inputs(inputs: ReleaseInputs) -> api.ReleaseInputs:
    return api.ReleaseInputs(
        Files=list(inputs.files),
        Profiles=list(inputs.profiles),
        EnvFiles=list(inputs.env_files),
        StoredVariables=inputs.has_stored_variables,
        NamedFiles=inputs.has_named_files,
        Services=list(inputs.services),
    )


def _show_origin(origin: Origin) -> api.Origin:
    return api.Origin(FirstCommit=origin.first_commit, Remotes=list(origin.remotes), Folder=origin.folder)


def read_origin(fields: Fields | None) -> Origin | None:
    if fields is None:
        return None
    return Origin(fields.text("FirstCommit"), fields.texts("Remotes"), fields.text("Folder"))


def read_wanted_service(fields: Fields) -> WantedService:
    body = fields.value("Spec")
    with about_service(Fields(body, fields.name("Spec")).text("Name")):
        spec = read_service_spec(body)
        credentials = checked_credentials(fields.text("RegistryAuth"))
    return WantedService(
        with_credentials(spec, credentials), fields.texts("After"), _read_stated(fields.child("Stated"))
    )


def _read_stated(fields: Fields | None) -> StatedUpdate | None:
    if fields is None:
        return None
    return StatedUpdate(
        has_order=fields.flag("Order"),
        has_rollback_order=fields.flag("RollbackOrder"),
        has_pace=fields.flag("Pace"),
        has_dependents=fields.flag("Dependents"),
    )


def show_release(release: Release, details: Mapping[str, api.ReleaseProgress], with_specs: bool = False) -> api.Release:
    """Return the release's JSON. `details` has further fields for some services, by their names."""
    options, watch = release.options, release.watch
    has_ended = release.state not in ACTIVE
    ended_at = release.ended_at or release.meta.updated_at
    evidence = watch.evidence if watch else None
    shown: api.Release = {
        "Stack": release.stack,
        "Number": release.number,
        "State": release.state,
        "By": options.by,
        "Revert": options.revert,
        **omit_zero(
            EndedAt=has_ended and show_time(ended_at),
            ClientUser=options.client_user,
            ClientHost=options.client_host,
            Commit=options.commit,
            CommitTime=options.commit_time,
            Inputs=_show_inputs(options.inputs) if options.inputs else None,
            Origin=_show_origin(options.origin) if options.origin else None,
            Dirty=options.is_dirty,
            Message=options.message,
            IsRollback=release.is_rollback,
            IsRestart=options.is_restart,
            RollbackTo=release.rollback_to,
            Undoes=release.undoes,
            Restores=release.restores,
            ImagesFrom=options.images_from,
            Previous=release.previous,
            Cause=_show_cause(release.cause) if release.cause else None,
            RevertCause=_show_cause(release.revert_cause) if release.revert_cause else None,
            Backups=[_show_backup(backup) for backup in release.backups],
            RestoreCommands=restore_commands(release),
            Strict=options.is_strict,
            KeptWorse=bool(kept_paths(release)),
            Recovered=watch is not None and watch.has_recovered,
            WatchProlonged=watch is not None and watch.is_prolonged,
            Evidence=_show_evidence(evidence) if evidence else None,
        ),
        "Services": [_show_member(release, member, details, with_specs) for member in release.services],
    }
    if not release.meta.version:  # that of a dry run is not stored
        return shown
    return {**show_meta(release.id, release.meta), **shown}


def _show_member(
    release: Release, member: ReleasedService, details: Mapping[str, api.ReleaseProgress], with_specs: bool
) -> api.ReleasedService:
    progress = details.get(member.name, api.ReleaseProgress())
    specs = _show_specs(release, member) if with_specs else api.ReleaseSpecs()
    return {**_show_service(member), **progress, **specs}


def show_object(item: ReleasedObject) -> api.ReleasedObject:
    return {"Kind": item.kind, "Name": item.name, "Action": Action.CREATE if item.is_new else Action.UPDATE}


def _show_service(member: ReleasedService) -> api.ReleasedService:
    return {
        "Name": member.name,
        "Action": member.action,
        **omit_zero(OneShot=member.is_one_shot, NotReverted=member.spared, Conflict=member.conflict),
        **omit_zero(Volumes=list(member.volumes), WasStopped=member.was_stopped),
        **omit_zero(ReplacedVolumes=list(member.replaced_volumes)),
        **omit_zero(SmokeTest=member.smoke_test, AwaitsTests=member.awaits_tests, Untested=member.untested),
        **omit_none(Plan=_show_plan(member)),
    }


def _show_plan(member: ReleasedService) -> api.UpdatePlan | None:
    plan = member.plan
    if plan is None:
        return None
    shown: api.UpdatePlan = omit_zero(
        Method=plan.method,
        Why=plan.why,
        Key=plan.key,
        Outage=plan.has_outage,
        LacksRoom=plan.lacks_room,
        MayLackMemory=plan.may_lack_memory,
        IsStateful=plan.is_stateful,
        Awaits=list(member.awaits),
        Follows=list(plan.follows),
        Unplaceable=plan.unplaceable,
        Refilled=plan.refilled,
    )
    return shown


def _show_specs(release: Release, member: ReleasedService) -> api.ReleaseSpecs:
    spec, earlier = (specs.get(member.name) for specs in unpacked(release.specs))
    return omit_zero(
        Spec=show_service_spec(spec) if spec else None, Earlier=show_service_spec(earlier) if earlier else None
    )


def _show_backup(backup: ReleaseBackup) -> api.ReleaseBackup:
    return {"Volume": backup.volume, **omit_zero(Snapshot=backup.snapshot)}


def _show_cause(cause: ReleaseCause) -> api.ReleaseCause:
    return {
        "Code": cause.code,
        "Message": cause.message,
        **omit_zero(Service=cause.service, TaskID=cause.task_id, Release=cause.release, Output=cause.output),
    }


def _show_evidence(evidence: Evidence) -> api.Evidence:
    return {
        "Requests": evidence.requests,
        "Paths": evidence.paths,
        "WorsePaths": evidence.worse_paths,
        "Worst": [_show_regression(item) for item in evidence.worst],
        **omit_zero(Held=evidence.held, HoldFailures=evidence.hold_failures),
    }


def _show_regression(item: Regression) -> api.WorsePath:
    return {
        "Route": item.route_key,
        "Path": item.path,
        "Outcome": item.outcome.name.lower(),
        "Failed": item.failed,
        "Requests": item.requests,
        "FailedBefore": item.failed_before,
        "RequestsBefore": item.requests_before,
    }
