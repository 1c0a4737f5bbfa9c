"""Enforces the teams' policy, whose rules are in `manager/queries/team_rules.py`. All checks raise PermissionDenied.

A check comes before all others that read the cluster, because their errors would show other teams' objects.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from core.docker.images import is_cluster_image, split_reference
from core.errors import PermissionDenied
from core.model import (
    BackupTargetSpec,
    ConfigSpec,
    ImageSpec,
    NetworkSpec,
    RouterSpec,
    SecretSpec,
    Service,
    ServiceSpec,
    Task,
    Team,
    Volume,
    VolumeAction,
    VolumeCommand,
)
from core.model.volumes import STANDBY
from core.settings import volumes
from core.settings.labels import STACK
from core.settings.service import settings_of, with_kept_replicas
from core.settings.teams import is_own, stack_of
from manager.queries.bindings import users_of
from manager.queries.finding import Code, Finding, Severity
from manager.queries.releases import count_of, has_same_settings
from manager.queries.sidecars import main_of, members_of
from manager.queries.team_rules import Rules, broken_rules, why_no_registry_image
from manager.queries.teams import team_of
from manager.state.store import View

Named = NetworkSpec | SecretSpec | ConfigSpec | ImageSpec


def violations(view: View, spec: ServiceSpec) -> list[str]:
    """Return the rules of its team's policy that a service breaks; none for a service of no team."""
    return broken_rules(view, spec) if team_of(view, spec.name) else []


def violations_of_task(view: View, task: Task) -> list[str]:
    """Return the rules that a task, or a member of its group, breaks. It may run with an earlier spec."""
    if (main := view.task(task.main.id) if task.main else task) is None:
        return ["its main task is gone, so what they share is unknown"] if team_of(view, task.service_name) else []
    specs = [_spec_of(view, item) for item in (main, *view.find(Task, "main", main.id))]
    if (service := view.service(task.service_id)) is not None:
        specs += [member.spec for member in members_of(view, main_of(view, service) or service)]
    return list(dict.fromkeys(text for spec in specs for text in violations(view, spec)))


def _spec_of(view: View, task: Task) -> ServiceSpec:
    """Return the spec with which a task runs, also after its service was removed."""
    if (service := view.service(task.service_id)) is None:
        return ServiceSpec(task.service_name, task.spec.service_labels, task.spec)
    return replace(service.spec, task=task.spec)


def findings_of(view: View, service: Service) -> Iterator[Finding]:
    remedy = "it runs on, but can only be corrected, scaled down or removed"
    return (Finding(Code.POLICY, Severity.WARNING, text, remedy) for text in violations(view, service.spec))


def check_service(view: View, spec: ServiceSpec) -> None:
    """Refuse a new or changed spec that breaks a rule, unless it only scales the stored service down."""
    if not view.all(Team):
        return
    if (current := view.service_by_name(spec.name)) is not None and not spec.mode.is_job:
        is_smaller = count_of(with_kept_replicas(spec, current.spec)) < count_of(current.spec)
        is_forced = spec.task.force_update != current.spec.task.force_update
        if is_smaller and not is_forced and has_same_settings(spec, current.spec):
            return
    _refuse(f"service {spec.name}", broken_rules(view, spec))


def check_change(view: View, spec: ServiceSpec) -> None:
    """Like `check_service`, just before a spec is stored. By then, a release has corrected the services before it."""
    check_service(view, spec)
    if (sidecar := settings_of(spec).sidecar) and (main := view.service_by_name(sidecar.main)):
        check_users(view, "service", spec.name, [main])
    for mount in spec.task.container.mounts:
        if mount.volume and volumes.BACKUP_BEFORE in mount.volume.labels and team_of(view, spec.name):
            others = (user for user in users_of(view, mount.source) if user.spec.name != spec.name)
            check_users(view, "service", spec.name, others)


def check_users(view: View, noun: str, name: str, services: Iterable[Service]) -> None:
    """Refuse the change of an object that would steer one of these services, if that breaks the policy."""
    for service in services:
        if (team := team_of(view, service.spec.name)) and is_own(team.spec, name):
            rules = violations(view, service.spec)
            _refuse(
                f"{noun} {name}", (f"first correct or remove {service.spec.name}, because {text}" for text in rules)
            )


