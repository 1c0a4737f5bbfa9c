"""Starts and configures the relay process.

The relay reserves the published ports, and forwards the connections that the kernel does not forward. A plan is the
relay's configuration.
"""

import asyncio
import os
import signal
import socket
import sys
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from core.clock import SECOND
from core.errors import DeadlineExceeded, InvalidArgument, PyswarmError, Unavailable
from core.faults import Part, keep_all_running
from core.logs import logger
from core.model import Binding, IngressAck, IngressNetwork, IngressState, PortError, Protocol, PublishedPort, Task
from identity.credentials import Credentials
from ingress import control, health, process, saved_state
from ingress.channel import Channel
from ingress.control import Message, Settings
from ingress.dns_sync import RelayDNS
from ingress.foreign_ports import ForeignPorts
from ingress.handover import listening_sockets
from ingress.kernel.ages import Ages, seconds_to_next_start
from ingress.kernel.ports import KernelPorts
from ingress.plan import (
    EMPTY,
    START_TIME,
    Plan,
    avoiding,
    difference,
    plan,
    targets,
    to_json,
    unserved_without_kernel,
    with_takeovers,
)

STOP_LIMIT = 5.0
"""Seconds after which a relay that does not stop is killed."""
EXIT_LIMIT = 1.0
"""Seconds to wait for a relay's exit after the connection to the relay was lost."""
RESTART_PAUSE = 0.1
"""Seconds before a failed start is repeated. Each further failure doubles this pause."""
LONGEST_PAUSE = 5.0
REPLACE_DRAIN = 60 * SECOND
"""Time after which a replaced relay closes its remaining connections."""
LONGEST_PATH = 107
"""The maximum length of a Unix socket's path in bytes."""
CHECK_PERIOD = 20.0
"""Seconds between two checks of the ports on which other programs listen."""
_STATE_SUFFIX = ".state"
_FOREIGN_SUFFIX = ".foreign"

log = logger("ingress")


class _Outdated(Exception):
    """The running relay has another version, installation or settings, and must not be replaced yet."""


