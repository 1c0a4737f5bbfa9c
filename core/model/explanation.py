"""Explains where tasks run, or why tasks wait. Explanations are computed on request and not stored."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Objection:
    """The reasons why one of the scheduler's filters rejects a node."""

    filter: str = ""
    reasons: tuple[str, ...] = ()
    """The problems, each with its remedy."""
    commands: tuple[str, ...] = ()
    """For each reason, the command with which it ends, or an empty text. Empty if no reason has a command."""


@dataclass(frozen=True, slots=True)
class NodeFit:
    """Whether a node can run one more task of a service."""

    node_id: str = ""
    hostname: str = ""
    tasks: int = 0
    """The number of the service's tasks on the node."""
    planned: int = 0
    """The number of tasks that a dry run placed on the node."""
    objections: tuple[Objection, ...] = ()
    """Why the node cannot run one more task; empty if it can."""
    failures: str = ""
    """What the node lacks, recent task failures on it, published ports that it cannot serve, and networks that it
    cannot set up, with remedies."""


@dataclass(frozen=True, slots=True)
class Explanation:
    """The explanation for a service, for one task, or for a service that does not exist yet (a dry run)."""

    service_id: str = ""
    service_name: str = ""
    task_id: str = ""
    node_id: str = ""
    waiting: int = 0
    """The number of tasks that wait for a node."""
    message: str = ""
    nodes: tuple[NodeFit, ...] = ()
    """Sorted by hostname."""
    volumes: tuple[str, ...] = ()
    """Problems with the service's volumes, each with its remedy."""
