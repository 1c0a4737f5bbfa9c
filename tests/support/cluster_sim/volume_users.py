"""Random actions of users whose services have volumes. A service has the same volumes each time it is deployed."""

import re
from collections.abc import Mapping
from dataclasses import replace

from core.errors import AlreadyExists, FailedPrecondition, NotFound
from core.model import (
    Availability,
    BackupTarget,
    BackupTargetSpec,
    Mount,
    MountType,
    Node,
    NodeState,
    SecretSpec,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateOrder,
    Volume,
    VolumeAction,
    VolumeCommand,
    VolumeOptions,
)
from core.model.volumes import STANDBY
from core.settings.volumes import BACKUP, BACKUP_MODE, MOVE_ON_DRAIN, PLACEMENT, SHARING, BackupMode, Policy, Sharing
from core.settings.volumes import STANDBY as STANDBY_LABEL
from manager.rules.update_order import ORDERED
from manager.state.store import Transaction
from manager.storage.volumes import commands
from manager.transactions import secrets_and_configs
from manager.validation import validate_service_spec
from tests.support.cluster_sim import images
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.users import Users
from tests.support.cluster_sim.volume_jobs import LOCAL_FOLDER
from tests.support.cluster_sim.volume_rules import SOMETIMES_BOUND
from tests.support.cluster_sim.world import World
from tests.support.memory.small_cluster import spec

SERVICES = {
    "db": (1, ("data", "log")),
    "slots": (4, ("slot-{{.Task.Slot}}",)),
    "app": (3, ("files",)),
    "worker": (1, ("files",)),
    "blog": (1, ("",)),
    "proxy": (3, (SOMETIMES_BOUND,)),
    "reader": (2, (SOMETIMES_BOUND,)),
    "stateless": (4, ()),
}
"""The highest number of replicas of each service, and its volumes. Only `reader` may have any mode, or mount its
volume read-only."""
_TARGETS = {"offsite": "/backups", "local": LOCAL_FOLDER}
_ADVICE = re.compile(
    r"`pyswarm volume (forget|adopt|move|restore) ([\w.-]+)"
    r"(?: --to ([\w-]+)| --from (\w+)| --node ([\w-]+) --copy ([\w-]+))?"
)


