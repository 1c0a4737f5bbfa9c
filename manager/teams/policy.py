"""Enforces the teams' policy, whose rules are in `manager/rules/team_rules.py`. All checks raise PermissionDenied.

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
from manager.finding import Code, Finding, Severity
from manager.rules.bindings import users_of
from manager.rules.releases import count_of, has_same_settings
from manager.rules.sidecars import main_of, members_of
from manager.rules.team_references import NamedObject, stored_images
from manager.rules.team_refusal import Refusal
from manager.rules.team_rules import Rules, broken_rules, why_no_registry_image
from manager.rules.teams import team_of
from manager.state.store import View
from manager.storage.volumes import partners

Named = NetworkSpec | SecretSpec | ConfigSpec | ImageSpec


def violations(view: View, spec: ServiceSpec) -> list[str]:
    """Return the rules of its team's policy that a service breaks; none for a service of no team."""
    return broken_rules(view, spec) if team_of(view, spec.name) else []


def violations_of_task(view: View, task: Task) -> list[str]:
    """Return the rules that a task, or a member of its group, breaks. It may run with an earlier spec."""
    main = view.task(task.main.id) if task.main else task
    if main is None:
        if team_of(view, task.service_name) is None:
            return []
        return ["its main task is gone, so what they share is unknown"]
    group = [main, *view.find(Task, "main", main.id)]
    specs = [_spec_of(view, member) for member in group]
    service = view.service(task.service_id)
    if service is not None:
        main_service = main_of(view, service) or service
        specs += [member.spec for member in members_of(view, main_service)]
    broken = []
    for spec in specs:
        broken += violations(view, spec)
    return list(dict.fromkeys(broken))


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
    if view.all(Team) and not only_scales_down(view, spec):
        _refuse(f"service {spec.name}", broken_rules(view, spec))


def only_scales_down(view: View, spec: ServiceSpec) -> bool:
    current = view.service_by_name(spec.name)
    if current is None or spec.mode.is_job:
        return False
    is_smaller = count_of(with_kept_replicas(spec, current.spec)) < count_of(current.spec)
    is_forced = spec.task.force_update != current.spec.task.force_update
    return is_smaller and not is_forced and has_same_settings(spec, current.spec)


def check_change(view: View, spec: ServiceSpec) -> None:
    """Refuse a spec that breaks a rule, or that could control another service which breaks one.

    Call it just before the spec is stored. By then, a release has corrected the services that come earlier in it.
    """
    check_service(view, spec)
    sidecar = settings_of(spec).sidecar
    if sidecar and (main := view.service_by_name(sidecar.main)):
        check_users(view, "service", spec.name, [main])
    for mount in spec.task.container.mounts:
        if mount.volume and volumes.BACKUP_BEFORE in mount.volume.labels and team_of(view, spec.name):
            others = (user for user in users_of(view, mount.source) if user.spec.name != spec.name)
            check_users(view, "service", spec.name, others)


def check_users(view: View, noun: str, name: str, services: Iterable[Service]) -> None:
    """Refuse the change of a team's object if one of `services`, which use it, breaks that team's policy."""
    for service in services:
        team = team_of(view, service.spec.name)
        if team is None or not is_own(team.spec, name):
            continue
        broken = violations(view, service.spec)
        reasons = [f"first correct or remove {service.spec.name}, because {text}" for text in broken]
        _refuse(f"{noun} {name}", reasons)


def check_stack(view: View, stack: str, specs: Sequence[ServiceSpec], others: Iterable[str]) -> None:
    """Refuse a deployment whose services, or whose objects with the names `others`, belong to another owner."""
    names = [spec.name for spec in specs]
    names += others
    _refuse(f"stack {stack}", _rules_of_names(view, stack, names))
    for spec in specs:
        check_service(view, spec)


def _rules_of_names(view: View, stack: str, names: Iterable[str]) -> Iterator[Refusal | str]:
    """Yield why the stack cannot have objects with these names."""
    team = team_of(view, stack)
    if team is None:
        for name in names:
            if owner := team_of(view, name):
                yield f"the name {name} belongs to team {owner.spec.name}: choose another name"
        return
    rules = Rules(view, team.spec)
    if stack != stack_of(stack):
        yield rules.refusal(f"this stack, whose objects would belong to {stack_of(stack)}")
    for name in names:
        if stack_of(name) != stack:
            yield rules.refusal(f"the name {name}: begin it with {stack}_")


