"""Compares a response of pyswarm with a recorded response of Docker: all keys and values must be the same.

The exceptions are listed below, each with its reason. Ids, versions and tokens may differ. But if a recorded id occurs
twice, pyswarm's id must be the same in both places.
"""

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import Any

OTHER_VALUES = {
    "*.CreatedAt": "the time of the recording",
    "networks.Created": "the time of the recording",
    "*.UpdatedAt": "the time of the recording",
    "*.Timestamp": "the time of the recording",
    "*.LastExecution": "the time of the recording",
    "services.UpdateStatus.StartedAt": "the time of the recording",
    "services.UpdateStatus.CompletedAt": "the time of the recording",
    "*.TLSInfo.*": "another cluster's root certificate",
    "*.TLSInfo": "our in-memory nodes have no certificates",
    "*.HeartbeatPeriod": "pyswarm's default is 1 s, Docker's 5 s",
    "*.vxlanid_list": "pyswarm avoids the ids from 4096, which Swarm and Calico use",
    "*.ContainerID": "another container",
    "*.PID": "another process",
    "tasks.NodeID": "the schedulers choose different nodes",
    "tasks.Status.*": "our in-memory agents start tasks at once",
    "services.ServiceStatus.RunningTasks": "our in-memory agents start tasks at once",
    "info.Swarm.Warnings": "pyswarm's warnings have another text",
    "info.Warnings": "pyswarm's warnings have another text",
    "services.Endpoint.VirtualIPs.Addr": "the address depends on how many addresses were assigned before",
    "tasks.NetworksAttachments.Addresses": "the address depends on how many addresses were assigned before",
    "distribution.message": "this message comes from the engine",
}
OTHER_KEYS = {
    "networks.EnableIPv4": "Docker has the field since version 28",
    "tasks.NetworksAttachments.Network.Spec.DriverConfiguration.Name": "Docker omits it for the ingress network",
    "tasks.NetworksAttachments.Network.Spec.IPAMOptions": "Docker has an empty object for the ingress network",
    "*.Privileges.NoNewPrivileges": "Docker has the field since version 26",
    "services.PreviousSpec": "pyswarm keeps the previous spec if an update changes nothing",
    "*.FeatureLevel": "only pyswarm names the format of its state",
    "*.Spec.EncryptNetworks": "only pyswarm has this setting",
    "*.Options.encrypted": "pyswarm encrypts networks by default",
    "tasks.NetworksAttachments.Network.Spec.DriverConfiguration.Options": "they have the default option encrypted",
    "tasks.StopReason": "only pyswarm stores why it has stopped a task",
    "*.Revision": "only pyswarm has versions of secrets and configs",
    "tasks.NodeID": "recorded before the task was placed",
    "tasks.Status.ContainerStatus": "recorded before the container was made",
}
LONGER_TEXTS = {
    "services.message": "pyswarm adds the rules for names",
}

ID = re.compile(r"\b[a-z0-9]{25}\b")
_TOKEN = re.compile(r"SWMTKN-1-[a-z0-9]{50}-[a-z0-9]{25}")
_KEY = re.compile(r"SWMKEY-1-[A-Za-z0-9+/]{43}")
_IDENTIFIERS = (
    ".ID",
    ".Id",
    ".NetworkID",
    ".NodeID",
    ".Index",
    ".JoinTokens.Worker",
    ".JoinTokens.Manager",
    ".UnlockKey",
)
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{0,8}[1-9])?Z")


