"""Teams. Docker's API does not have them."""

from core.model import Quota, TaskLimits, Team, TeamSpec
from pyswarm.common import api
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_meta, sorted_by_key


def read_team_spec(body: object) -> TeamSpec:
    """Return the spec. Without `Stacks`, the team owns the stack of its name."""
    fields = Fields(body)
    name, quota, limits = fields.text("Name"), fields.child("Quota") or Fields({}), fields.child("Limits") or Fields({})
    spec = TeamSpec(
        name,
        fields.labels("Labels"),
        fields.texts("Stacks") or (name,),
        fields.texts("Domains"),
        fields.texts("Ports"),
        fields.texts("Constraints"),
        fields.texts("Allow"),
        Quota(*map(quota.integer, ("Tasks", "NanoCPUs", "MemoryBytes", "ImageBytes", "Objects"))),
        TaskLimits(*map(limits.integer, ("NanoCPUs", "MemoryBytes", "Pids", "LogBytes"))),
    )
    for part in (fields, quota, limits):
        part.refuse_others()
    return spec


def show_team(team: Team) -> api.Team:
    spec, limits = team.spec, team.spec.limits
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
            "Limits": {
                "NanoCPUs": limits.nano_cpus,
                "MemoryBytes": limits.memory_bytes,
                "Pids": limits.pids,
                "LogBytes": limits.log_bytes,
            },
        },
    }


def show_quota(quota: Quota) -> api.Quota:
    return {
        "Tasks": quota.tasks,
        "NanoCPUs": quota.nano_cpus,
        "MemoryBytes": quota.memory_bytes,
        "ImageBytes": quota.image_bytes,
        "Objects": quota.objects,
    }
