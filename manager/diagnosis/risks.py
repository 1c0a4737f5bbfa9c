"""Says what the failure of each node would cost, and which precautions the cluster lacks.

A warning is a gap that its command closes. A note is a cost that remains, or says that there is none.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from core.clock import MILLISECOND
from core.docker.images import engine_name, reference_of
from core.host_addresses import ANY_IPV4, LOOPBACK
from core.ids import IdSource
from core.known_software import is_database_port
from core.model import (
    Availability,
    BackupTarget,
    Node,
    NodeState,
    Notifier,
    Reachability,
    Role,
    Service,
    Task,
    TaskState,
    Volume,
)
from core.settings.labels import TRIAL
from core.settings.routes import HEALTH_PATH, is_router
from core.settings.service import settings_of
from core.settings.volumes import BACKUP, BackupState
from core.settings.volumes import settings_of as volume_settings_of
from core.settings.zones import ZONE, zone_of
from core.versions import FORMER_AVAILABILITY, FORMER_HEARTBEAT
from core.words import shortened
from manager.diagnosis.nodes import subject_of_node
from manager.diagnosis.placement import main_reason
from manager.diagnosis.quorum import all_volumes, cost_of_loss
from manager.diagnosis.rehearsal import Rehearsal
from manager.finding import CLUSTER, Code, Finding, Remedy, Severity, Subject, SubjectKind, about
from manager.images.usage import last_copies_on
from manager.routing.ports import ports_of
from manager.rules import members
from manager.rules.bindings import group_bindings, policy_of, present, unbound_volumes
from manager.rules.conditions import RUNS, condition_of
from manager.rules.data import data_mounts, unbound_data
from manager.rules.nodes import hostname_of
from manager.rules.pressure import is_last_choice
from manager.rules.sidecars import is_sidecar, members_of, tasks_beside
from manager.rules.tasks import is_live
from manager.state.store import Transaction, View
from manager.storage.paths.advice import folders_on
from manager.storage.targets import cluster_plan
from manager.storage.volumes.advice import age_of, standby_copies
from manager.storage.volumes.homes import backup_state
from manager.storage.volumes.problems import homed_on

MOST_TASKS = 10_000
"""Limits the work. Each examined node counts as its tasks, plus `_NODE_COST`."""
_NODE_COST = 20
_LONGEST_LIST = 200
"""In bytes."""
_GUIDE = "docs/guides/failover.md"
_ADD_NODE = "pyswarm node add root@HOST"
_NO_TARGET = Remedy("create a backup target first", "pyswarm volume target create --secret SECRET offsite URL")


def risks_of(
    tx: Transaction, managers: Sequence[Node], ids: IdSource, now: int, own: View | None = None
) -> Iterator[Finding]:
    """Yield the risks. `tx` is a copy of the store. `managers` have the reachability that the leader sees.

    With `own`, the part of the store that a team sees, yield only the risks for its services and data.
    """
    if tx.cluster is not None and TRIAL in tx.cluster.spec.labels:
        message = "this cluster is the trial of a recovery: deploy nothing here, and schedule no backups"
        yield Finding(Code.BACKUP, Severity.NOTE, message, subject=CLUSTER)
        return
    if own is None:
        yield from about(CLUSTER, _precautions(tx, now))
    visible = own or tx
    yield from about(CLUSTER, _open_databases(visible))
    voters = {node.id: node.manager.reachability is Reachability.REACHABLE for node in managers if node.manager}
    nodes = [node for node in tx.nodes() if node.status.state is not NodeState.DOWN]
    nodes.sort(key=lambda node: (node.id not in voters, not homed_on(tx, node.id), hostname_of(node)))
    yield from about(CLUSTER, _ways_to_fail_over(visible, nodes))
    unbound = {name: {node.id for node, _ in present(tx, name)} for name in unbound_volumes(visible)}
    nowhere = [name for name, node_ids in unbound.items() if not node_ids]
    yield from about(CLUSTER, (_unbound(name, "has no home, and no backups") for name in nowhere))
    if own is None:
        yield from about(CLUSTER, _missing_zones(nodes))
    losses = _Losses(tx, visible, Rehearsal(tx, ids, now), voters, unbound, now)
    yield from losses.of_zones(nodes)
    yield from losses.of_nodes(nodes)


@dataclass
class _Losses:
    """Finds what the loss of each zone and node would cost, until the budget is used up."""

    tx: Transaction
    visible: View
    """Only the risks for its services and data are reported."""
    rehearsal: Rehearsal
    voters: dict[str, bool]
    """Maps the ids of the managers to whether they are reachable."""
    unbound: dict[str, set[str]]
    """Maps the names of volumes without a home to the ids of the nodes that have them."""
    now: int
    budget: int = MOST_TASKS

    def of_zones(self, nodes: Sequence[Node]) -> Iterator[Finding]:
        for name, in_zone in _zones(nodes).items():
            subject = Subject(SubjectKind.ZONE, name)
            tasks = sum(map(len, _serving_tasks(self.tx, *in_zone).values()))
            if tasks > self.budget // 2:  # the other half is for the nodes
                yield Finding(Code.NODE, Severity.NOTE, "it has too many tasks to be examined", subject=subject)
                continue
            self.budget -= tasks
            yield from about(subject, _loss_of_zone(self.tx, self.rehearsal, in_zone, self.voters, self.visible))

    def of_nodes(self, nodes: Sequence[Node]) -> Iterator[Finding]:
        for number, node in enumerate(nodes):
            if self.budget <= 0:
                message = f"only {number} of {len(nodes)} nodes were examined: first the managers, then those with data"
                yield Finding(Code.NODE, Severity.NOTE, message, subject=CLUSTER)
                return
            yield from about(subject_of_node(node), self._of_node(node))

    def _of_node(self, node: Node) -> list[Finding]:
        tx, visible = self.tx, self.visible
        lost = {key: tasks for key, tasks in _serving_tasks(tx, node).items() if visible.service(key)}
        self.budget -= _NODE_COST + sum(map(len, lost.values()))
        quorum = _quorum(self.voters, {node.id})
        found = [quorum, *_data(visible, node, self.now, has_backup=cluster_plan(tx) is not None)]
        for name, node_ids in self.unbound.items():
            if node.id in node_ids:
                found.append(_unbound(name, "has no home, and no copy"))
        unspread = _unspread(tx, self.rehearsal, node, lost)
        with self.rehearsal.without([node], has_quorum=not quorum.is_problem):
            costs = [cost for key, tasks in lost.items() if (cost := _cost(tx, key, tasks, quorum, visible))]
        if unspread:  # one advice takes the place of these services' interruptions
            costs = [cost for cost in costs if cost.code is not Code.INTERRUPTION or cost.services[0] not in unspread]
            found.append(_advice_to_rebalance(unspread))
        return [*_joined(costs), *found]


def _zones(nodes: Sequence[Node]) -> dict[str, list[Node]]:
    """Return the nodes of each zone whose loss differs from that of one node, and from that of the whole cluster."""
    zones: dict[str, list[Node]] = {}
    for node in sorted(filter(zone_of, nodes), key=zone_of):
        zones.setdefault(zone_of(node), []).append(node)
    return {name: own for name, own in zones.items() if 1 < len(own) < len(nodes)}


def _loss_of_zone(
    tx: Transaction, rehearsal: Rehearsal, nodes: Sequence[Node], voters: Mapping[str, bool], own: View
) -> list[Finding]:
    lost = {key: tasks for key, tasks in _serving_tasks(tx, *nodes).items() if own.service(key)}
    quorum = _quorum(voters, {node.id for node in nodes})
    if quorum.is_problem:
        quorum = replace(quorum, remedy="put the managers into three zones", command="")
    copied = [volume for node in nodes for volume in homed_on(own, node.id) if _newest_copy(tx, volume).at]
    with rehearsal.without(nodes, has_quorum=not quorum.is_problem):
        costs = [cost for key, tasks in lost.items() if (cost := _cost(tx, key, tasks, quorum, tx))]
        uncopied = sorted(volume.spec.name for volume in copied if not _newest_copy(tx, volume).at)
    remedy = "give it a backup, or a standby copy in another zone"
    data = (_gap(Code.DATA_LOSS, f"volume {name} has no copy outside the zone", remedy, "") for name in uncopied)
    # Only a further zone closes these gaps, and `status --strict` must not demand one.
    notes = (replace(item, severity=Severity.NOTE) for item in (*_joined(costs), quorum))
    return [*notes, *data]


def _missing_zones(nodes: Sequence[Node]) -> Iterator[Finding]:
    far = {hostname_of(node): node.description.far_nodes for node in nodes if node.description and not zone_of(node)}
    trips = [(time, name, other) for name, times in far.items() for other, time in times.items()]
    if trips:
        time, name, other = max(trips)
        message = f"{name} is {time // MILLISECOND} ms from {other}, and sends its clients to far tasks too"
        command = f"pyswarm node update --label-add {ZONE}=NAME {name}"
        yield Finding(Code.ZONES, Severity.NOTE, message, "give each node the zone of its place", command=command)


def _precautions(view: View, now: int) -> Iterator[Finding]:
    yield from _missing_notifiers(view)
    yield from _cluster_backup(view, now)
    yield from _unfinished_upgrade(view)
    if view.cluster is not None and view.cluster.spec.log_limit is None:
        command = "pyswarm update --log-limit 50m"
        yield _gap(Code.LOG_LIMIT, "logs can fill the disks", "limit those of new tasks", command)


def _open_databases(view: View) -> Iterator[Finding]:
    """Yield a warning for each port of a database or cache that is open although nobody has named an address."""
    for spec in sorted((service.spec for service in view.services()), key=lambda spec: spec.name):
        for port in ports_of(spec):
            if not port.host_ip and is_database_port(spec.task.container.image, port.target_port):
                message = f"{spec.name} is a database or cache, and its port {port.target_port} is open to other hosts"
                remedy = f"publish it on {LOOPBACK} to close it, or on {ANY_IPV4} to keep it open"
                yield _gap(Code.OPEN_DATABASE, message, remedy, "")


def _ways_to_fail_over(view: View, nodes: Sequence[Node]) -> Iterator[Finding]:
    """Yield notes about the arrangements that only the user can make. A single node has no use for them."""
    if len(nodes) < 2:
        return
    services = list(view.services())
    if pinned := sorted(service.spec.name for service in services if _is_single_with_volume(view, service)):
        message = f"no other node can take over {_listed(pinned)}"
        yield Finding(Code.FAILOVER, Severity.NOTE, message, f"for a database that fails over, see {_GUIDE}")
    if any(settings_of(service.spec).routes for service in services):
        message = "if DNS names the nodes themselves, visitors wait at one that has failed"
        remedy = f"let a load balancer ask {HEALTH_PATH}; see {_GUIDE}"
        yield Finding(Code.FAILOVER, Severity.NOTE, message, remedy)


def _is_single_with_volume(view: View, service: Service) -> bool:
    tasks = [task for task in view.tasks_of_service(service.id) if _is_serving(task)]
    return len(tasks) == 1 and not members.quorum_of(service) and _pinned(view, tasks) is not None


def _missing_notifiers(view: View) -> Iterator[Finding]:
    has_receiver = any(not (notifier.spec.is_heartbeat or notifier.spec.team) for notifier in view.all(Notifier))
    has_heartbeat = any(notifier.spec.is_heartbeat for notifier in view.all(Notifier))
    if not has_receiver:
        command = "pyswarm notify add NAME -"
        yield _gap(Code.NOTIFIER, "nobody gets a message about a problem", "add a receiver", command)
    if not has_heartbeat:
        command = "pyswarm notify add --heartbeat NAME -"
        yield _gap(Code.NOTIFIER, "nobody notices if the whole cluster is down", "add a heartbeat", command)


def _cluster_backup(view: View, now: int) -> Iterator[Finding]:
    planned = cluster_plan(view)
    if planned is None:
        yield _gap(Code.BACKUP, "the cluster does not back itself up", *_backups(view, "pyswarm update"))
        return
    target, _ = planned
    backup = target.cluster_backup
    if backup.hostname:
        remedy = "use a target on another machine, such as S3 or SFTP"
        yield _gap(Code.BACKUP, f"the cluster's own backup is on {backup.hostname} itself", remedy, _NO_TARGET.command)
    elif backup.data_at:
        yield Finding(Code.BACKUP, Severity.NOTE, f"the cluster's own backup is {age_of(now - backup.data_at)} old")


def _unfinished_upgrade(view: View) -> Iterator[Finding]:
    if view.cluster is not None and FORMER_HEARTBEAT in view.cluster.spec.labels:
        message = "an upgrade has not ended, so a failed node is noticed late"
        yield _gap(Code.VERSIONS, message, "if it was interrupted, repeat it", "pyswarm node upgrade")
    for node in view.nodes():
        if FORMER_AVAILABILITY in node.spec.labels and node.spec.availability is Availability.DRAIN:
            message = f"an upgrade has drained {hostname_of(node)}"
            yield _gap(Code.VERSIONS, message, "if it was interrupted, this reactivates it", "pyswarm node upgrade")


def _first_backup(view: View, volume: Volume) -> Remedy:
    name = volume.spec.name
    if volume_settings_of(volume.labels).backup is not None:
        return Remedy("no scheduled backup counts yet. To see why", f"pyswarm volume inspect --pretty {name}")
    return _backups(view, "pyswarm volume update", name)


def _backups(view: View, command: str, name: str = "") -> Remedy:
    """Return how to schedule backups with `command`."""
    target = min((target.spec.name for target in view.all(BackupTarget)), default="")
    plan = f"{command} --backup '{target} every=1h keep=24h,7d,4w' {name}".strip()
    return Remedy("schedule backups", plan) if target else _NO_TARGET


def _quorum(voters: Mapping[str, bool], lost_ids: Collection[str]) -> Finding:
    if sum(is_reachable for key, is_reachable in voters.items() if key not in lost_ids) > len(voters) // 2:
        return Finding(Code.QUORUM, Severity.NOTE, "the quorum holds")
    remedy = Remedy("keep three managers", "pyswarm node add --role manager root@HOST")
    if len(voters) > 2:
        remedy = Remedy("start or replace the managers that cannot be reached", "pyswarm node ls --filter role=manager")
    return _gap(Code.QUORUM, "the quorum is lost: no task is replaced, and nothing can be changed", *remedy)


def _data(view: View, node: Node, now: int, has_backup: bool) -> Iterator[Finding]:
    for volume in sorted(homed_on(view, node.id), key=lambda volume: volume.spec.name):
        name = volume.spec.name
        if not policy_of(view, volume.labels).waits:
            command = f"pyswarm volume update --placement pin {name}"
            yield _gap(Code.DATA_LOSS, f"tasks start without the data of volume {name}", "let them wait", command)
        copy = _newest_copy(view, volume)
        if copy.at:
            kind = "standby copy" if copy.is_standby else "backup"
            message = f"volume {name} has a {kind} that is {age_of(now - copy.at)} old"
            yield Finding(Code.DATA_LOSS, Severity.NOTE, message)
        elif service := members.service_of(view, volume):
            yield _of_replicated(view, service, volume)
        else:
            yield _gap(Code.DATA_LOSS, f"volume {name} has no copy", *_first_backup(view, volume))
    for folder in folders_on(view, node.id):
        remedy = "keep its data in a named volume, which can have backups. To see its services"
        yield _gap(Code.DATA_LOSS, f"the folder {folder} has no copy", remedy, "pyswarm path ls")
    images = sorted(engine_name(reference_of(image.spec)) for image in last_copies_on(view, node.id))
    if images and not has_backup:
        yield _gap(Code.DATA_LOSS, f"these images have no copy: {_listed(images)}", "add a node", _ADD_NODE)


def _of_replicated(view: View, service: Service, volume: Volume) -> Finding:
    """Return a note about a member's volume without a copy. For the first one, ask for the service's only backup."""
    name = volume.spec.name
    message = f"volume {name} belongs to one of the members of {service.spec.name}"
    volumes = all_volumes(view, service) or [volume]
    has_backups = any(volume_settings_of(each.labels).backup for each in volumes)
    first_undecided = next((each.id for each in volumes if BACKUP not in each.labels), "")
    if has_backups or volume.id != first_undecided:
        return Finding(Code.DATA_LOSS, Severity.NOTE, message)
    return _gap(Code.DATA_LOSS, f"{message}, but no member has backups", *_backups(view, "pyswarm volume update", name))


def _unbound(name: str, state: str) -> Finding:
    """Return a note, because no command gives a home to, for example, the volume of a global service."""
    remedy = "only a volume with a home can have backups. To see its nodes and services"
    return Finding(Code.DATA_LOSS, Severity.NOTE, f"volume {name} {state}", remedy, command="pyswarm volume ls --all")


class _Copy(NamedTuple):
    """A backup or a standby copy of a volume."""

    at: int = 0
    """The time (ns) of its data; 0 if there is no copy."""
    is_standby: bool = False


def _newest_copy(view: View, volume: Volume) -> _Copy:
    """Return the newest copy that can be used without the home."""
    standbys = [(node, copy) for node, copy in standby_copies(view, volume.spec.name) if node.id != volume.node_id]
    copies = [_Copy(copy.at, is_standby=True) for node, copy in standbys if node.status.state is not NodeState.DOWN]
    if volume.snapshots and volume.backup.data_at:
        is_unread = backup_state(volume) is BackupState.UNREADABLE
        copies.append(_Copy(volume.backup_check.read_at if is_unread else volume.backup.data_at))
    return max(copies, default=_Copy())


def _serving_tasks(view: View, *nodes: Node) -> dict[str, list[Task]]:
    """Return the nodes' live tasks by the id of their service, without jobs and sidecars."""
    found: dict[str, list[Task]] = {}
    for node in nodes:
        for task in filter(_is_serving, view.tasks_of_node(node.id)):
            found.setdefault(task.service_id, []).append(task)
    return found