class RelayPorts:
    """Implements core.model.PublishedPorts with a relay process."""

    def __init__(
        self,
        path: Path,
        credentials: Credentials,
        settings: Settings | None = None,
        on_ports: Callable[[IngressAck], None] | None = None,
        on_routers: Callable[[tuple[str, ...]], None] = lambda peers: None,
        tasks: Callable[[], Iterable[Task]] = tuple,
    ) -> None:
        """`path` is the relay's control socket.

        `on_ports` is called when `unserved` changes without a call of `apply`. `on_routers` gets the result of
        `health.peer_routers`. `tasks` returns the node's tasks.
        """
        self._path = path
        self._credentials = credentials
        self._settings = settings or Settings()
        self._on_ports = on_ports
        self._on_routers = on_routers
        self._unbound: tuple[PortError, ...] = ()
        """The published ports that the relay cannot reserve."""
        self.foreign = ForeignPorts(path.with_suffix(_FOREIGN_SUFFIX), tasks)
        self._kept: tuple[PortError, ...] = ()
        """The published ports that stay free for other programs. Neither the relay nor the kernel gets them."""
        self._is_check_due = asyncio.Event()
        self._taken_over: tuple[PublishedPort, ...] = ()
        """The ports with `takes_over` that the kernel's rules contain."""
        self._kernel_forwards = False
        self._channel: Channel | None = None
        self._connected = asyncio.Event()
        self._lock = asyncio.Lock()
        """Protects the relay's plan and certificate."""
        self.dns = RelayDNS(self._connected)
        self.kernel = KernelPorts(credentials.identity.node_id, self._settings.address)
        self._network: IngressNetwork | None = None
        self._ages = Ages()
        self._timer: asyncio.TimerHandle | None = None
        """Calls `_forward` again when another task reaches the age START_TIME."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._state = IngressState()
        self._state_file = path.with_suffix(_STATE_SUFFIX)
        self._state_changed = asyncio.Event()
        self._saved: IngressState | None = None
        """The state that the previous daemon has given to the running relay."""
        self._wanted: Plan | None = None
        """The plan for the newest state; None before the first call of `apply`."""
        self._planned = asyncio.Event()
        self._applied: Plan | None = None
        """The relay's current plan; None if it is unknown."""
        self._supervisor: asyncio.Task[None] | None = None

    @property
    def unserved(self) -> tuple[PortError, ...]:
        """The published ports that this node cannot serve, or is still taking over."""
        unbound = [self.foreign.with_owner(error) for error in self._unbound]
        errors = (*with_takeovers(unbound, self._taken_over), *self._kept)
        return errors if self._kernel_forwards else (*errors, *unserved_without_kernel(self._state))

    async def start(self) -> None:
        """Adopt the running relay, or start one. Restart the relay whenever it ends.

        A new relay without a plan would close all published ports. So an outdated relay is replaced only after the
        first call of `apply`.

        Raises Unavailable if no relay can be started, and InvalidArgument if the path is too long for a socket.
        """
        if len(os.fsencode(self._path)) > LONGEST_PATH:
            raise InvalidArgument(
                f"the path {self._path} is too long: a socket's path has at most {LONGEST_PATH} bytes. Choose a "
                "shorter folder with --state-dir"
            )
        await self.foreign.check_all(())
        with suppress(_Outdated):
            await self._connect()
        save = partial(saved_state.keep_saved, self._state_file, lambda: self._state, self._state_changed)
        parts: dict[str, Part] = {
            "the watch of the relay": self._supervise,
            "the saving of the ports": save,
            "the check of other programs' ports": self._watch_foreign_ports,
        }
        self._supervisor = asyncio.create_task(keep_all_running(parts))

    async def apply(self, state: IngressState) -> IngressAck:
        """Serve the published ports in `state`. Wait while no relay runs.

        Raises Unavailable if the relay ends, and DeadlineExceeded if it does not answer in time.
        """
        await self.foreign.follow(state.ports)
        self._state = state
        self._state_changed.set()
        self._update_plan()
        self._planned.set()
        return await self._serve()

    def hand_over(self, numbers: Collection[int]) -> None:
        """Take the ports with these numbers as soon as they are free, although other programs have used them."""
        if numbers != self.foreign.handed_over:
            self.foreign.handed_over = numbers
            self._is_check_due.set()

    async def _serve(self) -> IngressAck:
        """Give the wanted plan to the relay, and then its ports to the kernel."""
        await self._connected.wait()
        async with self._lock:
            await self.kernel.protect(self._own_ports())
            version = await self._send_plan()
        await self._forward()
        return IngressAck(version, self.unserved)

    async def _watch_foreign_ports(self) -> None:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_PERIOD):
                    await self._is_check_due.wait()
            self._is_check_due.clear()
            before = self.unserved
            await self.foreign.check_all({error.binding for error in self._unbound})
            if self._wanted is not None and self.foreign.errors(self._state.ports) != self._kept:
                self._update_plan()
                with suppress(Unavailable, DeadlineExceeded):  # a new relay gets the plan when it starts
                    await self._serve()
            if self.unserved != before:
                self._report()

    def _own_ports(self) -> tuple[PublishedPort, ...]:
        kept = self._kept_bindings()
        return tuple(port for port in self._state.ports if port.binding not in kept)

    def _kept_bindings(self) -> set[Binding]:
        return {error.binding for error in self._kept}

    async def use_network(self, network: IngressNetwork | None) -> str:
        """Let the kernel forward connections over `network`. None ends the forwarding.

        Return why the kernel cannot forward connections, or an empty string.
        """
        before = self._unusable, self._distant
        self._network = network
        if not self._planned.is_set():  # the kernel still has the rules of the previous daemon
            if self._saved is None or network is None:
                return ""
            self._state = self._saved
            self._update_kept()
            self._planned.set()
        await self._forward()
        if (self._unusable, self._distant) != before or self._wanted is None:
            self._update_plan()
            async with self._lock:
                with suppress(Unavailable, DeadlineExceeded):  # a new relay gets the plan when it starts
                    await self._send_plan()
        return self.kernel.problem

    @property
    def _unusable(self) -> frozenset[str]:
        return self._network.unusable if self._network is not None else frozenset()

    @property
    def _distant(self) -> frozenset[str]:
        return self._network.distant if self._network is not None else frozenset()

    def _update_kept(self) -> None:
        before, self._kept = self._kept, self.foreign.errors(self._state.ports)
        _log_new_errors(before, self._kept)

    def _update_plan(self) -> None:
        self._update_kept()
        usable = avoiding(self._state, self._unusable)
        found = plan(avoiding(usable, self._distant), self._credentials.identity.node_id)
        kept = self._kept_bindings()  # other nodes still reach this node's tasks on these ports
        listeners = {binding: routes for binding, routes in found.listeners.items() if binding not in kept}
        self._wanted = found._replace(listeners=listeners, drained=health.drained_ports(self._state))

    async def _forward(self) -> None:
        """Let the kernel forward the ports that the relay has reserved, and those that are taken over."""
        if self._timer is not None:
            self._timer.cancel()
        loop = asyncio.get_running_loop()
        ages = self._ages.update(self._state, loop.time())
        taken_over = tuple(port for port in self._own_ports() if port.takes_over)
        node_id = self._credentials.identity.node_id
        self._on_routers(health.peer_routers(self._state, self._network, node_id))
        if self._network is None:
            await self.kernel.apply({}, None)
            self._taken_over = taken_over
            self._set_forwarding(False)
            return
        if (delay := seconds_to_next_start(ages)) is not None:
            self._timer = loop.call_later(delay, self._forward_soon)
        unbound = {error.binding for error in self._unbound} - {port.binding for port in taken_over}
        left_out = unbound | self._kept_bindings() | health.drained_ports(self._state)
        found = targets(avoiding(self._state, self._unusable), self._network, ages, node_id)
        starting = {self._network.tasks.get(task, "") for task, age in ages.items() if age < START_TIME} - {""}
        await self.kernel.apply(
            {port: tasks for port, tasks in found.items() if port not in left_out}, self._network, starting
        )
        self._taken_over = taken_over
        self._set_forwarding(not self.kernel.problem)

    def _set_forwarding(self, works: bool) -> None:
        before, self._kernel_forwards = self._kernel_forwards, works
        if works != before and unserved_without_kernel(self._state):
            self._report()

    def _report(self) -> None:
        if self._on_ports is not None:
            # The relay may not have the newest state yet.
            version = self._applied.version if self._applied is not None else 0
            self._on_ports(IngressAck(version, self.unserved))

    def _forward_soon(self) -> None:
        task = asyncio.create_task(self._forward())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def rotate(self, credentials: Credentials) -> None:
        """Use `credentials` for new connections to other relays."""
        self._credentials = credentials
        async with self._lock:
            if self._channel is not None:
                with suppress(Unavailable, DeadlineExceeded):  # a new relay gets the credentials when it starts
                    await self._send_credentials(self._channel)

    async def stats(self) -> Message:
        """Return the relay's counters. Raises Unavailable, DeadlineExceeded."""
        if self._channel is None:
            raise Unavailable("the relay is not running")
        return await self._channel.call("stats")

    async def stop(self, kill: bool = False) -> None:
        """Disconnect from the relay. If `kill` is false, the relay continues with its last plan."""
        if self._timer is not None:
            self._timer.cancel()
        if self._supervisor is not None:
            self._supervisor.cancel()
            await asyncio.wait([self._supervisor, *self._tasks])
        if kill:
            await end_relay(self._path)
        self._disconnect()

    async def _supervise(self) -> None:
        pause = RESTART_PAUSE
        if self._channel is None:
            await self._planned.wait()
        while True:
            if self._channel is not None:
                await asyncio.wait([self._channel.closed])
                self._connected.clear()
                log.warning("the relay has ended and is restarted", pid=self._channel.relay_pid)
                await process.gone(self._channel.relay_pid, within=EXIT_LIMIT)
                self._disconnect()
            try:
                await self._connect()
                pause = RESTART_PAUSE
            except Exception:
                log.exception("the relay cannot be started", retry_in=pause)
                await asyncio.sleep(pause)
                pause = min(LONGEST_PAUSE, pause * 2)

    async def _connect(self) -> None:
        """Adopt or start a relay, and configure it. Raises PyswarmError, OSError, _Outdated."""
        try:
            channel = await Channel.connect(self._path, self._on_event, self._credentials.timeout_factor)
        except FileNotFoundError, ConnectionRefusedError:
            channel = await self._start_relay([])
        else:
            if not await self._can_adopt(channel):
                channel = await self._replace(channel)
        async with self._lock:
            await self._send_credentials(channel)
            self._channel = channel
            self._applied = None
            if self._wanted is not None:
                await self._send_plan()
            await self.dns.connect(channel)
        self._connected.set()
        await process.protect(channel.relay_pid)

    async def _start_relay(self, sockets: Sequence[socket.socket]) -> Channel:
        pid = await process.spawn(self._path, self._settings, sockets, self._credentials.timeout_factor)
        log.info("relay started", pid=pid)
        return await Channel.connect(self._path, self._on_event, self._credentials.timeout_factor)

    async def _replace(self, old: Channel) -> Channel:
        """Start a new relay on the old relay's listening sockets, so that no connection is refused."""
        sockets: list[socket.socket] = []
        try:
            sockets = await asyncio.to_thread(listening_sockets, old.relay_pid)
        except OSError as error:
            log.warning("published ports refuse connections until the new relay has started", reason=str(error))
        try:
            await _stop_relay(old, REPLACE_DRAIN)
            return await self._start_relay(sockets)
        finally:
            for sock in sockets:
                sock.close()

    async def _can_adopt(self, channel: Channel) -> bool:
        """Return whether the running relay answers and is up to date.

        Raises _Outdated if the relay is outdated, and there is no plan for a new one yet.
        """
        try:
            hello = await channel.call("hello")
        except PyswarmError as error:
            log.warning("the running relay does not answer and is replaced", pid=channel.relay_pid, error=error.message)
        else:
            # A relay of an earlier installation would keep that one's Python and OpenSSL, without their fixes.
            is_current = hello.get("version") == control.VERSION and hello.get("installation") == sys.prefix
            if is_current and hello.get("settings") == list(self._settings):
                log.info("running relay adopted", pid=channel.relay_pid, plan_version=hello.get("plan_version"))
                self._saved = saved_state.load(self._state_file, hello.get("plan_version"))
                return True
            if self._wanted is None:
                channel.close()
                await channel.closed  # nothing else refers to this task, so it would be destroyed while it waits
                raise _Outdated
        return False

    async def _send_credentials(self, channel: Channel) -> None:
        bundle = self._credentials.bundle
        await channel.call(
            "tls",
            key=bundle.key.decode(),
            certificate=bundle.certificate.decode(),
            root=bundle.root.decode(),
            cluster_id=self._credentials.identity.cluster_id,
        )

    async def _send_plan(self) -> int:
        channel, wanted = self._channel, self._wanted
        if channel is None or wanted is None:
            raise Unavailable("the relay is not running")
        applied, self._applied = self._applied, None
        base = applied.version if applied is not None else None
        response = await channel.call("plan", base=base, change=to_json(difference(applied or EMPTY, wanted)))
        self._applied = wanted
        self._update_unbound(response)
        return wanted.version

    def _on_event(self, event: Message) -> None:
        if event["event"] == "ports" and self._on_ports is not None:
            self._update_unbound(event)
            self._on_ports(IngressAck(int(event["version"]), self.unserved))
            self._forward_soon()
        elif event["event"] == "names":
            self.dns.errors_changed(event)
        else:
            _log_event(event)

    def _update_unbound(self, message: Message) -> None:
        errors = tuple(
            PortError(port, str(text), Protocol(number), str(host_ip))
            for (number, port, host_ip), text in message.get("errors", ())
        )
        _log_new_errors(self._unbound, errors)
        if not set(errors).issubset(self._unbound):
            self._is_check_due.set()
        self._unbound = errors

    def _disconnect(self) -> None:
        self._connected.clear()
        if self._channel is not None:
            self._channel.close()
            self._channel = None