def check_object(view: View, spec: Named) -> None:
    """Refuse a network, secret, config or image that breaks a rule, or has the label of a team's stack by mistake."""
    subject = f"{_noun(spec)} {spec.name}"
    stack = spec.labels.get(STACK, "")
    if team := team_of(view, spec.name):
        _refuse(subject, rules_of_object(Rules(view, team.spec), spec))
    elif team := team_of(view, stack):
        reason = Rules(view, team.spec).refusal(f"this name in the stack {stack}: begin it with {stack}_")
        _refuse(subject, [reason])


def rules_of_object(rules: Rules, spec: Named) -> Iterator[Refusal]:
    yield from rules.of_object(_noun(spec), spec.name, spec.labels)
    yield from rules.of_fields(spec)
    if isinstance(spec, NetworkSpec):
        yield from rules.of_values("network option", spec.options)
    if isinstance(spec, ImageSpec) and not spec.name.startswith(f"{stack_of(spec.name)}/"):
        yield rules.refusal(f"this name for an image: begin it with {stack_of(spec.name)}/")


def check_image(view: View, name: str) -> None:
    """Refuse a name that no team may ask a registry for. The caller checks who owns an image of the cluster."""
    if is_cluster_image(name) and team_of(view, split_reference(name)[0]) is not None:
        return
    if reason := why_no_registry_image(name):
        raise PermissionDenied(f"the policy of teams refuses {reason}")


def check_volume_command(view: View, command: VolumeCommand) -> None:
    """Refuse a command whose two volumes have different owners, or that breaks a rule. Its names may be ids."""
    subject = f"volume {command.name}"
    name = _volume_name(view, command.name)
    new_name = _volume_name(view, command.new_name or command.name)
    team = team_of(view, name)
    if team != team_of(view, new_name):
        reason = f"{command.name} and {command.new_name} do not belong to the same team: a restore stays within a team"
        _refuse(subject, [reason])
    if team is None:
        return
    rules = Rules(view, team.spec)
    _refuse(subject, _rules_of_command(rules, command, name))
    if volume := view.named(Volume, name):
        _refuse(subject, _rules_of_stored_volume(rules, command, volume))
    if command.action is VolumeAction.RESTORE or volumes.BACKUP_BEFORE in command.labels:
        check_users(view, "volume", new_name, users_of(view, new_name))
    for partner in partners.names_of(partners.of_restore(view, command)):
        check_users(view, "volume", partner, users_of(view, partner))


def _volume_name(view: View, name_or_id: str) -> str:
    volume = view.get(Volume, name_or_id)
    return volume.spec.name if volume else name_or_id


def _rules_of_command(rules: Rules, command: VolumeCommand, volume_name: str) -> Iterator[Refusal]:
    yield from rules.of_fields(command)
    yield from rules.of_object("volume", volume_name, command.labels)
    yield from rules.of_volume(command.labels)
    yield from rules.of_target(command.target)
    if command.action is not VolumeAction.REMOVE:
        yield from rules.of_node(command.node)


def _rules_of_stored_volume(rules: Rules, command: VolumeCommand, volume: Volume) -> Iterator[Refusal]:
    """Yield the broken rules of the settings that the command takes from the volume."""
    if command.action is VolumeAction.BACKUP:
        yield from rules.of_volume(volume.labels)
    elif command.action is VolumeAction.RESTORE and not command.target and command.snapshot.lower() != STANDBY:
        yield from rules.of_target(volume.backup.place)


def check_settings(view: View, spec: BackupTargetSpec | RouterSpec) -> None:
    """Refuse settings that name a team's secret or image. Through it, a deployer could control a root process."""
    for noun, name in named_by(spec):
        if (team := team_of(view, name)) is not None:
            raise PermissionDenied(
                f"the {noun} {name} belongs to team {team.spec.name}, whose deployers can change it: use another one"
            )


def named_by(spec: BackupTargetSpec | RouterSpec) -> Iterator[NamedObject]:
    """Yield the secrets and stored images in the settings."""
    if isinstance(spec, BackupTargetSpec):
        yield NamedObject("secret", spec.secret)
        return
    for name in (spec.acme.eab_secret, *spec.acme.dns_secrets):
        yield NamedObject("secret", name)
    yield from stored_images([spec.image, spec.acme.dns_image])


def _noun(spec: Named) -> str:
    return type(spec).__name__.removesuffix("Spec").lower()


def _refuse(subject: str, reasons: Iterable[Refusal | str]) -> None:
    """Raise PermissionDenied with the first reason, if there is one."""
    for reason in reasons:
        raise PermissionDenied(f"{subject}: {reason}")