def _is_serving(task: Task) -> bool:
    return is_live(task) and task.job_iteration is None and task.main is None and not task.replaces


def _unspread(view: View, rehearsal: Rehearsal, node: Node, lost: Mapping[str, Sequence[Task]]) -> list[str]:
    """Return the names of the services that have all their replicas on the node, although another node has room."""
    services = filter(None, map(view.service, lost))
    movable = [service for service in services if _has_only_movable_replicas_on(view, service, node)]
    if not movable:
        return []
    with rehearsal.without([node], has_quorum=True):
        return sorted(service.spec.name for service in movable if _rebalance_targets(view, service) - {node.id})


def _has_only_movable_replicas_on(view: View, service: Service, node: Node) -> bool:
    """Return whether the service has several replicas, all on the node, and `service rebalance` may move them."""
    if is_router(service.spec.task) or node.spec.availability is not Availability.ACTIVE:
        return False
    live = [task for task in view.tasks_of_service(service.id) if is_live(task)]
    slots = {task.slot for task in live}
    if len(slots) < 2 or any(task.node_id != node.id or task.volumes for task in live):
        return False
    if any(group_bindings(view, service, slot) for slot in slots):
        return False
    return not any(unbound_data(view, member) for member in members_of(view, service))


def _rebalance_targets(view: View, service: Service) -> set[str]:
    """Return the ids of the nodes with the service's live tasks, except those to which a rebalance moves nothing."""
    live = filter(is_live, view.tasks_of_service(service.id))
    assigned = {task.node_id for task in live if task.status.state >= TaskState.ASSIGNED}
    return {node_id for node_id in assigned if not is_last_choice(view.node(node_id))}


