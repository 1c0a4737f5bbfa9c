"""`pyswarm daemon`: run the node's daemon in the foreground."""

import os
import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path

import click

from core.errors import InvalidArgument
from core.model import GenericResource
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import Choice, IntRange
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.daemon.config import (
    CGROUP_PARENT,
    DEFAULT_CGROUP_PARENT,
    EXECUTOR,
    EXECUTORS,
    TIMEOUT_FACTOR,
    USERSPACE_WIREGUARD,
)
lazy from pyswarm.daemon.main import DaemonConfig, run
lazy from pyswarm.daemon.node.executor_choice import stored_executor

_LEVELS = Choice(["debug", "info", "warning", "error"])

_CERTIFICATES = "SSL_CERT_FILE"
"""The environment variable with the file of public CA certificates."""


@contextmanager
def _no_public_certificates() -> Iterator[None]:
    """Prevent imports inside the block from reading public CA certificates.

    aiohttp reads all of them when it is imported. The daemon does not need them, because it trusts only its cluster's
    root certificate.
    """
    before = os.environ.get(_CERTIFICATES)
    os.environ[_CERTIFICATES] = os.devnull
    try:
        yield
    finally:
        del os.environ[_CERTIFICATES]
        if before is not None:
            os.environ[_CERTIFICATES] = before


def _checked_cgroup(context: click.Context, parameter: click.Parameter, path: str) -> str:
    if not re.fullmatch(r"(/\w[\w.@-]*)+", path, re.ASCII):
        raise click.BadParameter(f"{path!r} is no path of a cgroup: use one like {DEFAULT_CGROUP_PARENT}")
    return path


@command("daemon", "Run the daemon in the foreground.")
@click.option("--state-dir", type=click.Path(path_type=Path), default="/var/lib/pyswarm", show_default=True)
@click.option("--socket", type=click.Path(path_type=Path), default=DEFAULT_SOCKET, show_default=True)
@click.option(
    "--socket-group",
    default="",
    metavar="GROUP",
    help="Let the members of this group use the socket. They then have root's rights on all nodes.",
)
@click.option(
    "--executor",
    type=Choice(list(EXECUTORS)),
    envvar=EXECUTOR,
    help=f"Run tasks on the Docker Engine, or without an engine, with conmon and crun or runc (${EXECUTOR}; default: "
    "the node's last executor, or else docker). A change needs a drained node.",
)
@click.option(
    "--cgroup-parent",
    default=DEFAULT_CGROUP_PARENT,
    show_default=True,
    metavar="PATH",
    envvar=CGROUP_PARENT,
    callback=_checked_cgroup,
    help=f"The cgroup for the containers of the native executor (${CGROUP_PARENT}).",
)
@click.option("--engine", default="unix:///var/run/docker.sock", show_default=True, help="The Docker Engine's socket.")
@click.option("--listen-addr", default="", metavar="ADDR:PORT", help="Overrides --listen-addr of `init` and `join`.")
@click.option(
    "--generic-resource",
    multiple=True,
    metavar="KIND=NAME|NUMBER",
    help="A resource that tasks can reserve on this node: one named unit (gpu=UUID1), or a number of units (ssd=3).",
)
@click.option("--metrics-addr", default="127.0.0.1:9377", show_default=True, help="Address for metrics (empty: none).")
@click.option(
    "--timeout-factor",
    type=IntRange(1, 20),
    default=1,
    show_default=True,
    envvar=TIMEOUT_FACTOR,
    help=f"Multiplies the timeouts of connections to other nodes. Raise it on slow networks (${TIMEOUT_FACTOR}).",
)
@click.option(
    "--userspace-wireguard",
    is_flag=True,
    envvar=USERSPACE_WIREGUARD,
    help=f"Encrypt networks with wireguard-go, even if the kernel has WireGuard (${USERSPACE_WIREGUARD}).",
)
@click.option(
    "--no-memory-eviction",
    is_flag=True,
    help="Do not end the build or task that takes this node's last memory. The kernel then kills the largest process.",
)
@click.option("--log-format", type=Choice(["human", "json"]), default="human", show_default=True)
@click.option("--log-level", type=_LEVELS, default="info", show_default=True)
def daemon(
    state_dir: Path,
    socket: Path,
    socket_group: str,
    executor: str | None,
    cgroup_parent: str,
    engine: str,
    listen_addr: str,
    generic_resource: tuple[str, ...],
    metrics_addr: str,
    timeout_factor: int,
    userspace_wireguard: bool,
    no_memory_eviction: bool,
    log_format: str,
    log_level: str,
) -> int:
    generic = parse_generic_resources(generic_resource)
    # Stop grpc from printing a line for every failed handshake. This must precede the import of grpc.
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    # structlog loads rich if it is installed. This takes a tenth of the start time, and the daemon does not use rich.
    sys.modules["rich"] = None  # type: ignore[assignment]
    with _no_public_certificates():
        import_module("pyswarm.daemon.main")

    return run(
        DaemonConfig(
            state_dir,
            socket,
            engine,
            listen_addr,
            metrics_addr,
            log_format,
            log_level,
            generic,
            timeout_factor,
            socket_group,
            userspace_wireguard,
            executor or stored_executor(state_dir),
            cgroup_parent,
            memory_eviction=not no_memory_eviction,
        )
    )


def parse_generic_resources(texts: Iterable[str]) -> tuple[GenericResource, ...]:
    """Parse resources: `ssd=3` means three SSDs, and `gpu=UUID1` one named GPU. Raises InvalidArgument."""
    values: dict[str, list[str]] = {}
    for text in texts:
        for item in text.split(","):
            kind, separator, value = (part.strip() for part in item.partition("="))
            if not (kind and separator and value) or "=" in value:
                raise InvalidArgument(f"invalid generic resource {item!r}: write it like gpu=UUID1 or ssd=3")
            values.setdefault(kind, []).append(value)
    return tuple(resource for kind, found in values.items() for resource in _resources(kind, found))


def _resources(kind: str, values: list[str]) -> list[GenericResource]:
    if len(values) == 1 and _is_number(values[0]):
        number = int(values[0])
        if not 0 < number < 2**63:
            raise InvalidArgument(f"invalid generic resource '{kind}={number}': give a positive count, like {kind}=3")
        return [GenericResource(kind, value=number)]
    if any(map(_is_number, values)):
        raise InvalidArgument(
            f"generic resource {kind!r} has {', '.join(values)}: give one count, or a name for each resource"
        )
    if len(set(values)) < len(values):
        raise InvalidArgument(f"generic resource {kind!r} has a duplicate name: {', '.join(values)}")
    return [GenericResource(kind, id=value) for value in values]


def _is_number(text: str) -> bool:
    return text.removeprefix("-").removeprefix("+").isdecimal()
