"""Rules for changes that delete backups, or make them unreadable."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from core.errors import InvalidArgument
from core.model import BackupSnapshot, BackupTarget, BackupTargetSpec, Volume
from core.settings.backup_credentials import SSH_KEY, is_sftp, lines_with_false_comments
from core.settings.hazards import HazardCode
from core.settings.volumes import BackupPlan, parse_backup, settings_of
from core.words import pluralize
from manager.hazards.proposal import Hazard, Proposal
from manager.hazards.volumes import label_changes
from manager.state.store import View
from manager.storage.target_secrets import password_in, variables_in
from manager.storage.targets import cluster_plan
from manager.storage.volumes import expiry
from manager.storage.volumes.advice import time_of

_MOST_IDS = 5


def shorter_keep(view: View, proposal: Proposal) -> Iterator[Hazard]:
    changes = list(label_changes(view, proposal))
    new_settings = {volume.id: settings_of(labels) for volume, labels in changes}
    affected = {item.volume.id: item.volume for volume, _ in changes for item in expiry.present_policies(view, volume)}
    for volume in affected.values():
        present = expiry.present_policies(view, volume)
        changed = [item._replace(settings=new_settings.get(item.volume.id, item.settings)) for item in present]
        new = changed[0].settings.backup
        if new is None or not volume.snapshots or new.target.lower() != volume.backup.place.lower():
            continue
        proposed = expiry.remaining_partners(changed)
        if lost := expiry.newly_expired(present, proposed):
            yield _deletion(volume, lost)
        elif present[0].settings.backup is not None:
            subject = f"volume {volume.spec.name}"
            yield from _shorter_history(subject, expiry.longest_plan(present), expiry.longest_plan(proposed))


def shorter_keep_of_cluster(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard without a list of snapshots, because the managers do not store the cluster's."""
    new = None
    with suppress(InvalidArgument):  # the change itself reports this
        new = parse_backup(proposal.cluster_backup)
    target = view.named(BackupTarget, new.target) if new is not None else None
    if new is None or target is None or not target.cluster_backup.data_at:
        return
    planned = cluster_plan(view)
    old = planned[1] if planned is not None and planned[0].id == target.id else BackupPlan(new.target)
    yield from _shorter_history("the cluster", old, new)


def _shorter_history(subject: str, old: BackupPlan, new: BackupPlan) -> Iterator[Hazard]:
    if not new.keep:
        return
    if not old.keep or expiry.reach_of(new) < expiry.reach_of(old):
        yield Hazard(
            HazardCode.DELETED,
            f"with this plan, the backups of {subject} only go back about {expiry.reach_in_words(new)}. Older ones "
            "get deleted, except for manual ones of the last week and the target's minimum",
        )


def lower_minimum(view: View, proposal: Proposal) -> Iterator[Hazard]:
    spec = proposal.backup_target
    if spec is None:
        return
    for volume in _volumes_on(view, spec.name):
        min_keep = spec.min_keep or expiry.default_min_keep(view, volume.spec.name)
        present = expiry.present_policies(view, volume)
        proposed = [item._replace(min_keep=min_keep) for item in present]
        if lost := expiry.newly_expired(present, proposed):
            yield _deletion(volume, lost)


def _deletion(volume: Volume, lost: Sequence[BackupSnapshot]) -> Hazard:
    named = ", ".join(f"{item.id} of {time_of(item.at)}" for item in lost[:_MOST_IDS])
    if len(lost) > _MOST_IDS:
        named += f", and others up to {time_of(lost[-1].at)}"
    count = f"{len(lost)} more {pluralize(len(lost), 'snapshot')}"
    message = f"after this change, the next scheduled backup of volume {volume.spec.name} deletes {count}: {named}"
    return Hazard(HazardCode.DELETED, message)


def other_password(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if a target gets another password than the one that its URL has now."""
    spec = proposal.backup_target
    password = password_in(view, spec.secret) if spec is not None else ""
    if spec is None or not password:
        return
    for target in view.all(BackupTarget):
        is_same_place = target.spec.url.rstrip("/") == spec.url.rstrip("/")
        if not is_same_place or password_in(view, target.spec.secret) in ("", password):
            continue
        message = (
            f"the secret {spec.secret} has another password than {target.spec.secret}, which opens the "
            f"existing backups on {target.spec.name}. Keep the old password"
        )
        is_refused = target.spec.name == spec.name and _has_backups(view, target) and not proposal.has_added_key
        refusal = f"Run `restic -r {target.repository('NAME')} key add` for each repository, then add --key-added"
        yield Hazard(HazardCode.BACKUP_KEYS, message, refusal if is_refused else "")


def doubtful_secret(view: View, proposal: Proposal) -> Iterator[Hazard]:
    spec = proposal.backup_target
    if spec is not None:
        yield from (Hazard(HazardCode.BACKUP_KEYS, text) for text in _doubts(view, spec))


def _doubts(view: View, spec: BackupTargetSpec) -> Iterator[str]:
    secret = view.secret_by_name(spec.secret)
    variables = variables_in(view, spec.secret)
    if secret is None or not variables:
        return
    for number in lines_with_false_comments(secret.spec.data):
        yield (
            f"in line {number} of the secret {spec.secret}, ` #` and the text after it are part of the value, but a "
            "shell takes them for a comment. Put the value in quotes, so that plain restic gets the same"
        )
    if is_sftp(spec.url) and SSH_KEY not in variables:
        yield (
            "the nodes log in to this target with root's SSH key, which is lost with them. For a recovery, keep a "
            "copy of that key, or put SSH_KEY and SSH_KNOWN_HOSTS into the secret"
        )


def removed_target(view: View, proposal: Proposal) -> Iterator[Hazard]:
    target = proposal.removed_target
    if target is not None and target.spec.secret and _has_backups(view, target):
        yield Hazard(
            HazardCode.BACKUP_KEYS,
            f"the backups on {target.spec.name} stay, and only the password in the secret {target.spec.secret} opens "
            "them. Keep a copy of it before you change or remove that secret",
        )


def _has_backups(view: View, target: BackupTarget) -> bool:
    return bool(target.cluster_backup.data_at or _volumes_on(view, target.spec.name))


def _volumes_on(view: View, target_name: str) -> list[Volume]:
    return [item for item in view.all(Volume) if item.snapshots and item.backup.place.lower() == target_name.lower()]