def _advice_to_rebalance(names: Sequence[str]) -> Finding:
    message = f"all replicas of {_listed(names)} would stop at once, although other nodes have room"
    found = _gap(Code.INTERRUPTION, message, "spread them", f"pyswarm service rebalance {' '.join(names)}")
    return replace(found, services=tuple(names))


def _cost(view: View, service_id: str, lost: Sequence[Task], quorum: Finding, own: View) -> Finding | None:
    """Return what happens to a service. `view` has the state after the loss of the tasks `lost`."""
    service = view.service(service_id)
    if service is None or is_sidecar(service):
        return None
    if members.quorum_of(service):
        return cost_of_loss(view, service)
    slots = (view.tasks_of_slot(service_id, task.slot) for task in lost if task.slot)
    next_tasks = [task for slot in slots for task in slot if is_live(task) and task.status.state < TaskState.RUNNING]
    moved = sum(task.status.state >= TaskState.ASSIGNED and task.node_id != lost[0].node_id for task in next_tasks)
    has_others = any(condition_of(view, task) in RUNS for task in view.tasks_of_service(service_id))
    name = service.spec.name
    if has_others and (moved >= len(lost) or not lost[0].slot):
        return None
    if moved >= len(lost):
        remedy, command = _second_task(view, service)
        return Finding(Code.INTERRUPTION, Severity.NOTE, "", remedy, command=command, services=(name,))
    waiting = [task for task in next_tasks if task.status.state < TaskState.ASSIGNED]
    cause = _pinned(own, lost) or (
        replace(quorum, message="") if quorum.is_problem else _why_unreplaced(view, service, lost, waiting)
    )
    return replace(cause, code=Code.FEWER_TASKS if has_others or moved else Code.OUTAGE, services=(name,))