def check_stack(view: View, stack: str, specs: Sequence[ServiceSpec], others: Iterable[str]) -> None:
    """Refuse a deployment whose services, or whose objects with the names `others`, belong to another owner."""
    team, subject = team_of(view, stack), f"stack {stack}"
    if team is not None and stack != stack_of(stack):
        _refuse(subject, [Rules(view, team.spec).no(f"this stack, whose objects would belong to {stack_of(stack)}")])
    for name in (*(spec.name for spec in specs), *others):
        if team is not None and stack_of(name) != stack:
            _refuse(subject, [Rules(view, team.spec).no(f"the name {name}: begin it with {stack}_")])
        if team is None and (owner := team_of(view, name)) is not None:
            _refuse(subject, [f"the name {name} belongs to team {owner.spec.name}: choose another name"])
    for spec in specs:
        check_service(view, spec)


def check_object(view: View, spec: Named) -> None:
    """Refuse a network, secret, config or image that breaks a rule, or has the label of a team's stack by mistake."""
    subject = f"{_noun(spec)} {spec.name}"
    if (team := team_of(view, spec.name)) is not None:
        _refuse(subject, rules_of_object(Rules(view, team.spec), spec))
    elif (team := team_of(view, stack := spec.labels.get(STACK, ""))) is not None:
        _refuse(subject, [Rules(view, team.spec).no(f"this name in the stack {stack}: begin it with {stack}_")])


def rules_of_object(rules: Rules, spec: Named) -> Iterator[str]:
    yield from rules.of_object(_noun(spec), spec.name, spec.labels)
    yield from rules.of_fields(spec)
    if isinstance(spec, NetworkSpec):
        yield from rules.of_values("network option", spec.options)
    if isinstance(spec, ImageSpec) and not spec.name.startswith(f"{stack_of(spec.name)}/"):
        yield rules.no(f"this name for an image: begin it with {stack_of(spec.name)}/")


def check_image(view: View, name: str) -> None:
    """Refuse a name that no team may ask a registry for. The caller checks who owns an image of the cluster."""
    if is_cluster_image(name) and team_of(view, split_reference(name)[0]) is not None:
        return
    if reason := why_no_registry_image(name):
        raise PermissionDenied(f"the policy of teams refuses {reason}")


def check_volume_command(view: View, command: VolumeCommand) -> None:
    """Refuse a command that crosses the border of a team, or breaks a rule. Its names may be ids."""
    refs = (command.name, command.new_name or command.name)
    name, new_name = (volume.spec.name if (volume := view.get(Volume, ref)) else ref for ref in refs)
    owners = team_of(view, name), team_of(view, new_name)
    if (team := owners[0] or owners[1]) is None:
        return
    rules, subject, volume = Rules(view, team.spec), f"volume {command.name}", view.named(Volume, name)
    if owners[0] != owners[1]:
        _refuse(subject, [f"{refs[0]} and {refs[1]} do not belong to the same team: a restore stays within a team"])
    _refuse(subject, (*rules.of_fields(command), *rules.of_object("volume", name, command.labels)))
    _refuse(subject, (*rules.of_volume(command.labels), *rules.of_target(command.target)))
    if command.action is not VolumeAction.REMOVE:
        _refuse(subject, rules.of_node(command.node))
    if volume is not None and command.action is VolumeAction.BACKUP:
        _refuse(subject, rules.of_volume(volume.labels))
    is_restore = command.action is VolumeAction.RESTORE
    if volume is not None and is_restore and not command.target and command.snapshot.lower() != STANDBY:
        _refuse(subject, rules.of_target(volume.backup.place))
    if is_restore or volumes.BACKUP_BEFORE in command.labels:
        check_users(view, "volume", new_name, users_of(view, new_name))


def check_settings(view: View, spec: BackupTargetSpec | RouterSpec) -> None:
    """Refuse settings that name a team's secret or image. Through it, a deployer would steer a process of root."""
    for noun, name in named_by(spec):
        if (team := team_of(view, name)) is not None:
            raise PermissionDenied(
                f"the {noun} {name} belongs to team {team.spec.name}, whose deployers can change it: use another one"
            )


def named_by(spec: BackupTargetSpec | RouterSpec) -> list[tuple[str, str]]:
    """Return the kinds and names of the secrets and stored images in the settings."""
    if isinstance(spec, BackupTargetSpec):
        return [("secret", spec.secret)]
    images = filter(is_cluster_image, (spec.image, spec.acme.dns_image))
    secrets = [("secret", name) for name in (spec.acme.eab_secret, *spec.acme.dns_secrets)]
    return secrets + [("image", split_reference(image)[0]) for image in images]


def _noun(spec: Named) -> str:
    return type(spec).__name__.removesuffix("Spec").lower()


def _refuse(subject: str, reasons: Iterable[str]) -> None:
    for reason in reasons:
        raise PermissionDenied(f"{subject}: {reason}")
