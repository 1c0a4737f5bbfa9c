"""A node's relay process.

The relay connects the clients of published ports with tasks, even while the daemon is stopped. The daemon sends the
relay a plan, which lists the ports and their tasks.
"""

import errno
import os
import sys
from collections.abc import Mapping, Sequence
from typing import Protocol

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument
from core.model.spec import Binding
from core.model.states import Protocol as Transport
from core.settings.proxy_protocol import DRAINED
from core.transport import bulk
from identity.model import PemBundle
from ingress import control
from ingress.control import Message, Settings
from ingress.dns.server import DNSServer
from ingress.dns.table import dns_change_from_json
from ingress.io.capacity import Capacity
from ingress.io.loop import Loop
from ingress.io.sockets import inherited_sockets
from ingress.plan import EMPTY, Remote, from_json, patched
from ingress.relay.control import ControlServer
from ingress.relay.flow_control import Budget
from ingress.relay.peer_listener import PeerListener
from ingress.relay.peers import Peers
from ingress.relay.service import Counters, Resources, Service
from ingress.relay.tls import Tls
from ingress.relay.udp import UdpPort

BIND_RETRY = SECOND // 20
"""Short, because clients that only the relay serves are refused for this long after Docker Swarm has freed a port."""
MAX_LOGS = 20
"""The maximum number of log messages per second. The limit is needed, because any host can connect to the relay port
and so cause log messages."""
WINDOW_BUDGET = 64 * 1024 * 1024
"""Bytes that the flow-control windows of all streams may use beyond their initial sizes."""


