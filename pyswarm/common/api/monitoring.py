"""Findings, explanations, events and resource usage."""

from typing import NotRequired, TypedDict, final

from pyswarm.common.api.base import Labels, Meta

Subject = TypedDict("Subject", {"Type": str, "Name": str, "ID": str}, total=False)


class Finding(TypedDict):
    """A finding. The daemon always sends the first four keys, but a client's own notes may have only `Message`."""

    Code: NotRequired[str]
    Kind: NotRequired[str]
    """The same as `Code`."""
    Severity: NotRequired[str]
    Message: str
    Subject: NotRequired[Subject]
    Services: NotRequired[list[str]]
    Remedy: NotRequired[str]
    Command: NotRequired[str]
    ReplacesData: NotRequired[bool]
    TaskID: NotRequired[str]
    Route: NotRequired[str]
    URL: NotRequired[str]
    Undecided: NotRequired[bool]
    Details: NotRequired[list[str]]


Findings = TypedDict("Findings", {"Findings": list[Finding]})
Objection = TypedDict("Objection", {"Filter": str, "Reasons": list[str], "Commands": NotRequired[list[str]]})


class NodeFit(TypedDict):
    ID: str
    Hostname: str
    Tasks: NotRequired[int]
    Planned: NotRequired[int]
    Objections: list[Objection]
    Failures: NotRequired[str]


TaskStop = TypedDict("TaskStop", {"TaskID": str, "Task": str, "Reason": str})


class Explanation(TypedDict):
    ServiceID: NotRequired[str]
    ServiceName: NotRequired[str]
    TaskID: NotRequired[str]
    NodeID: NotRequired[str]
    Waiting: int
    Message: str
    Nodes: list[NodeFit]
    Volumes: NotRequired[list[str]]
    LastStop: NotRequired[TaskStop]
    Findings: NotRequired[list[Finding]]


class Slot(TypedDict):
    Number: int
    State: str
    NodeID: NotRequired[str]
    Error: NotRequired[str]
    Failures: NotRequired[int]
    Abandoned: NotRequired[bool]


class ServiceStatus(TypedDict):
    ServiceID: str
    ServiceName: str
    Phase: str
    Running: int
    Desired: int
    Completed: int
    Done: int
    Total: int
    Active: int
    Cause: NotRequired[Finding]
    Abandoned: NotRequired[int]
    UpdateFailure: NotRequired[str]
    Awaits: NotRequired[str]
    Rejections: NotRequired[int]
    FetchedAt: NotRequired[int]
    Slots: NotRequired[list[Slot]]


NotifierSpec = TypedDict("NotifierSpec", {"Name": str, "Labels": Labels, "Heartbeat": bool, "Team": NotRequired[str]})


class Notifier(Meta):
    Spec: NotifierSpec
    Scheme: str
    Problems: list[str]
    Queued: int
    Error: NotRequired[str]
    SentAt: NotRequired[str]


class HistoryEntry(TypedDict):
    Time: str
    LastTime: str
    Event: str
    Details: str
    Tasks: NotRequired[list[str]]


History = TypedDict("History", {"CompleteSince": NotRequired[str], "Events": list[HistoryEntry]})
Actor = TypedDict("Actor", {"ID": str, "Attributes": dict[str, str]}, total=False)
OlderEvent = TypedDict("OlderEvent", {"status": str, "id": str, "from": str}, total=False)
"""The keys that engines add to the events of containers, for clients of earlier API versions."""


class Event(OlderEvent):
    Type: str
    Action: str
    Actor: Actor
    scope: str
    time: int
    timeNano: int


class Usage(TypedDict):
    CPU: float
    Memory: int
    MemoryLimit: int
    NetworkReceived: int
    NetworkSent: int
    DiskRead: int
    DiskWritten: int
    Processes: int


@final
class ServiceUsage(Usage):
    ID: str
    Name: str
    Tasks: int


@final
class TaskUsage(Usage):
    ID: str
    Name: str
    ServiceID: str
    NodeID: str
    ContainerID: str


class NodeUsage(TypedDict):
    ID: str
    Hostname: str
    Tasks: int
    CPU: float
    CPUs: float
    CPUReserved: float
    Memory: int
    MemoryTotal: int
    MemoryReserved: int
    Disks: NotRequired[dict[str, float]]


class UsagePoint(TypedDict):
    Time: str
    CPU: NotRequired[float]
    Memory: NotRequired[int]
    Requests: NotRequired[float]
    Errors: NotRequired[float]
    Latency: NotRequired[float]
    Disks: NotRequired[dict[str, float]]


UsageMark = TypedDict("UsageMark", {"Time": str, "Alert": bool, "Text": str})
UsageHistory = TypedDict("UsageHistory", {"Points": list[UsagePoint], "Marks": list[UsageMark]})


MissingReport = TypedDict("MissingReport", {"NodeID": str, "Hostname": str, "Reason": str})


class Stats(TypedDict):
    Time: str
    Services: list[ServiceUsage]
    Tasks: list[TaskUsage]
    Nodes: list[NodeUsage]
    Missing: list[MissingReport]


class Traffic(TypedDict):
    Requests: int
    ClientErrors: int
    ServerErrors: int
    FailedConnections: int
    Latency: float


class RouteTraffic(Traffic):
    Route: str
    ServiceID: str
    ServiceName: str


Load = TypedDict("Load", {"Metric": str, "Value": float, "Target": float, "Text": str})


class AutoscaleStatus(TypedDict):
    ServiceID: str
    Loads: list[Load]
    Hold: NotRequired[str]
    ShrinksAt: NotRequired[str]


class AuditEntry(TypedDict):
    Time: str
    Manager: str
    User: str
    TokenID: str
    Address: str
    Action: str
    Object: str
    Stack: str
    Result: str
    Status: int
    Fields: list[str]


class AuditTrail(TypedDict):
    Entries: list[AuditEntry]
    Unreachable: dict[str, str]
    Damaged: dict[str, int]
    More: bool
