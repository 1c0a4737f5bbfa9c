"""Applies all rules to a proposal."""

from collections.abc import Callable, Iterable

from manager.hazards import (
    backups,
    hidden,
    managers,
    migrations,
    nodes,
    postgres,
    quorum,
    services,
    stacks,
    unnamed,
    volumes,
    writers,
)
from manager.hazards.proposal import Hazard, Proposal
from manager.state.store import View

_RULES: tuple[Callable[[View, Proposal], Iterable[Hazard]], ...] = (
    stacks.other_project,
    stacks.data_of_removed_stack,
    stacks.data_in_checkout,
    stacks.foreign_volumes,
    stacks.left_over_services,
    writers.second_writers,
    writers.servers_in_sidecars,
    writers.more_replicas,
    writers.global_databases,
    writers.canaries_on_folders,
    postgres.old_folder,
    postgres.directory_outside_mounts,
    services.mount_settings,
    hidden.changed_mounts,
    hidden.changed_settings,
    hidden.options_for_local_volumes,
    hidden.renamed_with_volumes,
    hidden.renamed_after_removal,
    services.fewer_replicas,
    services.excluded_homes,
    services.removals,
    services.restarts,
    services.ports_in_mode_host,
    unnamed.deleted,
    unnamed.hidden,
    unnamed.more_replicas,
    services.rebalances,
    services.rebalanced_tasks,
    migrations.cancellation,
    migrations.removals,
    volumes.weaker_settings,
    volumes.weaker_default,
    volumes.commands,
    volumes.mixed_data,
    volumes.removed_copies,
    volumes.adopted_paths,
    backups.shorter_keep,
    backups.shorter_keep_of_cluster,
    backups.lower_minimum,
    backups.other_password,
    backups.doubtful_secret,
    backups.removed_target,
    nodes.update,
    nodes.removal,
    quorum.nodes,
    quorum.waiting_updates,
    quorum.hasty_updates,
    quorum.new_quorums,
    quorum.restores,
    managers.transfers_without_spare_manager,
)


def hazards_of(view: View, proposal: Proposal) -> list[Hazard]:
    """Return what the change would do to data. A team's `view` has only its own objects."""
    found = (hazard for rule in _RULES for hazard in rule(view, proposal))
    return list(dict.fromkeys(found))
