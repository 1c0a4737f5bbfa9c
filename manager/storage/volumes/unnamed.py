"""Gives a home to the unnamed volumes in which nodes have found data. From then on, they are like named volumes."""

from collections.abc import Iterator
from dataclasses import replace

from core.ids import IdSource
from core.known_software import is_store
from core.model import Node, NodeVolumes, Service, ServiceMode, TaskState, Volume, VolumeSpec
from core.settings.service import settings_of
from core.settings.unnamed_volumes import has_data, is_unnamed, name_of
from core.settings.volumes import Policy
from manager.finding import Code, Finding, Severity, Subject, SubjectKind
from manager.rules.bindings import default_policy, size_of, slots_with_unnamed
from manager.rules.data import UnnamedData, reported_unnamed
from manager.rules.databases import holds_database
from manager.rules.mounts import is_covered, unnamed_labels
from manager.rules.nodes import hostname_of
from manager.rules.sidecars import main_of
from manager.rules.tasks import is_live, newest
from manager.state.store import Transaction, View
from manager.storage.volumes import homes
from manager.storage.volumes.advice import age_of


def services_without_home(view: View, node: Node) -> list[str]:
    """Return the ids of the services for which the node reports data that has no home."""
    report = node.volumes or NodeVolumes()
    volumes = (*report.unnamed, *(copy.unnamed for copy in report.copies if copy.unnamed))
    return [item.service_id for item in volumes if has_data(item) and view.named(Volume, name_of(item)) is None]


def give_homes(tx: Transaction, service: Service, ids: IdSource) -> None:
    """Store a volume for the newest data of each slot that needs it."""
    if service.spec.mode is not ServiceMode.REPLICATED or default_policy(tx) is Policy.ANY:
        return
    reported = reported_unnamed(tx, service.id)
    for data in sorted(reported, key=lambda data: not _is_on_last_node(tx, data)):
        name = name_of(data.volume)
        if tx.named(Volume, name) is None and _needs_home(tx, service, data) and not _is_outdated(tx, data):
            volume = Volume(
                ids(), spec=VolumeSpec(name), mount_labels=frozendict(unnamed_labels(service)), has_data=True
            )
            volume = replace(volume, node_id=data.node.id, hostname=hostname_of(data.node))
            tx.create(replace(volume, service_name=service.spec.name, slot=data.volume.slot))


def _needs_home(view: View, service: Service, data: UnnamedData) -> bool:
    """Return whether the data is that of a database or of a single replica."""
    volume, container = data.volume, service.spec.task.container
    if not has_data(volume) or is_covered(name_of(volume), service.spec.task):
        return False
    ports = settings_of(service.spec).ready.ports or ()
    if is_store(container.image, ports) or holds_database(container, volume.target):
        return True
    leader = main_of(view, service) or service
    if size_of(view, leader) != 1 or settings_of(leader.spec).autoscale is not None:
        return False
    used = {task.slot for task in view.tasks_of_service(leader.id) if task.desired_state < TaskState.REMOVE}
    return (used or slots_with_unnamed(view, service) or {1}) == {volume.slot}


def _is_on_last_node(view: View, data: UnnamedData) -> bool:
    """Return whether the slot's last task ran there. A node that is down still reports its volumes as used."""
    tasks = view.tasks_of_slot(data.volume.service_id, data.volume.slot)
    last = newest([task for task in tasks if homes.may_have_written(task)])
    return last is not None and last.node_id == data.node.id


def _is_outdated(view: View, data: UnnamedData) -> bool:
    """Return whether the slot has gone on without the data on another node, which then has the newer data."""
    tasks = view.tasks_of_slot(data.volume.service_id, data.volume.slot)
    node_ids = {task.node_id for task in tasks if is_live(task) and homes.may_have_written(task)}
    return bool(node_ids) and (data.node.id not in node_ids or data.copy is not None)


def of_left_data(view: View, now: int) -> Iterator[Finding]:
    """Yield a finding for the data that versions up to 0.7.0 have left behind, which gave their copies other names."""
    for node in view.nodes():
        for copy in node.volumes.copies if node.volumes is not None else ():
            volume = copy.unnamed
            if volume is None or not has_data(volume) or is_unnamed(copy.name):
                continue
            place = f"--node {hostname_of(node)} --copy {copy.id}"
            has_service = view.service(volume.service_id) is not None
            yield Finding(
                Code.UNNAMED_VOLUME,
                Severity.WARNING if has_service else Severity.NOTE,
                f"{volume.service_name} left its data in {volume.target} behind {age_of(now - copy.at)} ago",
                f"delete it with `pyswarm volume rm {copy.name} {place}`. To use it INSTEAD of the present data, run",
                command=f"pyswarm volume adopt {name_of(volume)} {place}",
                subject=Subject(SubjectKind.VOLUME, copy.name),
                services=(volume.service_name,) if has_service else (),
            )
