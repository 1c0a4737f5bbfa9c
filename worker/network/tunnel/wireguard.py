"""Creates and configures a WireGuard device: the kernel's, or that of the program wireguard-go.

All functions block. They raise OSError or FailedPrecondition.
"""

import shutil
import socket
import struct
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple, Protocol

from core.errors import FailedPrecondition
from core.linux import netlink
from core.linux.netlink import ACKNOWLEDGE, DUMP, NESTED, attributes, pack_attribute
from core.model.tunnels import PORT, USERSPACE
from core.programs import run_program
from worker.network.links import run_all
from worker.network.tunnel.plan import Peer, PeerState

Changes = Mapping[bytes, Peer | None]
"""Peers by their public keys. None removes the peer."""


class WireGuard(Protocol):
    kind: str
    """The device's type in the output of `ip link`."""

    def create(self, name: str, mtu: int) -> None:
        """Create the device. Its UDP socket stays in the calling thread's namespace when the device is moved."""
        ...

    def set(self, name: str, private_key: bytes, changes: Changes) -> None:
        """Set the key and the port, and change peers. The current key keeps the sessions."""
        ...

    def peers(self, name: str) -> dict[bytes, PeerState]: ...


class Support(NamedTuple):
    is_userspace: bool
    """Whether the host needs wireguard-go."""
    problem: str = ""
    """Why it cannot encrypt networks, with advice; empty if it can."""


def find_support(prefers_userspace: bool = False) -> Support:
    """Return how this host encrypts networks: with its kernel if possible. Create no device."""
    if not prefers_userspace and _has_kernel_module():
        return Support(is_userspace=False)
    cause = "the daemon has --userspace-wireguard" if prefers_userspace else "the kernel has no WireGuard"
    if shutil.which(USERSPACE) is None:
        return Support(True, f"{cause}, and {USERSPACE} is missing: run `apt install {USERSPACE}`")
    if not Path("/dev/net/tun").exists():
        return Support(True, f"{cause}, and {USERSPACE} needs /dev/net/tun: run `modprobe tun`")
    return Support(is_userspace=True)


def _has_kernel_module() -> bool:
    try:
        with netlink.open_socket(netlink.GENERIC) as sock:
            _family(sock)
    except OSError:
        return False
    return True


# The numbers are from linux/genetlink.h and linux/wireguard.h.
_CONTROLLER, _GET_FAMILY, _FAMILY_ID, _FAMILY_NAME = 16, 3, 1, 2
_GET_DEVICE, _SET_DEVICE = 0, 1
_NAME, _PRIVATE_KEY, _LISTEN_PORT, _PEERS = 2, 3, 6, 8
_PUBLIC_KEY, _FLAGS, _ENDPOINT, _KEEPALIVE, _HANDSHAKE, _RECEIVED, _SENT, _ALLOWED_IPS = 1, 3, 4, 5, 6, 7, 8, 9
_IP_FAMILY, _IP_ADDRESS, _IP_PREFIX = 1, 2, 3
_REMOVE = 1
_COMMAND = struct.Struct("=BBxx")
_BATCH = 400
"""The number of peers in one message. An attribute has at most 64 KiB."""


class KernelWireGuard:
    """Call `set` and `peers` in the device's namespace."""

    kind = "wireguard"

    def create(self, name: str, mtu: int) -> None:
        run_all([f"link add {name} mtu {mtu} type wireguard"])

    def set(self, name: str, private_key: bytes, changes: Changes) -> None:
        device = _pack({_NAME: name.encode() + b"\0", _PRIVATE_KEY: private_key, _LISTEN_PORT: _bytes(PORT, 2)})
        peers = [pack_attribute(NESTED, _pack_peer(key, peer)) for key, peer in changes.items()]
        with netlink.open_socket(netlink.GENERIC) as sock:
            family = _family(sock)
            for begin in range(0, len(peers) or 1, _BATCH):
                batch = pack_attribute(_PEERS | NESTED, b"".join(peers[begin : begin + _BATCH]))
                list(netlink.request(sock, family, ACKNOWLEDGE, _COMMAND.pack(_SET_DEVICE, 1) + device + batch))

    def peers(self, name: str) -> dict[bytes, PeerState]:
        found: dict[bytes, dict[int, bytes]] = {}
        with netlink.open_socket(netlink.GENERIC) as sock:
            body = _COMMAND.pack(_GET_DEVICE, 1) + pack_attribute(_NAME, name.encode() + b"\0")
            for message in netlink.request(sock, _family(sock), DUMP, body):
                for _, peer in attributes(dict(attributes(message[_COMMAND.size :])).get(_PEERS, b"")):
                    fields = dict(attributes(peer))
                    found.setdefault(fields[_PUBLIC_KEY], {}).update(fields)  # a peer can continue in the next message
        return {key: _peer_state(fields) for key, fields in found.items()}


def _family(sock: socket.socket) -> int:
    """Return the type of WireGuard's messages. The kernel loads its module for this request."""
    body = _COMMAND.pack(_GET_FAMILY, 1) + pack_attribute(_FAMILY_NAME, b"wireguard\0")
    (message,) = netlink.request(sock, _CONTROLLER, ACKNOWLEDGE, body)
    return _number(dict(attributes(message[_COMMAND.size :]))[_FAMILY_ID])