class VolumeUsers(Users):
    ACTS = (
        *("deploy", "scale", "change_tasks", "change_options", "roll_back", "resume", "rebalance", "remove"),
        *("drain", "activate", "move", "cancel", "set_policy", "schedule_copies", "back_up", "restore", "promote"),
        *("adopt", "forget", "remove_volume", "remove_copy", "remove_on_node", "redeploy"),
    )

    def __init__(self, world: World) -> None:
        super().__init__(world.cluster, world.rng)
        self._world = world
        # With the policy `prefer`, the volumes of start-first services are not bound. So a run has only one of both.
        self._prefers = self._rng.random() < 0.4
        self._policies = [Policy.PIN, Policy.MOVE, *([Policy.PREFER] * 2 if self._prefers else [])]
        self._cluster.write(self._set_up)

    def _set_up(self, tx: Transaction) -> None:
        default = replace(tx.cluster.spec, volume_placement=self._rng.choice(self._policies).value)
        tx.update(replace(tx.cluster, spec=default))
        secrets_and_configs.create(tx, "keys", SecretSpec("keys", data=b"RESTIC_PASSWORD=secret"))
        for name, url in _TARGETS.items():
            tx.create(BackupTarget(name, spec=BackupTargetSpec(name, url=url, secret="keys")))

    # Services

    def deploy(self) -> None:
        name = self._rng.choice(list(SERVICES))
        most = SERVICES[name][0]
        is_ordered = most > 1 and self._rng.random() < 0.6
        replicas = self._rng.randint(1, most)
        made = replace(spec(name=name), labels={ORDERED: str(is_ordered)})
        if name == "reader":
            made = spec(None, name=name, mode=self._rng.choice(list(ServiceMode)))
        size = {
            ServiceMode.REPLICATED: {"replicas": replicas},
            ServiceMode.REPLICATED_JOB: {"total_completions": replicas},
        }
        made = self._with_configs(replace(made, task=self._task_of(name, made.mode), **size.get(made.mode, {})))
        validate_service_spec(made)
        self._ask(lambda: self._cluster.create(made))

    def redeploy(self) -> None:
        """Remove a service, and create it again while its containers still stop."""
        if service := self._pick():
            self._cluster.remove_service(service.id)
            self._ask(lambda: self._cluster.create(service.spec))

    def scale(self) -> None:
        if (service := self._pick()) and service.spec.mode is ServiceMode.REPLICATED:
            most = SERVICES[service.spec.name][0]
            self._update(service, replace(service.spec, replicas=self._rng.choice([1, *range(most + 1)])))

    def change_tasks(self) -> None:
        """Change the task spec, or only the settings of its volumes."""
        if service := self._pick():
            old = service.spec.task
            task = replace(self._task_of(service.spec.name, service.spec.mode), force_update=service.spec_version)
            if self._rng.random() < 0.2:
                task = replace(old, container=replace(old.container, mounts=task.container.mounts))
            self._update(service, replace(service.spec, task=task))

    def change_options(self) -> None:
        if service := self._pick():
            self._update(service, self._with_configs(service.spec))

    def _satisfiable_task(self, service: Service) -> TaskSpec:
        task = super()._satisfiable_task(service)
        return replace(task, container=replace(task.container, mounts=service.spec.task.container.mounts))

    def _task_of(self, name: str, mode: ServiceMode) -> TaskSpec:
        rng = self._rng
        task = self._task(mode) if rng.random() < 0.3 else spec(image=rng.choice(images.GOOD)).task
        if name == "app" and task.placement is not None:  # a limit would ask for a volume on each node
            task = replace(task, placement=replace(task.placement, max_replicas=0))
        mounts = tuple(
            Mount(MountType.VOLUME, source, f"/{number}", volume=VolumeOptions(labels=self._settings(source)))
            for number, source in enumerate(SERVICES[name][1])
        )
        if name == "reader" and rng.random() < 0.5:
            mounts = tuple(replace(mount, read_only=True) for mount in mounts)
        return replace(task, container=replace(task.container, mounts=mounts, secrets=()))

    def _with_configs(self, wanted: ServiceSpec) -> ServiceSpec:
        if wanted.mode.is_job:
            return wanted
        configs = self._configs()
        if self._prefers and SOMETIMES_BOUND not in SERVICES[wanted.name][1]:
            configs["update"] = replace(configs["update"], order=UpdateOrder.STOP_FIRST)
        return replace(wanted, **configs)

    def _settings(self, name: str) -> dict[str, str]:
        rng = self._rng
        if not name:
            return {}
        if name == SOMETIMES_BOUND:
            return {PLACEMENT: rng.choice(list(Policy)).value, SHARING: rng.choice(list(Sharing)).value}
        return {PLACEMENT: rng.choice(self._policies).value} if rng.random() < 0.7 else {}

    # Nodes

    def drain(self) -> None:
        moves = {MOVE_ON_DRAIN: "true"} if self._rng.random() < 0.5 else {}
        self._set_node(self._node(), Availability.DRAIN, moves)

    def activate(self) -> None:
        for node in list(self._cluster.store.nodes()):
            if node.spec.availability is not Availability.ACTIVE:
                self._set_node(node, Availability.ACTIVE, {})

    def _set_node(self, node: Node, availability: Availability, labels: Mapping[str, str]) -> None:
        kept = {key: value for key, value in node.spec.labels.items() if key != MOVE_ON_DRAIN}
        wanted = replace(node.spec, availability=availability, labels={**kept, **labels})
        self._put_node(replace(node, spec=wanted))

    def _put_node(self, node: Node) -> None:
        self._cluster.put_node(node)

    def _node(self) -> Node:
        return self._rng.choice(sorted(self._cluster.store.nodes(), key=lambda node: node.id))

    def _node_or_any(self) -> str:
        return self._node().id if self._rng.random() < 0.5 else ""

    # Volumes

    def move(self) -> None:
        self._command(VolumeAction.MOVE, self._name(), node=self._node_or_any())

    def cancel(self) -> None:
        busy = [volume for volume in self._volumes() if volume.transfer and volume.transfer.is_active]
        self._command(VolumeAction.CANCEL, self._name(busy))

    def set_policy(self) -> None:
        name = self._name()
        self._command(VolumeAction.UPDATE, name, labels=self._settings(name), removed_labels=(PLACEMENT, SHARING))

    def schedule_copies(self) -> None:
        mode = self._rng.choice(list(BackupMode)).value
        times = self._rng.choice(["every=30s", "cron=10,40 * * * * * timezone=Europe/Berlin"])
        target = self._rng.choice(["offsite", "offsite", "local"])
        labels = {BACKUP: f"{target} {times}", BACKUP_MODE: mode, STANDBY_LABEL: "20s"}
        for name in SERVICES["db"][1] if self._rng.random() < 0.3 else [self._name()]:
            self._command(VolumeAction.UPDATE, name, labels=labels)

    def back_up(self) -> None:
        self._command(VolumeAction.BACKUP, self._name([volume for volume in self._volumes() if volume.backup.place]))

    def restore(self) -> None:
        name = self._name([volume for volume in self._volumes() if volume.snapshots])
        new_name = "trial" if self._rng.random() < 0.2 else ""
        self._command(VolumeAction.RESTORE, name, node=self._node_or_any(), new_name=new_name)

    def promote(self) -> None:
        name = self._name([volume for volume in self._volumes() if volume.standby.data_at])
        self._command(VolumeAction.RESTORE, name, snapshot=STANDBY)

    def adopt(self) -> None:
        self._command(VolumeAction.ADOPT, self._name(), node=self._node().id)

    def forget(self) -> None:
        self._command(VolumeAction.FORGET, self._name())

    def remove_volume(self) -> None:
        self._command(VolumeAction.REMOVE, self._name(), force=self._rng.random() < 0.5)

    def remove_copy(self) -> None:
        node = self._node()
        if node.volumes is not None and node.volumes.copies:
            copy = self._rng.choice(node.volumes.copies)
            self._command(VolumeAction.REMOVE, copy.name, node=node.id, copy_id=copy.id)

    def remove_on_node(self) -> None:
        """Remove a volume and its containers with `docker`, on pyswarm's socket or on that of the engine."""
        name = self._name()
        nodes = (agent.volumes for agent in self._world.agents.values() if name in agent.volumes.disk.volumes)
        node = next((node for node in nodes if (home := node.home(name)) and home.is_installed and home.has_data), None)
        if node is None:
            return
        for task in node.users(name):
            node.agent.exit(task.id, "its container was removed")
        if self._rng.random() < 0.5:
            node.disk.removed[name] = node.disk.volumes[name].marker
            self._world.volume_rules.reset(name)
        node.disk.delete_volume(name)
        node.check_soon()

    def follow_advice(self) -> None:
        """For each task that waits for its data, try the commands that its error suggests until one is accepted."""
        for task in sorted(filter(is_live, self._cluster.store.tasks()), key=lambda task: task.id):
            for found in _ADVICE.finditer(task.status.err):
                action, name = VolumeAction[found[1].upper()], found[2]
                node = (found[5] or self._node_with(name)) if action is VolumeAction.ADOPT else found[3] or ""
                if self._command(action, name, node=node, snapshot=found[4] or "", copy_id=found[6] or ""):
                    break
                if found[4]:  # `forget` is refused while the standby copy exists
                    self._remove_standby(name)

    def end_copies(self) -> None:
        """End the backups and standby copies. Backups in the mode `stop` replace tasks again and again."""
        for volume in self._volumes():
            self._command(VolumeAction.UPDATE, volume.spec.name, removed_labels=(BACKUP, STANDBY_LABEL))

    def _remove_standby(self, name: str) -> None:
        for node in list(self._cluster.store.nodes()):
            self._command(VolumeAction.REMOVE, name, node=node.id, copy_id=STANDBY)

    def _node_with(self, name: str) -> str:
        return next(node.id for node in self._cluster.store.nodes() if node.volumes and node.volumes.named(name))

    def _volumes(self) -> list[Volume]:
        return sorted(self._cluster.store.all(Volume), key=lambda volume: volume.id)

    def _name(self, preferred: list[Volume] | None = None) -> str:
        volumes = preferred or self._volumes()
        return self._rng.choice(volumes).spec.name if volumes else "data"

    def _command(self, action: VolumeAction, name: str, **fields: object) -> bool:
        """Return whether the command was accepted. A user may wrongly declare a node off that has only been cut off."""
        cluster = self._cluster
        volume = cluster.store.named(Volume, name)
        home = cluster.store.node(volume.node_id) if volume else None
        is_down = home is not None and home.status.state is NodeState.DOWN
        command = VolumeCommand(action, name, node_is_off=self._rng.random() < (0.5 if is_down else 0.05), **fields)
        try:
            cluster.write(lambda tx: commands.apply(tx, command, cluster.new_id(), cluster.now))
        except AlreadyExists, FailedPrecondition, NotFound:
            return False
        cluster.settle()
        return True