class Relay:
    def __init__(self, path: str, settings: Settings, capacity: Capacity, sockets: Sequence[int] = ()) -> None:
        """Raises FailedPrecondition if another relay listens on the control socket `path`.

        `sockets` are the file descriptors of the previous relay's listening sockets. New connections wait in these
        sockets until the relay has received its first plan.
        """
        self.loop = Loop(lambda trace: self._log("internal error", trace=trace))
        self._settings = settings
        self._capacity = capacity
        self._counters = Counters()
        budget = Budget(WINDOW_BUDGET)
        self._peers = Peers(self.loop, settings.relay_port, budget, self._log)
        self._inherited = inherited_sockets(sockets)
        self._resources = Resources(self.loop, self._peers, capacity, self._counters, self._inherited)
        self._peer_listener = PeerListener(self._resources, budget, self._log, bulk.socket_path(path))
        self._ports: dict[Binding, Service | UdpPort] = {}
        self._dns = DNSServer(self.loop, self._send_dns_errors, settings.names_port)
        self._dns_version = 0
        self._plan = EMPTY
        self._identity: tuple[PemBundle, str] | None = None
        self._errors: _Errors = {}
        self._retrying = False
        self._stopping = False
        self._log_second = 0
        self._logged = 0
        self._calls = {
            "hello": self._hello,
            "plan": self._set_plan,
            "names": self._set_dns,
            "tls": self._set_tls,
            "stats": self._stats,
            "stop": self._stop,
        }
        self._control = ControlServer(self.loop, path, self._respond)
        if not sockets:
            self._bind()

    def _respond(self, message: Message) -> Message:
        call = self._calls.get(str(message.get("call")))
        if call is None:
            raise InvalidArgument("unknown call")
        if self._stopping:
            raise FailedPrecondition("the relay is stopping")
        return call(message)

    def _hello(self, message: Message) -> Message:
        return {
            "version": control.VERSION,
            "installation": sys.prefix,
            "settings": self._settings,
            "plan_version": self._plan.version,
        }

    def _set_plan(self, message: Message) -> Message:
        change = from_json(message.get("change"))
        base = message.get("base")
        if base is not None and base != self._plan.version:
            raise FailedPrecondition(f"the relay has version {self._plan.version} of the plan, not {base}")
        new = patched(EMPTY if base is None else self._plan, change)
        self._plan = new
        for binding in self._ports.keys() - new.listeners.keys():
            self._ports.pop(binding).close()
        for binding in change.listeners if base is not None else new.listeners:
            kind = UdpPort if binding.protocol is Transport.UDP else Service
            self._ports.setdefault(binding, kind(self._resources)).replace(new.listeners[binding])
        for binding, port in self._ports.items():
            if isinstance(port, Service):
                port.proxy_version = new.proxied.get(binding, 0)
                port.proxy_authority = DRAINED if binding in new.drained else ""
        self._peer_listener.admit(new.exports, new.nodes)
        remotes = (backend for backends in new.listeners.values() for backend in backends)
        self._peers.keep({(item.node_id, item.address) for item in remotes if isinstance(item, Remote)})
        self._bind()
        if self._inherited:  # these ports are no longer published, and may block the same ports on other addresses
            while self._inherited:
                self._inherited.popitem()[1].close()
            self._bind()
        return {"errors": self._port_errors()}

    def _set_dns(self, message: Message) -> Message:
        change = dns_change_from_json(message.get("change"))
        version, base = message.get("version"), message.get("base")
        if type(version) is not int or version <= 0:
            raise InvalidArgument("the version of the names must be a whole number above 0")
        if base is None:
            self._dns.replace(change)
        elif base == self._dns_version:
            self._dns.change(change)
        else:
            raise FailedPrecondition(f"the relay has version {self._dns_version} of the names, not {base}")
        self._dns_version = version
        return {"errors": self._dns.errors}

    def _set_tls(self, message: Message) -> Message:
        fields = [message.get(name) for name in ("key", "certificate", "root", "cluster_id")]
        if not all(isinstance(field, str) for field in fields):
            raise InvalidArgument("the key, the certificate, the root or the cluster's ID is missing")
        key, certificate, root, cluster_id = (str(field) for field in fields)
        bundle = PemBundle(key.encode(), certificate.encode(), root.encode())
        if (bundle, cluster_id) != self._identity:  # a restarted daemon sends the current certificate again
            tls = Tls(bundle, cluster_id)
            self._identity = (bundle, cluster_id)
            self._peers.use(tls)
            self._peer_listener.use(tls)
        return {}

    def _stats(self, message: Message) -> Message:
        return {
            "pid": os.getpid(),
            **self._counters.as_dict(),
            "open": self._capacity.used,
            "relays_in": self._peer_listener.connections,
            "relays_out": self._peers.connections,
            "plan_version": self._plan.version,
            "names_answered": self._dns.queries,
            "names_forwarded": self._dns.forwarded,
        }

    def _stop(self, message: Message) -> Message:
        drain = message.get("drain", 0)
        if type(drain) is not int or drain < 0:
            raise InvalidArgument("drain must be a number of nanoseconds, 0 or more")
        self._stopping = True
        for port in self._ports.values():
            port.close()
        self._dns.close()
        self._peer_listener.retire()
        self.loop.at_end_of_turn(self._control.close)
        self._end_at(self.loop.now + drain)
        return {}

    def _end_at(self, deadline: int) -> None:
        if self.loop.now >= deadline or not self._capacity.used:
            self.loop.at_end_of_turn(self.loop.stop)
        else:
            self.loop.call_later(SECOND // 10, lambda: self._end_at(deadline))

    def _bind(self) -> bool:
        """Bind all ports that are not bound yet. Return whether the errors have changed."""
        errors: _Errors = {}
        for binding, port in self._ports.items():
            if not port.bound:
                _try_to_bind(port, binding.host_ip or self._settings.address, binding, errors)
        if not self._peer_listener.bound:
            binding = Binding(Transport.TCP, self._settings.relay_port)
            _try_to_bind(self._peer_listener, self._settings.relay_address, binding, errors)
        changed = errors != self._errors
        self._errors = errors
        if errors and not self._retrying:
            self._retrying = True
            self.loop.call_later(BIND_RETRY, self._bind_again)
        return changed

    def _bind_again(self) -> None:
        self._retrying = False
        if not self._stopping and self._bind():
            event = {"event": "ports", "version": self._plan.version, "errors": self._port_errors()}
            self._control.send_event(event)

    def _port_errors(self) -> list[tuple[Binding, str]]:
        return sorted(self._errors.items())

    def _send_dns_errors(self, errors: Mapping[str, str]) -> None:
        self._control.send_event({"event": "names", "errors": errors})

    def _log(self, message: str, **fields: str) -> None:
        second = self.loop.now // SECOND
        if second != self._log_second:
            self._log_second, self._logged = second, 0
        self._logged += 1
        if self._logged <= MAX_LOGS:
            self._control.send_event({"event": "log", "message": message, "fields": fields})


_Errors = dict[Binding, str]
"""Maps each port to the reason why it cannot be served."""


class _Bindable(Protocol):
    def bind(self, address: str, port: int) -> None: ...


def _try_to_bind(bindable: _Bindable, address: str, binding: Binding, errors: _Errors) -> None:
    try:
        bindable.bind(address, binding.port)
    except OSError as error:
        taken = error.errno == errno.EADDRINUSE
        cause = "another program on this node uses it" if taken else os.strerror(error.errno or 0)
        errors[binding] = f"port {str(binding).removesuffix('/tcp')} cannot be served: {cause}"
