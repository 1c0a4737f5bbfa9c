"""`engineless_daemon.py HOSTNAME ARGUMENTS...` runs `pyswarm ARGUMENTS...` with simulated containers.

No ports are published. PYTHONPATH selects the version of pyswarm, so this file may import only what all versions have.
"""

import sys
from functools import cached_property
from typing import Any

from core.model import IngressAck
from pyswarm.cli.main import main

try:
    from pyswarm.daemon.node import member
except ModuleNotFoundError:  # up to version 0.2.0
    from pyswarm.node import member
try:
    from worker.executor.fake import FakeExecutor  # up to version 0.2.0
except ModuleNotFoundError:
    from tests.support.fakes.fake_executor import FakeExecutor


class NoRelay:
    """Replaces `ingress.client.RelayPorts`, and publishes no ports."""

    unserved: tuple[Any, ...] = ()
    dns = use_network = None
    names = None  # `dns` up to version 0.2.0

    @cached_property
    def kernel(self) -> Any:
        from ingress.kernel.ports import KernelPorts  # the first release has no such module, and does not call this

        return KernelPorts("")

    def __init__(self, *_: object, **__: object) -> None: ...

    async def start(self) -> None: ...

    async def apply(self, state: Any) -> Any:
        return IngressAck(state.version)

    async def rotate(self, credentials: object) -> None: ...

    async def stop(self, kill: bool = False) -> None: ...


class NoNetworks:
    """Replaces `worker.network.node.NodeNetworks`, and leaves the host's networks alone."""

    features = problems = host_subnets = host_routes = errors = known = ()
    encryption_problem = ""
    data_path = None

    def set_certificate(self, certificate: bytes) -> None: ...

    async def nothing(self, *_: object) -> None: ...

    run = repair = remove = close = nothing

    async def attachments(self, task: object) -> tuple[Any, ...]:
        return ()


if __name__ == "__main__":
    _, hostname, *sys.argv[1:] = sys.argv
    setattr(member, "RelayPorts", NoRelay)  # noqa: B010
    if execution := sys.modules.get("pyswarm.daemon.node.execution"):
        setattr(execution, "ContainerExecutor", lambda *_, **__: FakeExecutor(hostname))  # noqa: B010
    else:  # an earlier version
        setattr(member, "DockerExecutor", lambda *_, **__: FakeExecutor(hostname))  # noqa: B010
    setattr(member, "open_networks", lambda *_, **__: NoNetworks())  # noqa: B010
    main()
