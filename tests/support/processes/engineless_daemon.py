"""`engineless_daemon.py HOSTNAME ARGUMENTS...` runs `pyswarm ARGUMENTS...` with simulated containers.

No ports are published. PYTHONPATH may select the last release, so this file may import only what that has too.
"""

import sys
from functools import cached_property
from types import MappingProxyType, SimpleNamespace
from typing import Any

from core.model import IngressAck, NetworkAck
from ingress.kernel.ports import KernelPorts
from pyswarm.cli.main import main
from pyswarm.daemon.node import execution, member
from tests.support.fakes.fake_executor import FakeExecutor, Script

OVERLAY_HOST = "overlay"
"""A node of this name also accepts tasks with networks."""
JOB_IMAGE = "simulated-job"
"""Containers of this image succeed at once. All others run until they are stopped."""


def script_of(task: Any) -> Script:
    return Script(runs_for=0.0 if task.spec.container.image.startswith(JOB_IMAGE) else None)


class NoRelay:
    """Replaces `ingress.client.RelayPorts`, and publishes no ports."""

    unserved: tuple[Any, ...] = ()
    dns = use_network = None
    foreign = SimpleNamespace(refusal=None, listening={})

    @cached_property
    def kernel(self) -> Any:
        return KernelPorts("")

    def __init__(self, *_: object, **__: object) -> None: ...

    def hand_over(self, numbers: object) -> None: ...

    async def start(self) -> None: ...

    async def apply(self, state: Any) -> Any:
        return IngressAck(state.version)

    async def rotate(self, credentials: object) -> None: ...

    async def stop(self, kill: bool = False) -> None: ...


class NoNetworks:
    """Replaces `worker.network.node.NodeNetworks`, and leaves the host's networks alone."""

    features = problems = host_subnets = host_routes = errors = known = ()
    encryption_problem = ""
    far_nodes = MappingProxyType({})
    data_path = None

    def set_certificate(self, certificate: bytes) -> None: ...

    async def nothing(self, *_: object) -> None: ...

    run = repair = remove = close = nothing

    async def attachments(self, task: object) -> tuple[Any, ...]:
        return ()


class SimulatedNetworks(NoNetworks):
    """Only for the agent: if the rest of the daemon saw these features, it would change the host's firewall."""

    features = ("overlay",)

    async def apply(self, update: Any) -> Any:
        return NetworkAck(update.version)


if __name__ == "__main__":
    _, hostname, *sys.argv[1:] = sys.argv
    setattr(member, "RelayPorts", NoRelay)  # noqa: B010
    setattr(execution, "ContainerExecutor", lambda *_, **__: FakeExecutor(hostname, script=script_of))  # noqa: B010
    setattr(member, "open_networks", lambda *_, **__: NoNetworks())  # noqa: B010
    if hostname == OVERLAY_HOST:
        agent = member.Agent
        setattr(member, "Agent", lambda **parts: agent(**parts | {"networks": SimulatedNetworks()}))  # noqa: B010
    main()
