"""The simulation of a cluster whose services use stored images, and its rules.

- Every image that a service, its previous spec or an unfinished task uses stays in the store.
- The leader drops a complete copy only if three others are on nodes that are up.
- After the failures, every image that still has a copy gets three, and the holders really have the blobs.
- A holder that stays up, but never reports, does not keep a new image from getting three copies.
- When nothing uses an image, the clean-up empties all disks.

`image_agent` checks that a node gets tickets only for what it holds or runs, and gets them before its tasks.
"""

from contextlib import suppress
from dataclasses import replace
from random import Random

from core.docker.images import images_of, reference_of
from core.errors import FailedPrecondition
from core.model import Image, ImageSpec, NodeState, ServiceMode, TaskSpec, TaskState
from manager.images import catalog
from manager.images.node_orders import ImageChanges
from manager.state.store import Commit, EventKind, View
from tests.support.cluster_sim.failures import Failures, end_failures
from tests.support.cluster_sim.image_agent import ImageAgent
from tests.support.cluster_sim.run import Simulation
from tests.support.cluster_sim.users import Users
from tests.support.cluster_sim.world import World
from tests.support.memory.stored_images import image_spec

COPIES = 3
NAMES = ("web", "api")
BUILDS = 6


class ImageUsers(Users):
    """Also pushes and removes images, and damages the nodes' disks."""

    IMAGE_ACTS = ("push", "prune", "remove_image", "damage_blob", "fill_disk")

    def __init__(self, world: World) -> None:
        super().__init__(world.cluster, world.rng)
        self._world = world

    def push(self, spec: ImageSpec | None = None) -> None:
        """Upload an image to a node. The push is finished at once, even if the node fails before its first report."""
        spec = spec or image_spec(self._rng.choice(NAMES), self._rng.randrange(BUILDS))
        if agents := [agent for agent in self._agents() if agent.connected and not agent.is_full]:
            agent, cluster = self._rng.choice(agents), self._cluster
            agent.uploads |= {blob.digest for blob in spec.blobs}
            agent.blobs |= agent.uploads
            made_id = cluster.new_id()
            found = cluster.write(
                lambda tx: catalog.add_image(tx, made_id, made_id.encode(), spec, agent.id, cluster.now)
            )
            cluster.write(lambda tx: catalog.tag_image(tx, found, "latest", {}, cluster.now))

    def prune(self) -> None:
        kept = self._rng.randrange(3)
        self._cluster.write(lambda tx: catalog.prune_images(tx, self._cluster.now, 0, kept, with_pushed_tags=True))

    def remove_image(self) -> None:
        if image := self._pick_image():
            with suppress(FailedPrecondition):
                self._cluster.write(lambda tx: catalog.remove_image(tx, image.id))

    def damage_blob(self) -> None:
        agent = self._rng.choice(self._agents())
        if stored := sorted(agent.blobs - agent.uploads):
            agent.blobs.remove(self._rng.choice(stored))
            agent.reconcile()

    def fill_disk(self) -> None:
        agent = self._rng.choice(self._agents())
        agent.is_full = not agent.is_full

    def _agents(self) -> list[ImageAgent]:
        return [agent for agent in self._world.agents.values() if self._world.in_cluster(agent)]

    def _pick_image(self) -> Image | None:
        found = sorted(self._cluster.store.all(Image), key=lambda image: image.id)
        return self._rng.choice(found) if found else None

    def _task(self, mode: ServiceMode) -> TaskSpec:
        task, image = super()._task(mode), self._pick_image()
        if image is None or self._rng.random() < 0.2:
            return task
        return replace(task, container=replace(task.container, image=reference_of(image.spec)))