def _second_task(view: View, service: Service) -> Remedy:
    """Advise a second task only for a web server without data. Others, such as Redis, may have theirs in memory."""
    words = "to avoid this, run a second task on another node"
    if is_router(service.spec.task):
        return Remedy(words, "pyswarm router update --global")
    has_data = any(mount.writes and mount.is_local and not mount.is_cache for mount in data_mounts(view, service))
    routes = settings_of(service.spec).routes
    if has_data or not routes:
        return Remedy("")
    if not all(route.sticky for route in routes):
        words += ", if the program shares its sessions between tasks or its routes get `sticky: true`"
    return Remedy(words, "pyswarm service scale NAME=2")


def _pinned(view: View, lost: Sequence[Task]) -> Finding | None:
    """Return a finding about the first volume for which the replacements of the lost tasks would wait."""
    for task in lost:
        for volume in _volumes_of_group(view, task):
            if policy_of(view, volume.labels).waits:
                return _wait_for_volume(view, volume)
    return None


def _volumes_of_group(view: View, task: Task) -> Iterator[Volume]:
    for member in (task, *tasks_beside(view, task)):
        for claim in member.volumes:
            if volume := view.get(Volume, claim.volume_id):
                yield volume


def _wait_for_volume(view: View, volume: Volume) -> Finding:
    name = volume.spec.name
    message = f"it waits for the volume {name}"
    copy = _newest_copy(view, volume)
    if not copy.at:
        return _gap(Code.OUTAGE, message, *_first_backup(view, volume))
    node_count, _ = view.size()
    if node_count <= 1:
        command = "pyswarm recover --ssh root@HOST --credentials FILE URL"
    elif copy.is_standby:
        command = f"pyswarm volume restore --node-is-off --from standby {name}"
    else:
        command = f"pyswarm volume restore --node-is-off {name}"
    advice = "if the node does not come back"
    if node_count > 1 and [node.id for node in view.nodes() if node.role is Role.MANAGER] == [volume.node_id]:
        advice += ", restore the manager from the cluster's backup, and then"
    return Finding(Code.OUTAGE, Severity.NOTE, message, advice, command=command, replaces_data=True)


