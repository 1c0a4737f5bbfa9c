"""Simulates hosts and containers by network namespaces. Each has a thread that runs Python functions inside it."""

import os
import socket
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress

_TIMEOUT = 10.0


class Namespace:
    """A network namespace, and a thread that runs functions inside it. `close` deletes the namespace."""

    def __init__(self, name: str) -> None:
        self.name = f"{name}-{os.getpid()}"
        run("ip", "netns", "add", self.name)
        self._thread = thread_in(f"/run/netns/{self.name}")
        self.ip("link set lo up")

    def call[**P, T](self, function: Callable[P, T], *arguments: P.args, **named: P.kwargs) -> T:
        """Run the function inside the namespace, and return its result."""
        return self.begin(function, *arguments, **named).result()

    def begin[**P, T](self, function: Callable[P, T], *arguments: P.args, **named: P.kwargs) -> Future[T]:
        """Run the function inside the namespace when earlier functions have ended.

        Return without waiting for the function.
        """
        return self._thread.submit(function, *arguments, **named)

    def ip(self, command: str) -> None:
        run("ip", "-n", self.name, *command.split())

    def set(self, *settings: str) -> None:
        """Set kernel parameters, as in `net.ipv4.ip_forward=1`."""
        self.call(run, "sysctl", "-qw", *settings)

    def close(self) -> None:
        self._thread.shutdown()
        run("ip", "netns", "del", self.name)


def thread_in(namespace: str) -> ThreadPoolExecutor:
    """Return a thread that runs functions inside the network namespace with this path."""
    return ThreadPoolExecutor(1, initializer=enter, initargs=(namespace,))


def enter(namespace: str) -> None:
    """Move the calling thread into the network namespace with this path."""
    with open(namespace, "rb") as file:
        os.setns(file, os.CLONE_NEWNET)


class Hosts:
    """Hosts that are connected by a switch. Their addresses are 192.168.55.NUMBER."""

    def __init__(self, stack: ExitStack) -> None:
        """Create the switch. `stack` deletes all namespaces."""
        self._stack = stack
        self._switch = self.namespace("switch")
        self._switch.ip("link add br0 type bridge")
        self._switch.ip("link set br0 up")

    def namespace(self, name: str) -> Namespace:
        made = Namespace(name)
        self._stack.callback(made.close)
        return made

    def host(self, number: int) -> Namespace:
        host = self.namespace(f"host{number}")
        self._switch.ip(f"link add up{number} type veth peer name eth0 netns {host.name}")
        self._switch.ip(f"link set up{number} master br0 up")
        host.ip("link set eth0 up")
        host.ip(f"address add 192.168.55.{number}/24 dev eth0")
        host.set("net.ipv4.ip_forward=1", "net.bridge.bridge-nf-call-iptables=1")
        return host

    def container(self, host: Namespace, bridge: str, address: str, mac: str, gateway: str) -> Namespace:
        """Create a container on `host`, and connect it only to `bridge`."""
        name = f"c{address.replace('.', '')}"
        container = self.namespace(name)
        host.ip(f"link add {name} type veth peer name eth0 netns {container.name}")
        host.ip(f"link set {name} master {bridge} up")
        container.ip(f"link set eth0 address {mac} mtu 1450 up")
        container.ip(f"address add {address}/16 dev eth0")
        container.ip(f"route add default via {gateway}")
        return container


def run(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr}"
    return done.stdout


def serve(name: str, port: int) -> None:
    """Start a TCP server and a UDP server. They answer with `name` and the client's address.

    Then the TCP server sends back all data that it receives.
    """
    server = socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
    datagrams = udp_server(port)

    def serve_tcp() -> None:
        while True:
            connection, (client, *_) = server.accept()
            address = client.removeprefix("::ffff:")
            threading.Thread(target=echo, args=(connection, address), daemon=True).start()

    def echo(connection: socket.socket, client: str) -> None:
        with connection, suppress(ConnectionResetError):
            connection.sendall(f"{name} {client}".encode())
            while data := connection.recv(100):
                connection.sendall(data)

    def serve_udp() -> None:
        while True:
            _, address = datagrams.recvfrom(100)
            datagrams.sendto(f"{name} {address[0].removeprefix('::ffff:')}".encode(), address)

    for function in (serve_tcp, serve_udp):
        threading.Thread(target=function, daemon=True).start()


def udp_server(port: int) -> socket.socket:
    server = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    server.bind(("", port))
    return server


def ask(address: str, port: int) -> str:
    """Return the server's response on a new connection. Raises OSError."""
    with tcp_client(address, port) as connection:
        return connection.recv(100).decode()


def tcp_client(address: str, port: int) -> socket.socket:
    return socket.create_connection((address, port), _TIMEOUT)


def udp_client(address: str, port: int) -> socket.socket:
    client = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    client.settimeout(_TIMEOUT)
    client.connect((address, port))
    return client


def ask_again(client: socket.socket) -> str:
    """Send a datagram and return the response. Raises OSError."""
    client.send(b"question")
    return client.recv(100).decode()