class Comparator:
    """Compares the responses of several requests, and stores which id of pyswarm corresponds to each recorded id."""

    def __init__(self) -> None:
        self.ours: dict[str, str] = {}
        """Maps each recorded id, token and version to pyswarm's value."""

    def translate(self, text: str) -> str:
        """Replace all known recorded ids and tokens in `text` with pyswarm's ids and tokens."""
        text = _TOKEN.sub(lambda match: self.ours.get(match[0], match[0]), text)
        return ID.sub(lambda match: self.ours.get(match[0], match[0]), text)

    def differences(self, endpoint: str, recorded: Any, ours: Any, *, cut: bool = False) -> list[str]:
        """Return the differences. `cut` means that the recorded list contains only some of the items."""
        if cut and isinstance(ours, list):
            kept = {self.translate(_match_key(item) or "") for item in recorded}
            ours = [item for item in ours if _match_key(item) in kept]
        return list(self._compare(endpoint, recorded, ours))

    def _compare(self, path: str, recorded: Any, ours: Any) -> Iterator[str]:
        if recorded is None and _warns_of_volumes(path, ours):
            return
        if _listed(path, OTHER_VALUES):
            if type(recorded) is not type(ours):
                yield f"{path}: {ours!r} is not of the type of {recorded!r}"
            elif path.endswith(("At", "Created", "Timestamp")) and not _TIME.fullmatch(ours):
                yield f"{path}: {ours!r} is not a time as Go writes it"
        elif isinstance(recorded, dict) and isinstance(ours, dict):
            yield from self._compare_objects(path, recorded, ours)
        elif isinstance(recorded, list) and isinstance(ours, list):
            yield from self._compare_lists(path, recorded, ours)
        elif path.endswith(_IDENTIFIERS) and recorded != "":
            yield from self._correspond(path, recorded, ours)
        elif isinstance(recorded, str) and isinstance(ours, str):
            wanted = self.translate(recorded)
            if ours != wanted and not (_listed(path, LONGER_TEXTS) and ours.startswith(wanted)):
                yield f"{path}: {ours!r} instead of {wanted!r}"
        elif recorded != ours or isinstance(recorded, bool) is not isinstance(ours, bool):
            yield f"{path}: {ours!r} instead of {recorded!r}"

    def _compare_objects(self, path: str, recorded: dict[str, Any], ours: dict[str, Any]) -> Iterator[str]:
        for key in sorted(recorded.keys() | ours.keys()):
            inner = f"{path}.{key}"
            if key in recorded and key in ours:
                yield from self._compare(inner, recorded[key], ours[key])
            elif not _listed(inner, OTHER_KEYS) and not _warns_of_volumes(inner, ours.get(key)):
                yield f"{inner}: is {'missing' if key in recorded else 'not in the recorded answer'}"

    def _compare_lists(self, path: str, recorded: list[Any], ours: list[Any]) -> Iterator[str]:
        """Yield the differences of two lists.

        The order of the lists may differ: objects with the same name, slot or address are compared.
        """
        if len(recorded) != len(ours):
            yield f"{path}: {len(ours)} items instead of {len(recorded)}"
        by_name = {_match_key(item): item for item in ours}
        for position, item in enumerate(recorded[: len(ours)]):
            name = self.translate(_match_key(item) or "") or None
            if name is not None and name not in by_name:
                yield f"{path}: no item for {name}"
                continue
            yield from self._compare(path, item, by_name[name] if name is not None else ours[position])

    def _correspond(self, path: str, recorded: Any, ours: Any) -> Iterator[str]:
        """Store `ours` for `recorded`. Yield a difference if an id, token or key is invalid or has changed."""
        if type(recorded) is not type(ours):
            yield f"{path}: {ours!r} is not of the type of {recorded!r}"
            return
        known = self.ours.setdefault(str(recorded), str(ours))
        if path.endswith(".Index"):
            self.ours[str(recorded)] = str(ours)
        elif known != ours:
            yield f"{path}: {ours!r}, but it was {known!r} before"
        elif path.endswith(("ID", "Id")) and not ID.fullmatch(ours):
            yield f"{path}: {ours!r} is not an id"
        elif ".JoinTokens." in path and not _TOKEN.fullmatch(ours):
            yield f"{path}: {ours!r} is not a token"
        elif path.endswith(".UnlockKey") and not _KEY.fullmatch(ours):
            yield f"{path}: {ours!r} is not a key"


def _match_key(item: Any) -> str | None:
    """Return the text that identifies an object in a list: a name, an address, or a task's slot or node."""
    if not isinstance(item, dict):
        return None
    if "ServiceID" in item:
        return f"task {item.get('Slot', item.get('NodeID'))} of {item['ServiceID']}"
    if "NetworkID" in item:
        return str(item["NetworkID"])
    name: str | None = item.get("Spec", {}).get("Name") or item.get("Status", {}).get("Addr") or item.get("Addr")
    return name or item.get("Name") or item.get("Network", {}).get("Spec", {}).get("Name")


def _warns_of_volumes(path: str, value: Any) -> bool:
    """Return whether `value` has only warnings about the placement of volumes, which Docker does not give."""
    return path == "services.Warnings" and bool(value) and all(text.startswith("WARNING: volume ") for text in value)


def _listed(path: str, rules: dict[str, str]) -> bool:
    return any(fnmatchcase(path, rule) for rule in rules)
