"""A simulated node with a store of blobs. It follows the dispatcher's real orders."""

from functools import partial

from core.clock import SECOND
from core.codec import encode, unpack_tasks
from core.docker.images import images_of, ticket_for
from core.model import Image, ImageOrder, ImageOrders, ImageStatus, NodeDescription, NodeImages, TaskState
from manager.images.node_orders import NodeImageOrders
from manager.images.orders import holder_of, record_status
from proto import dispatcher_pb2 as pb
from tests.support.cluster_sim.agent import HeldTask, SimAgent
from tests.support.memory.small_cluster import Writer
from worker.executor.machine import Call, Step
lazy from tests.support.cluster_sim.world import World

MAX_COPY_TIME = 4 * SECOND


class ImageAgent(SimAgent):
    def __init__(self, world: World, node_id: str, description: NodeDescription) -> None:
        super().__init__(world, node_id, description)
        self.blobs: set[str] = set()
        self.uploads: set[str] = set()
        """The blobs that no order has named since their upload."""
        self.is_full = False
        self.is_stalled = False
        """A stalled node stays up, but neither copies nor reports."""
        self.orders: dict[str, ImageOrder] = {}
        self.sent_images = NodeImageOrders(node_id)
        self._errors: dict[str, str] = {}
        self._copying: set[str] = set()
        self._images_reported_at = 0

    def connect(self) -> None:
        self.sent_images = NodeImageOrders(self.id)
        super().connect()

    def reconcile(self) -> None:
        """Delete the blobs that nothing needs, begin the missing copies, and report."""
        if self.is_stalled:
            return
        needed = {blob.digest for order in self.orders.values() for blob in order.blobs}
        self.uploads -= needed
        self.blobs &= needed | self.uploads
        statuses = []
        for image_id, order in sorted(self.orders.items()):
            if order.held_since:
                is_complete = self.has(order)
                if is_complete:
                    self._errors.pop(image_id, None)
                elif image_id not in self._copying:
                    self._copying.add(image_id)
                    self._world.after(self._world.rng.randrange(1, MAX_COPY_TIME), partial(self._copy, image_id))
                statuses.append(ImageStatus(image_id, order.held_since, is_complete, self._errors.get(image_id, "")))
        if self.connected:
            self._report_images(NodeImages(tuple(statuses)))

    def has(self, order: ImageOrder) -> bool:
        return all(blob.digest in self.blobs for blob in order.blobs)

    def serves(self, order: ImageOrder, node_id: str) -> set[str]:
        """Return the digests that the node with this order can fetch from here."""
        own = self.orders.get(order.image_id)
        if own is None or not own.key or not self.connected:
            return set()
        assert order.ticket == ticket_for(own.key, node_id), f"{self.id} refuses the ticket of {node_id}"
        return self.blobs & {blob.digest for blob in own.blobs}

    def _send(self, session: int) -> None:
        if session == self._session and (
            changes := self.sent_images.next(self._world.cluster.store, None, lambda *_: None)
        ):
            for order in changes.orders:
                self._check_access(order)
            self._deliver(session, partial(self._follow, changes))
        super()._send(session)

    def _check_access(self, order: ImageOrder) -> None:
        store = self._world.cluster.store
        holds = holder_of(store.get(Image, order.image_id), self.id) is not None
        tasks = (task for task in store.tasks_of_node(self.id) if task.status.state <= TaskState.RUNNING)
        runs = any(order.reference in images_of(task.spec) for task in tasks)
        assert holds or runs, f"{self.id} gets a ticket for {order.reference}, which it neither holds nor runs"
        assert bool(order.key) == holds, f"only holders get the key of {order.reference}"

    def _follow(self, changes: ImageOrders) -> None:
        kept = {} if changes.complete else {k: order for k, order in self.orders.items() if k not in changes.removed}
        self.orders = kept | {order.image_id: order for order in changes.orders}
        self.reconcile()

    def _receive(self, message: pb.Assignments) -> None:
        requested = {order.reference for order in self.orders.values()}
        for task in unpack_tasks(message.tasks):
            is_known = task.status.state > TaskState.RUNNING or requested.issuperset(images_of(task.spec))
            assert is_known, f"{task.id} arrives without the order for its image"
        super()._receive(message)

    def _copy(self, image_id: str) -> None:
        self._copying.discard(image_id)
        order = self.orders.get(image_id)
        if order is not None and not self.is_stalled and (error := self._fetch(order)):
            self._errors[image_id] = error
        self.reconcile()

    def _fetch(self, order: ImageOrder) -> str:
        """Fetch the missing blobs, and return an error if some remain missing."""
        if self.connected and not self.is_full:
            for source in order.sources:
                self.blobs |= self._world.agents[source.node_id].serves(order, self.id)
        return "" if self.has(order) else "the disk is full" if self.is_full else "no holder has a blob"

    def _report_images(self, report: NodeImages) -> None:
        session, cluster = self._session, self._world.cluster
        self._images_reported_at = max(self._images_reported_at, self._world.now + self._world.latency())

        def arrive() -> None:
            if session == self._session:
                for _, status in self.sent_images.receive(cluster.store, encode(report)):
                    cluster.write(partial(record_status, node_id=self.id, status=status), Writer.AGENTS)

        self._world.after(self._images_reported_at - self._world.now, arrive)

    def _is_provided(self, held: HeldTask, step: Step) -> bool:
        for reference in images_of(held.task.spec) if step.call is Call.PREPARE else ():
            order = next((order for order in self.orders.values() if order.reference == reference), None)
            if error := "the node has no order for the image" if order is None else self._fetch(order):
                self._end(held, error)
                return False
        return super()._is_provided(held, step)