def _pack_peer(key: bytes, peer: Peer | None) -> bytes:
    if peer is None:
        return _pack({_PUBLIC_KEY: key, _FLAGS: _bytes(_REMOVE, 4)})
    allowed = {_IP_FAMILY: _bytes(socket.AF_INET, 2), _IP_ADDRESS: socket.inet_aton(peer.address), _IP_PREFIX: b"\x20"}
    fields = {
        _PUBLIC_KEY: key,
        _KEEPALIVE: _bytes(peer.keepalive, 2),
        _ALLOWED_IPS | NESTED: pack_attribute(NESTED, _pack(allowed)),
    }
    if peer.endpoint:
        address, port = ip_address(peer.endpoint).packed, PORT.to_bytes(2, "big")
        fields[_ENDPOINT] = (
            _bytes(socket.AF_INET6, 2) + port + bytes(4) + address + bytes(4)
            if ":" in peer.endpoint
            else _bytes(socket.AF_INET, 2) + port + address + bytes(8)
        )
    return _pack(fields)


def _peer_state(fields: Mapping[int, bytes]) -> PeerState:
    allowed = [dict(attributes(item))[_IP_ADDRESS] for _, item in attributes(fields.get(_ALLOWED_IPS, b""))]
    endpoint = ""
    if raw := fields.get(_ENDPOINT):
        host = ip_address(raw[8:24] if _number(raw[:2]) == socket.AF_INET6 else raw[4:8])
        endpoint = _endpoint(str(host), int.from_bytes(raw[2:4], "big"))
    peer = Peer(str(ip_address(allowed[-1])) if allowed else "", endpoint, _number(fields[_KEEPALIVE]))
    return PeerState(peer, _number(fields[_HANDSHAKE][:8]), _number(fields[_SENT]), _number(fields[_RECEIVED]))


def _endpoint(host: str, port: int) -> str:
    """Return `Peer.endpoint`. With another port, the endpoint is a NAT's, and equals no wanted one."""
    return host if port == PORT else ""


def _pack(fields: Mapping[int, bytes]) -> bytes:
    return b"".join(pack_attribute(kind, value) for kind, value in fields.items())


def _bytes(number: int, size: int) -> bytes:
    return number.to_bytes(size, sys.byteorder)


def _number(value: bytes) -> int:
    return int.from_bytes(value, sys.byteorder)


_SOCKETS = Path("/var/run/wireguard")
_TIMEOUT = 10.0
_MTU_DELAY = 0.2
"""Seconds in which wireguard-go notices the MTU. It cannot read it after the device has left its namespace."""


class UserspaceWireGuard:
    """The process runs until its device is deleted."""

    kind = "tun"

    def create(self, name: str, mtu: int) -> None:
        done = run_program([USERSPACE, name])
        if done.returncode:
            raise FailedPrecondition(f"{USERSPACE} failed: {(done.stdout or done.stderr).strip()[-300:]}")
        self.peers(name)  # waits for the process, which sets its own MTU at the start
        run_all([f"link set {name} mtu {mtu}"])
        time.sleep(_MTU_DELAY)

    def set(self, name: str, private_key: bytes, changes: Changes) -> None:
        # Setting the port reopens the socket, which loses packets.
        port = () if f"listen_port={PORT}" in _call(name, ["get=1"]) else (f"listen_port={PORT}",)
        _call(name, ["set=1", f"private_key={private_key.hex()}", *port, *_peer_lines(changes)])

    def peers(self, name: str) -> dict[bytes, PeerState]:
        found: list[dict[str, str]] = [{}]
        for line in _call(name, ["get=1"]):
            field, _, value = line.partition("=")
            if field == "public_key":
                found.append({})
            found[-1][field] = value
        states = {}
        for fields in found[1:]:
            host, _, port = fields.get("endpoint", ":0").rpartition(":")
            address, endpoint = fields.get("allowed_ip", "").removesuffix("/32"), _endpoint(host.strip("[]"), int(port))
            peer = Peer(address, endpoint, int(fields["persistent_keepalive_interval"]))
            numbers = (int(fields[name]) for name in ("last_handshake_time_sec", "tx_bytes", "rx_bytes"))
            states[bytes.fromhex(fields["public_key"])] = PeerState(peer, *numbers)
        return states


def _peer_lines(changes: Changes) -> Iterator[str]:
    for key, peer in changes.items():
        yield f"public_key={key.hex()}"
        if peer is None:
            yield "remove=true"
            continue
        if peer.endpoint:
            yield f"endpoint=[{peer.endpoint}]:{PORT}" if ":" in peer.endpoint else f"endpoint={peer.endpoint}:{PORT}"
        yield f"allowed_ip={peer.address}/32"
        yield f"persistent_keepalive_interval={peer.keepalive}"


def _call(name: str, lines: Iterable[str]) -> list[str]:
    """Send a request of WireGuard's text protocol, and return the lines of the response. They contain the key."""
    with socket.socket(socket.AF_UNIX) as sock:
        sock.settimeout(_TIMEOUT)
        sock.connect(str(_SOCKETS / f"{name}.sock"))
        sock.sendall("\n".join([*lines, "", ""]).encode())
        sock.shutdown(socket.SHUT_WR)
        with sock.makefile() as file:
            response = file.read().split()
    if response[-1:] != ["errno=0"]:
        status = next((line for line in response if line.startswith("errno=")), "no response")
        raise FailedPrecondition(f"{USERSPACE} refuses a request ({status})")
    return response[:-1]