def _why_unreplaced(view: View, service: Service, lost: Sequence[Task], waiting: Sequence[Task]) -> Finding:
    if not lost[0].slot:
        return _gap(Code.OUTAGE, "no other node runs this global service", "add a node that suits it", _ADD_NODE)
    if waiting:
        return _gap(Code.OUTAGE, main_reason(waiting), "add a node that suits it", _ADD_NODE)
    if any(is_live(view.task(task.id) or task) for task in lost):
        return _gap(Code.OUTAGE, "no other node has its paths", "to see them", "pyswarm path ls")
    command = f"pyswarm service update --restart-condition any {service.spec.name}"
    return _gap(Code.OUTAGE, "its restart policy does not replace tasks", "change the policy", command)


def _joined(costs: Sequence[Finding]) -> Iterator[Finding]:
    """Yield one finding for the services with the same cost and cause. The `message` of each cost is its cause."""
    groups: dict[Finding, list[str]] = {}
    for cost in costs:
        groups.setdefault(replace(cost, services=()), []).extend(cost.services)
    for cost, names in groups.items():
        names.sort()
        one = len(names) == 1
        effect = {
            Code.OUTAGE: f"{'stays' if one else 'stay'} down",
            Code.FEWER_TASKS: f"{'runs' if one else 'run'} with fewer tasks",
            Code.INTERRUPTION: "is down until it has started elsewhere"
            if one
            else "are down until they have started elsewhere",
        }[cost.code]
        message = ": ".join(filter(None, (f"{_listed(names)} {effect}", cost.message)))
        yield replace(
            cost, message=message, command=cost.command.replace("NAME=", f"{names[0]}="), services=tuple(names)
        )
    if not any(cost.code is Code.OUTAGE for cost in costs):
        yield Finding(Code.OUTAGE, Severity.NOTE, "no service stays down")


def _gap(code: Code, message: str, remedy: str, command: str) -> Finding:
    return Finding(code, Severity.WARNING, message, remedy, command=command)


def _listed(names: Sequence[str]) -> str:
    return shortened(", ".join(names), _LONGEST_LIST)
