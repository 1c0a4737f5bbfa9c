"""Teams. Docker's API does not have them."""

from core.model import Quota, TaskLimits, Team, TeamSpec
from manager.teams.review import Objection
from pyswarm.common import api
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_meta, sorted_by_key


def read_team_spec(body: object) -> TeamSpec:
    """Return the spec. Without `Stacks`, the team owns the stack of its name."""
    fields = Fields(body)
    name = fields.text("Name")
    quota = fields.child("Quota") or Fields({})
    limits = fields.child("Limits") or Fields({})
    spec = TeamSpec(
        name=name,
        labels=fields.labels("Labels"),
        stacks=fields.texts("Stacks") or (name,),
        domains=fields.texts("Domains"),
        ports=fields.texts("Ports"),
        constraints=fields.texts("Constraints"),
        allow=fields.texts("Allow"),
        quota=_read_quota(quota),
        limits=_read_limits(limits),
    )
    for part in (fields, quota, limits):
        part.refuse_others()
    return spec


def _read_quota(fields: Fields) -> Quota:
    return Quota(
        tasks=fields.integer("Tasks"),
        nano_cpus=fields.integer("NanoCPUs"),
        memory_bytes=fields.integer("MemoryBytes"),
        image_bytes=fields.integer("ImageBytes"),
        objects=fields.integer("Objects"),
    )


def _read_limits(fields: Fields) -> TaskLimits:
    return TaskLimits(
        nano_cpus=fields.integer("NanoCPUs"),
        memory_bytes=fields.integer("MemoryBytes"),
        pids=fields.integer("Pids"),
        log_bytes=fields.integer("LogBytes"),
    )


def show_team(team: Team) -> api.Team:
    spec = team.spec
    return {
        **show_meta(team.id, team.meta),
        "Spec": {
            "Name": spec.name,
            "Labels": sorted_by_key(spec.labels),
            "Stacks": list(spec.stacks),
            "Domains": list(spec.domains),
            "Ports": list(spec.ports),
            "Constraints": list(spec.constraints),
            "Allow": list(spec.allow),
            "Quota": show_quota(spec.quota),
            "Limits": show_limits(spec.limits),
        },
    }


def show_limits(limits: TaskLimits) -> api.TaskLimits:
    return {
        "NanoCPUs": limits.nano_cpus,
        "MemoryBytes": limits.memory_bytes,
        "Pids": limits.pids,
        "LogBytes": limits.log_bytes,
    }


def show_objection(objection: Objection) -> api.PolicyRefusal:
    return {
        "Type": objection.subject.noun,
        "Name": objection.subject.name,
        "Message": objection.message,
        "Flag": objection.flag,
        "CanGiveRoot": objection.can_give_root,
    }


def show_quota(quota: Quota) -> api.Quota:
    return {
        "Tasks": quota.tasks,
        "NanoCPUs": quota.nano_cpus,
        "MemoryBytes": quota.memory_bytes,
        "ImageBytes": quota.image_bytes,
        "Objects": quota.objects,
    }