class ImageSimulation(Simulation):
    CHANCES = (
        *ImageUsers.IMAGE_ACTS,
        *Failures.ACTS,
        "push",
        "deploy",
        "change_tasks",
        "change_tasks",
        "roll_back",
        "remove",
    )
    AGENT = ImageAgent

    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        super().__init__(rng, nodes, history)
        self.users = ImageUsers(self.world)
        cluster = self.world.cluster
        for store in (cluster.store, cluster.follower):
            store.watch(lambda commit, store=store: self._changed(store, commit) if store is cluster.store else None)
        for act in ("push", "push", "deploy"):
            self.act(act)

    def settle(self) -> None:
        cluster, agents = self.world.cluster, self.world.agents
        end_failures(self.world)
        for agent in agents.values():
            agent.is_full = False
        self.run(60)
        for image in sorted(cluster.store.all(Image), key=lambda image: image.id):
            held = set().union(*(agents[holder.node_id].blobs for holder in image.holders))
            if held.issuperset(blob.digest for blob in image.spec.blobs):
                self._check_copies(image)
            else:
                self.world.volume_rules.outcomes["image lost"] += 1
                self.users.push(image.spec)
        self.run(30)
        for image in cluster.store.all(Image):
            self._check_copies(image)
        self._push_with_stalled_holder()
        super().settle()
        cluster.write(lambda tx: catalog.prune_images(tx, cluster.now, 0, 0, with_pushed_tags=True))
        self.run(10)
        assert not cluster.store.all(Image), "an unused image is left over"
        left = [key for key, agent in agents.items() if self.world.in_cluster(agent) and agent.blobs - agent.uploads]
        assert not left, f"blobs are left over on {left}"

    def _push_with_stalled_holder(self) -> None:
        world, store = self.world, self.world.cluster.store
        if sum(agent.connected for agent in world.agents.values() if world.in_cluster(agent)) <= COPIES:
            return
        spec = image_spec("late", "late")
        spec = replace(spec, blobs=spec.blobs[:1])
        self.users.push(spec)
        image = store.named(Image, reference_of(spec))
        stalled = [agent for key, agent in world.agents.items() if key != image.holders[0].node_id]
        for agent in stalled:
            agent.is_stalled = True
        self.run(5)
        silent = world.agents[store.get(Image, image.id).holders[1].node_id]
        for agent in stalled:
            agent.is_stalled = agent is silent
            agent.reconcile()
        self.run(60)
        self.run(10)  # an idle world delivers the new order only in the next run
        self._check_copies(store.get(Image, image.id))
        world.volume_rules.outcomes["late holder replaced"] += 1
        silent.is_stalled = False
        silent.reconcile()

    def _check_copies(self, image: Image) -> None:
        name = reference_of(image.spec)
        assert len(image.holders) == COPIES, f"{name} has the holders {image.holders}"
        for holder in image.holders:
            agent = self.world.agents[holder.node_id]
            assert holder.is_complete, f"the copy of {name} on {agent.id} is not complete"
            assert agent.has(agent.orders[image.id]), f"{agent.id} lacks blobs of {name}"

    def _changed(self, view: View, commit: Commit) -> None:
        changes = ImageChanges(view, commit.events)
        for _, agent in sorted(self.world.sessions.items()):
            if agent.sent_images.note(changes):
                agent.touch(None)
        for event in commit.events:
            if isinstance(image := event.object, Image) and isinstance(event.old, Image):
                if event.kind is EventKind.DELETE:
                    self.world.volume_rules.outcomes["image deleted"] += 1
                    _check_unused(view, image)
                elif _drops_copy(view, event.old, image):
                    self.world.volume_rules.outcomes["holder replaced"] += 1
                    _check_enough_copies(view, image)


def _check_unused(view: View, image: Image) -> None:
    specs = [spec.task for service in view.services() for spec in (service.spec, service.previous_spec) if spec]
    specs += [task.spec for task in view.tasks() if task.status.state <= TaskState.RUNNING]
    assert all(reference_of(image.spec) not in images_of(spec) for spec in specs), f"{image.id} is deleted while in use"


def _drops_copy(view: View, old: Image, new: Image) -> bool:
    kept = {holder.node_id for holder in new.holders}
    return any(
        holder.is_complete and holder.node_id not in kept and view.node(holder.node_id) for holder in old.holders
    )


def _check_enough_copies(view: View, image: Image) -> None:
    nodes = [view.node(holder.node_id) for holder in image.holders if holder.is_complete]
    up = sum(node is not None and node.status.state is not NodeState.DOWN for node in nodes)
    assert up >= COPIES, f"a copy of {image.id} is dropped, but only {up} others exist"
