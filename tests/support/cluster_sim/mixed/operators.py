"""Random actions of the users who look after nodes and volumes. They go on despite warnings, but force nothing."""

from contextlib import suppress
from dataclasses import replace

from core.errors import FailedPrecondition
from core.model import Availability, Node, NodeSpec, Role, ServiceMode, UpdateOrder, Volume, VolumeAction, VolumeCommand
from core.settings.volumes import MOVE_ON_DRAIN
from manager.storage.volumes import commands
from manager.transactions.nodes import update_node
from tests.support.cluster_sim.mixed.announcements import Announcements
from tests.support.cluster_sim.mixed.specs import MIGRATION, SIDECAR, stops_first
from tests.support.cluster_sim.mixed.world import MixedWorld

OF_NODES = ("drain", "drain", "change_label", "change_role", "restore_nodes", "rebalance", "rebalance", "add_node")
OF_VOLUMES = ("move_volume", "back_up") * 2


class Operators:
    def __init__(self, world: MixedWorld, announcements: Announcements) -> None:
        self._world = world
        self._cluster = world.cluster
        self._rng = world.choices
        self._story = world.story
        self._announcements = announcements

    def drain(self) -> None:
        node = self._pick_node()
        moves = {MOVE_ON_DRAIN: "true"} if self._rng.random() < 0.4 else {}
        self._story.tell(f"user: drain {node.id}{' --move-volumes' if moves else ''}")
        self._update(node, replace(node.spec, availability=Availability.DRAIN, labels={**node.spec.labels, **moves}))

    def change_label(self) -> None:
        node = self._pick_node()
        disk = "hdd" if node.spec.labels["disk"] == "ssd" else "ssd"
        self._story.tell(f"user: label {node.id} disk={disk}")
        self._update(node, replace(node.spec, labels={**node.spec.labels, "disk": disk}))

    def change_role(self) -> None:
        node = self._pick_node()
        role = Role.MANAGER if node.role is Role.WORKER else Role.WORKER
        self._story.tell(f"user: make {node.id} a {role.name.lower()}")
        self._update(node, replace(node.spec, role=role))

    def restore_nodes(self) -> None:
        for node in map(self._cluster.node, self._world.agents):
            usual = self._world.usual_spec(node.id)
            if node.spec != usual:
                self._story.tell(f"user: undo the changes of {node.id}")
                self._update(node, usual)
                self._announcements.withdraw(node.id)

    def add_node(self) -> None:
        """Add a server and rebalance, as the manual advises."""
        self._story.tell("user: add a node with one CPU")
        self._world.add_node_with(1)
        self.rebalance()

    def rebalance(self) -> None:
        """Like `service rebalance --all`. Of the stop-first services, only the migration may get `--start-first`."""
        starts_first = self._rng.random() < 0.3
        self._story.tell(f"user: rebalance{' --start-first' if starts_first else ''}")
        for service in sorted(self._cluster.store.services(), key=lambda service: service.id):
            spec = service.spec
            if service.release is None or spec.mode is not ServiceMode.REPLICATED or spec.name == SIDECAR:
                continue
            overlaps = not stops_first(spec) or (starts_first and spec.name == MIGRATION)
            self._announcements.record_rebalance(spec.name, overlaps)
            with suppress(FailedPrecondition):  # the service is being updated
                self._cluster.rebalance(service.id, 1, UpdateOrder.START_FIRST if overlaps else UpdateOrder.STOP_FIRST)

    def move_volume(self) -> None:
        self._command(VolumeAction.MOVE)

    def back_up(self) -> None:
        self._command(VolumeAction.BACKUP)

    def _command(self, action: VolumeAction) -> None:
        cluster = self._cluster
        name = self._rng.choice(sorted(volume.spec.name for volume in cluster.store.all(Volume)))
        self._story.tell(f"user: volume {action.name.lower()} {name}")
        cluster.write(lambda tx: commands.apply(tx, VolumeCommand(action, name), cluster.new_id(), cluster.now))

    def _pick_node(self) -> Node:
        return self._cluster.node(self._rng.choice(list(self._world.agents)))

    def _update(self, node: Node, spec: NodeSpec) -> None:
        warnings = self._announcements.warnings_about(replace(node, spec=spec))
        self._cluster.write(lambda tx: update_node(tx, node.id, node.meta.version, spec, ()))
        self._announcements.record(node.id, warnings)
        for _, message in dict.fromkeys(warnings):
            self._story.tell(f"warning: {message}")
        if spec.role is not node.role:
            self._cluster.change_node(node.id, role=spec.role)  # the node has got its new certificate