async def end_relay(path: Path) -> None:
    """End the relay whose control socket is `path`, if one runs, and delete its saved state."""
    for suffix in (_STATE_SUFFIX, _FOREIGN_SUFFIX):
        path.with_suffix(suffix).unlink(missing_ok=True)
    try:
        channel = await Channel.connect(path, _log_event)
    except OSError:
        return
    await _stop_relay(channel, drain=0)


async def _stop_relay(channel: Channel, drain: int) -> None:
    """Stop the relay, or kill it if it does not stop. Open connections may continue for `drain` nanoseconds."""
    pid = channel.relay_pid
    try:
        await channel.call("stop", drain=drain)
        async with asyncio.timeout(STOP_LIMIT):
            await asyncio.shield(channel.closed)
        if drain or await process.gone(pid, STOP_LIMIT):
            return
    except (PyswarmError, TimeoutError) as error:
        log.warning("the relay does not stop and is killed", pid=pid, error=str(error) or repr(error))
    finally:
        channel.close()
    await process.end(pid, signal.SIGKILL, STOP_LIMIT)


def _log_new_errors(before: Collection[PortError], errors: Iterable[PortError]) -> None:
    for error in errors:
        if error not in before:
            log.warning("a published port is not served on this node", reason=error.message)


def _log_event(event: Message) -> None:
    if event["event"] == "log":
        log.info(str(event.get("message")), **dict(event.get("fields", {})))
