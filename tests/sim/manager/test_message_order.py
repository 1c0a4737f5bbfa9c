"""The order of the messages in sessions between the real dispatcher and real agents.

A task must arrive after the networks, volumes and images that it needs.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from random import Random

from core.docker.images import reference_of
from core.model import ImageStatus, LocalVolume, NodeImages, NodeVolumes, TaskState, Volume, VolumeSpec
from core.model.router_messages import RouterTraffic, RouteTraffic
from core.transport.batching import unbatch
from manager.dispatcher import DispatcherServicer
from proto import dispatcher_pb2 as pb
from tests.support.fakes.fake_executor import FakeExecutor
from tests.support.fakes.no_published_ports import NoPublishedPorts
from tests.support.fakes.recording_proxy import RecordingProxy
from tests.support.fakes.warp import WarpLoop
from tests.support.memory.direct import DirectStream, Message
from tests.support.memory.large_cluster import LoopClock
from tests.support.memory.leading import WEB, Leader
from tests.support.memory.router_world import INGRESS, SHOP, put_all, routed_service, router_task, server_task
from tests.support.memory.stored_images import image_spec, push_to
from worker.agent import Agent
from worker.database import MemoryDatabase

IMAGE = image_spec("web", 1)
EXPECTED = """
the nodes connect
  n1: <register >welcome >networks >volumes >images >assignments >ingress_change <volumes <ingress_ack <network_ack
  n2: <register >welcome >networks >volumes >images >assignments >ingress_change <volumes <ingress_ack <network_ack
a task needs a network, a volume, an image and a port
  n1: >networks >images >ingress_change <network_ack <images <ingress_ack >images >ingress_change <ingress_ack
  n2: >networks >volumes >images >assignments >ingress_change <network_ack <volumes <images <ingress_ack <status >status_ack >ingress_change <ingress_ack
a router starts
  n1: >networks >router_change >assignments <network_ack <router_ack >assignments <status >status_ack
  n2: >networks <network_ack
a node has several reports at once
  n1: <router_ack <router_traffic <certificate
  n2:
the nodes reconnect
  n1: <register >welcome >networks >router_change >volumes >images >assignments >ingress_change <volumes <images <ingress_ack <network_ack <router_ack
  n2: <register >welcome >networks >volumes >images >assignments >ingress_change <volumes <images <ingress_ack <network_ack
a new term begins
  n1: <register >welcome >networks >router_change >volumes >images >ingress_change <volumes <images <ingress_ack <network_ack <router_ack >assignments
  n2: <register >welcome >networks >volumes >images >ingress_change <volumes <images <ingress_ack <network_ack >assignments
the task stops
  n1: >router_change >ingress_change <ingress_ack <router_ack >networks <network_ack
  n2: >assignments >ingress_change <ingress_ack >assignments <status >networks >images <network_ack <images >status_ack
the router stops
  n1: >assignments <status >networks >router_change >status_ack <network_ack <router_ack
  n2: >networks <network_ack
"""  # noqa: E501
"""A message to the node begins with `>`, and a message from the node with `<`. Heartbeats are left out."""


class ObedientVolumes:
    features = ()

    def offer(self, orders, send) -> None:
        send(NodeVolumes(tuple(LocalVolume(home.name) for home in orders.homes)))


class ObedientImages:
    def offer(self, orders, send) -> None:
        send(NodeImages(tuple(ImageStatus(order.image_id, order.held_since) for order in orders.orders)))


class Node:
    """A real agent without containers, which records the messages of its sessions."""

    is_open = False

    def __init__(self, leader: Leader, node_id: str) -> None:
        self.id, self.proxy = node_id, RecordingProxy()
        self.messages: list[str] = []
        certificate = leader.issuer.credentials(node_id, cluster_id=leader.cluster.id).bundle.certificate
        servicer = DispatcherServicer(leader.dispatcher, leader.logs)
        self.Session = partial(DirectStream, servicer, certificate, on_message=self._record)
        self.agent = Agent(
            connect=self._connect,
            managers=["one:2377"],
            executor=FakeExecutor(node_id),
            database=MemoryDatabase(),
            published_ports=NoPublishedPorts(),
            clock=LoopClock(asyncio.get_running_loop()),
            rng=Random(1),
            on_info=lambda _: None,
            volumes=ObedientVolumes(),
            images=ObedientImages(),
            proxy=self.proxy,
        )

    @asynccontextmanager
    async def _connect(self, addr, timeouts) -> AsyncIterator[Node]:
        yield self

    def _record(self, batch: Message) -> None:
        direction = "<" if isinstance(batch, pb.AgentMessage) else ">"
        bodies = (message.WhichOneof("body") for message in unbatch(batch))
        self.messages += [direction + body for body in bodies if body != "heartbeat"]


async def recorded() -> str:
    leader = Leader(LoopClock(asyncio.get_running_loop()), None)
    await leader.create_cluster()
    nodes = [Node(leader, (await leader.add_node(node_id)).id) for node_id in ("n1", "n2")]
    service = routed_service(SHOP, image=reference_of(IMAGE).replace("@", ":1@"))
    service = replace(service, endpoint=replace(service.endpoint, ports=WEB))
    lines = [""]

    async def step(name: str, act: Callable[[], object] = lambda: None) -> None:
        act()
        await asyncio.sleep(20)
        lines.append(name)
        for node in nodes:
            lines.append(" ".join((f"  {node.id}:", *node.messages)))
            node.messages.clear()

    def deploy(tx) -> None:
        push_to(tx, IMAGE, "n1", 1)
        volume = Volume("v", spec=VolumeSpec("data"), node_id="n2")
        put_all(tx, INGRESS, service, volume, replace(server_task(service, 1, "n2", TaskState.ASSIGNED), ports=WEB))

    def stop(task_id: str) -> None:
        leader.apply(lambda tx: tx.change(tx.task(task_id), desired_state=TaskState.SHUTDOWN))

    def report_all() -> None:
        nodes[0].agent.trust_changed()
        nodes[0].proxy.on_traffic(RouterTraffic((RouteTraffic(service.id, "", requests=1),)))
        nodes[0].proxy.report()

    leader.begin()
    running = [asyncio.create_task(node.agent.run()) for node in nodes]
    await step("the nodes connect")
    await step("a task needs a network, a volume, an image and a port", lambda: leader.apply(deploy))
    await step("a router starts", lambda: leader.apply(lambda tx: tx.create(router_task("n1", TaskState.ASSIGNED))))
    await step("a node has several reports at once", report_all)
    await step("the nodes reconnect", lambda: [node.agent.reconnect() for node in nodes])
    await leader.stop()
    await step("a new term begins", leader.begin)
    await step("the task stops", partial(stop, "t1"))
    await step("the router stops", partial(stop, "router-n1"))
    for task in running:
        task.cancel()
    await asyncio.wait(running)
    await leader.stop()
    return "\n".join((*lines, ""))


def test_messages_keep_the_order_of_the_released_versions() -> None:
    with asyncio.Runner(loop_factory=WarpLoop) as runner:
        assert runner.run(recorded()) == EXPECTED
