"""Sends and receives the probes."""

import asyncio
import os
import socket
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import closing
from typing import NamedTuple

from core.logs import logger
from core.model import tunnels
from core.model.network import DataPathState, NetworkPeer, node_mac_address
from core.ports import DATA_PATH_PORT
from worker.network import rtnetlink
from worker.network.peers import frames
from worker.network.peers.data_path import DataPath, OwnEnd, far_nodes, judge
from worker.network.peers.frames import Device, Frame, Kind
from worker.network.peers.link import Link
from worker.network.peers.path_group import Path
from worker.network.peers.probe_socket import ProbeSocket
from worker.network.peers.responder import Responder
from worker.network.peers.steering import Unusable, alternatives, tasks_on
from worker.network.peers.tracker import Peers, Target
from worker.network.plan import devices_of, own_address, sending_device_name
from worker.network.state import KnownNetwork, Networks, is_behind_nat

log = logger("worker.network")


class AgentQueries(NamedTuple):
    has_ended: Callable[[str], bool]
    """Takes the id of a task on this node."""
    has_leader: Callable[[], bool]


class Prober:
    """`on_problems` is called when the problems in `result` have changed."""

    def __init__(
        self, node_id: str, responder: Responder, agent: AgentQueries, on_problems: Callable[[], None]
    ) -> None:
        self.result = DataPath()
        self.far_nodes: Mapping[str, int] = {}
        self.unusable: Unusable = frozenset()
        self.unusable_changed = asyncio.Event()
        self.is_setting_up = False
        """Whether the networks of the last `follow` are still being set up."""
        self._node_id = node_id
        self._responder = responder
        self._responses: tuple[tuple[Device, ...], int] | None = None
        """The arguments of the responder's last `apply`."""
        self._responding = asyncio.Lock()
        self._agent = agent
        self._on_problems = on_problems
        self._peers = Peers(node_id)
        self._networks: Networks = {}
        self._address = ""
        self._own_tasks: list[tuple[str, str]] = []
        """Like `unusable`, for the tasks on this node that have an alternative."""
        self._ended: Unusable = frozenset()
        """Those of `_own_tasks` that have ended."""
        self._task_ids: frozenset[str] = frozenset()
        """All tasks on this node. A node without a leader may know of alternatives that are gone."""
        self._live_ids: frozenset[str] | None = None
        """Those of `_task_ids` that had not ended at the start of the round."""
        self._mask = frames.ANY_TASK
        self._devices: dict[str, Device] = {}
        """By name."""
        self._tokens: Mapping[Path, bytes] = {}
        self._paths: Mapping[bytes, Path] = {}
        """By token."""
        self._is_needed = asyncio.Event()

    @property
    def unreachable(self) -> list[str]:
        """The addresses of the nodes whose tasks this node avoids, because it does not reach them."""
        targets = self._peers.targets.values()
        avoided = (target for target in targets if target.task_ids and not self._peers.is_reachable(target.path))
        return sorted({target.address for target in avoided})

    def responding_partners(self) -> list[NetworkPeer]:
        links = ((partner, self._peers.links[path]) for path, partner in self._peers.partners.items())
        return [partner for partner, link in links if link.has_responded and link.is_reachable]

    def follow(self, networks: Networks) -> None:
        """Take the networks that a manager has sent. Call this before they are set up with `unusable`."""
        self._networks = networks
        self._address = own_address(networks, self._node_id)
        self._peers.follow(networks if self._responder.works else {})
        self._tokens = {path: self._tokens.get(path) or os.urandom(frames.TOKEN_SIZE) for path in self._peers.targets}
        self._paths = {token: path for path, token in self._tokens.items()}
        self._own_tasks = [(key, task) for key, network in networks.items() for task in self._own_tasks_in(network)]
        self._task_ids = tasks_on(networks, self._node_id)
        self._ended = self._find_ended()
        self.unusable = self._peers.unusable() | self._ended
        self._judge()
        if self._tokens or self._own_tasks:
            self._is_needed.set()
        else:
            self._is_needed.clear()

    async def respond(self) -> None:
        """Let the kernel respond on the devices that the networks have now."""
        async with self._responding:
            names = (name for network in self._networks.values() for name in devices_of(network))
            found = (_device_of(name, self._devices.get(name)) for name in names)
            self._devices = {device.name: device for device in found if device is not None}
            wanted = tuple(self._devices.values()), self._mask
            if wanted != self._responses:
                self._responses = wanted
                await asyncio.to_thread(self._responder.apply, *wanted)

    async def run(self) -> None:
        with closing(ProbeSocket()) as sock:
            while True:
                await self._is_needed.wait()
                self._update_mask()
                # Looking up all devices is slow with many networks, and they change only in a set-up.
                if self.is_setting_up or self._responses != (tuple(self._devices.values()), self._mask):
                    await self.respond()
                await self._run_round(sock)

    async def _run_round(self, sock: ProbeSocket) -> None:
        targets = self._peers.next_round()
        unsent = {target.path for target in targets if not self._send(sock, target)}
        period = self._peers.period
        await asyncio.sleep(period)
        received = sock.receive()
        lost_here = unsent if received.is_complete else {target.path for target in targets}
        # The nominal time counts, so that a stall of this process causes no alarm.
        seconds = 0.0 if self._awaits_set_up() else period
        self._finish_round(seconds, self._by_path(received.frames), lost_here)

    def _awaits_set_up(self) -> bool:
        """Return whether the networks are being set up, and no peer has responded yet. That is no loss."""
        return self.is_setting_up and not any(link.has_responded for link in self._peers.links.values())

    def _update_mask(self) -> None:
        """Update the mask in the responses. Doing this only once a round keeps it from delaying the starts of tasks."""
        live_ids = frozenset(task_id for task_id in self._task_ids if not self._agent.has_ended(task_id))
        if live_ids != self._live_ids:
            self._live_ids, self._mask = live_ids, frames.task_mask(live_ids)

    def _finish_round(self, seconds: float, arrived: Mapping[Path, list[Frame]], lost_here: Collection[Path]) -> None:
        ended_before, self._ended = self._ended, self._find_ended()
        has_changed = self._peers.finish_round(seconds, arrived, self._agent.has_leader(), lost_here)
        if has_changed or self._ended != ended_before:
            before, self.unusable = self.unusable, self._peers.unusable() | self._ended
            if self.unusable != before:
                log.info("the tasks that get no clients have changed", unreachable=", ".join(self.unreachable))
                self.unusable_changed.set()
        self._judge()

    def _own_tasks_in(self, network: KnownNetwork) -> Iterator[str]:
        return (peer.task_id for group in alternatives(network) for peer in group if peer.node_id == self._node_id)

    def _find_ended(self) -> Unusable:
        has_ended = self._agent.has_ended
        return frozenset((network_id, task_id) for network_id, task_id in self._own_tasks if has_ended(task_id))

    def _send(self, sock: ProbeSocket, target: Target) -> bool:
        """Send the frames of a round to the target. Return whether all have left this node."""
        device = self._devices.get(sending_device_name(self._networks[target.path.network_id]))
        if device is None:  # this is reported as the network's error
            return False
        link = self._peers.links[target.path]
        probe = Frame(Kind.PROBE, target.source, self._tokens[target.path], sent_at=time.time_ns())
        contents = [probe.packed(target.destination)]
        if target.checks_mtu and link.has_responded:
            # TCP would negotiate the smaller of both MTUs too.
            contents.append(probe._replace(is_large=True).packed(target.destination, min(device.mtu, link.mtu)))
        if target.partner is not None and not link.is_reachable:
            contents.append(Frame(Kind.COMPLAINT, target.source).packed(target.destination))
        try:
            for content in contents:
                sock.send(content, device.name)
        except OSError:
            return False
        return True

    def _by_path(self, received: Iterable[Frame]) -> dict[Path, list[Frame]]:
        arrived: dict[Path, list[Frame]] = {}
        for frame in received:
            if (path := self._path_of(frame)) is not None:
                arrived.setdefault(path, []).append(frame)
        return arrived

    def _path_of(self, frame: Frame) -> Path | None:
        if frame.kind is Kind.COMPLAINT:
            return next((path for path in self._peers.partners if node_mac_address(path.node_id) == frame.source), None)
        return self._paths.get(frame.token)

    def _judge(self) -> None:
        links = {partner: self._peers.links[path] for path, partner in self._peers.partners.items()}
        self.far_nodes = far_nodes(links, self.far_nodes)
        before = self.result
        self.result = self._find_result(links)
        if self.result.problems != before.problems:
            self._on_problems()

    def _find_result(self, links: Mapping[NetworkPeer, Link]) -> DataPath:
        ingress = next((network for network in self._networks.values() if network.settings.ingress), None)
        if ingress is None:
            return DataPath(DataPathState.UNCHECKED)
        device = self._devices.get(sending_device_name(ingress))
        own = OwnEnd(
            hostname=os.uname().nodename,
            address=self._address,
            port=tunnels.PORT if ingress.is_encrypted else ingress.settings.data_path_port or DATA_PATH_PORT,
            mtu=device.mtu if device is not None else 0,
            is_encrypted=ingress.is_encrypted,
            is_behind_nat=is_behind_nat(self._networks, self._node_id),
        )
        return judge(links, own)


def _device_of(name: str, known: Device | None) -> Device | None:
    """Return the device; None if it is missing. Its MTU is read only if it is not the `known` one."""
    try:
        number = socket.if_nametoindex(name)
        if known is not None and known.number == number:
            return known
        interface = rtnetlink.interface(number)
    except OSError:
        return None
    return Device(name, number, interface.mtu) if interface is not None else None
