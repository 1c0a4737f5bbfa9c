"""Brings the state of an earlier version to this version's format. All other code may assume that format.

A new leader runs the missing migrations before it writes anything else, and so does a restore.

A migration is a function that changes a transaction. Its changes may fill several log entries, in the order of their
first writes, and after a crash the next leader runs all missing migrations again. So a migration must also work on
its own result, and on a part of it. It must replace no task.

Version 0.7.0 added codes to objects while it read them, so one manager's snapshot can have codes that another
manager's log lacks. A migration that adds such codes must therefore also write the objects that have them already.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from core.formats import FIRST_FORMAT, FORMAT
from core.model import Cluster
from manager.state.store import Transaction, View
from manager.state_migrations.codes import add_codes
from manager.state_migrations.networks import add_ingress_network
from manager.state_migrations.nodes import add_down_times
from manager.state_migrations.stack_records import ReadSpec, convert_stack_records
from manager.state_migrations.targets import add_failed_repositories
from manager.state_migrations.updates import add_update_details
from manager.state_migrations.volumes import mark_split_volumes, pin_by_default

Step = Callable[[Transaction], None]


class Migration(NamedTuple):
    format: int
    """States of lower formats need the migration."""
    run: Step


def migrations(read_spec: ReadSpec) -> tuple[Migration, ...]:
    """Return all migrations, in their order."""
    return (
        # This one must stay first: managers of 0.1.0 know no formats, but stop at a network.
        Migration(3, add_ingress_network),
        # Versions up to 0.7.0 raised the format without these repairs, so a state of any earlier format may need them.
        Migration(10, add_down_times),
        Migration(10, add_codes),
        Migration(10, add_update_details),
        Migration(10, add_failed_repositories),
        Migration(10, partial(convert_stack_records, read_spec=read_spec)),
        Migration(10, mark_split_volumes),
        Migration(10, pin_by_default),
    )


def needs_migration(view: View) -> bool:
    return view.cluster is not None and _format_of(view.cluster) < FORMAT


def migration_steps(view: View, now: int, read_spec: ReadSpec) -> list[Step]:
    """Return the steps that the state still needs. Commit the changes of each before the next one runs.

    The first step stores the new format. Managers of earlier versions stop at its entry, so they never apply, and
    lose, a field that they do not know.
    """
    if view.cluster is None or not needs_migration(view):
        return []
    former = _format_of(view.cluster)
    missing = [migration.run for migration in migrations(read_spec) if former < migration.format]
    return [partial(_set_format, migrating_from=former), *missing, partial(_mark_nodes, now=now), _set_format]


def _format_of(cluster: Cluster) -> int:
    """Return the last format that the whole state has had."""
    return cluster.migrating_from or max(FIRST_FORMAT, cluster.format)


def _set_format(tx: Transaction, migrating_from: int = 0) -> None:
    assert tx.cluster is not None
    tx.update(replace(tx.cluster, format=FORMAT, migrating_from=migrating_from))


def _mark_nodes(tx: Transaction, now: int) -> None:
    """Count each node as one of another version, until it registers with this version."""
    for node in list(tx.nodes()):
        if node.description is not None and not node.other_version_since:
            tx.change(node, other_version_since=now)
