"""Converts a seccomp profile in Docker's format to the filter of an OCI configuration.

Docker's format adds conditions on capabilities, the architecture and the kernel to each rule.
"""

import errno
import functools
import json
import re
from collections.abc import Mapping
from typing import Any

from core.docker.oci import architecture_name
from worker.executor.native.confinement.facts import Host
from worker.task_errors import TaskError

_ARCHITECTURES = {"amd64": "X86_64", "arm64": "AARCH64"}
"""Names of libseccomp that differ from Docker's by more than the case."""
_SETTINGS = {
    "defaultAction": str,
    "defaultErrnoRet": int,
    "architectures": list,
    "flags": list,
    "listenerPath": str,
    "listenerMetadata": str,
}
_NEVER_ALLOWED = (
    "_sysctl add_key create_module get_kernel_syms io_uring_enter io_uring_register io_uring_setup kexec_file_load "
    "kexec_load keyctl migrate_pages move_pages nfsservctl pivot_root query_module request_key swapoff swapon sysfs "
    "uselib userfaultfd ustat vm86 vm86old"
)
"""System calls that are older than the default profile, and that it does not name."""
_DENIED = {"action": "SCMP_ACT_ERRNO", "errnoRet": errno.EPERM}


@functools.lru_cache(maxsize=16)
def default_filter(profile: str, capabilities: frozenset[str], host: Host) -> dict[str, Any]:
    """Return the filter for the default profile, in which calls that are newer than the profile fail with ENOSYS.

    Only then do programs fall back to older calls. runc arranges this by itself, but crun does not. The same calls are
    allowed as by `seccomp_filter`.
    """
    result = seccomp_filter(profile, capabilities, host)
    rules = result["syscalls"]
    known = {*_NEVER_ALLOWED.split(), *(name for rule in json.loads(profile)["syscalls"] for name in rule["names"])}
    denied = known - {name for rule in rules for name in rule["names"]}
    opposites = [
        {"names": rule["names"], **_DENIED, "args": [opposite]}
        for rule in rules
        for argument in rule.get("args", ())
        for opposite in _opposites(argument)
    ]
    added = [{"names": sorted(denied), **_DENIED}, *opposites]
    return result | {"defaultErrnoRet": errno.ENOSYS, "syscalls": [*rules, *added]}


def _opposites(argument: dict[str, Any]) -> list[dict[str, Any]]:
    """Return conditions of which one is true if `argument` is false; none for the allowed values of personality(2)."""
    if argument["op"] == "SCMP_CMP_MASKED_EQ":  # flags that must not be set
        flags = (1 << bit for bit in range(64) if argument["value"] >> bit & 1)
        return [argument | {"value": flag, "valueTwo": flag} for flag in flags]
    return [argument | {"op": "SCMP_CMP_EQ"}] if argument["op"] == "SCMP_CMP_NE" else []


@functools.lru_cache(maxsize=16)
def seccomp_filter(profile: str, capabilities: frozenset[str], host: Host) -> dict[str, Any]:
    """Return the filter for a profile in JSON. Callers share the result, so do not change it.

    Raises TaskError if the profile is invalid.
    """
    try:
        return _filter(json.loads(profile), capabilities, host)
    except (ValueError, RecursionError) as error:
        raise TaskError(f"invalid seccomp profile: {error}") from None


def _filter(profile: object, capabilities: frozenset[str], host: Host) -> dict[str, Any]:
    settings = _object(profile, "the profile")
    if not _field(settings, "defaultAction", str):
        raise ValueError("it needs a defaultAction, such as SCMP_ACT_ERRNO")
    architecture = "x86" if re.fullmatch("i.86", host.machine) else architecture_name(host.machine)
    result = {
        key: _field(settings, key, kind) for key, kind in _SETTINGS.items() if settings.get(key.lower()) is not None
    }
    own = f"SCMP_ARCH_{_ARCHITECTURES.get(architecture, architecture.upper())}"
    for entry in _objects(settings, "archMap"):
        if settings.get("architectures"):
            raise ValueError("give either architectures or archMap")
        if entry.get("architecture") == own:
            result["architectures"] = [own, *_texts(entry, "subArchitectures")]
    result["syscalls"] = [
        _rule(rule)
        for rule in _objects(settings, "syscalls")
        if all(_conditions(rule, "includes", capabilities, architecture, host.kernel))
        and not any(_conditions(rule, "excludes", capabilities, architecture, host.kernel))
    ]
    return result


def _conditions(
    rule: Mapping[str, Any], key: str, capabilities: frozenset[str], architecture: str, kernel: tuple[int, int]
) -> list[bool]:
    """Return for each of the rule's conditions under `key` whether it is true."""
    given = _object(_field(rule, key, dict), key)
    results = [name in capabilities for name in _texts(given, "caps")]
    if architectures := _texts(given, "arches"):
        results.append(architecture in architectures)
    if version := _field(given, "minKernel", str):
        if not (parts := re.fullmatch(r"([0-9]{1,3})\.([0-9]{1,3})", version)):
            raise ValueError("write minKernel like 4.8")
        results.append(kernel >= (int(parts[1]), int(parts[2])))
    return results


def _rule(rule: Mapping[str, Any]) -> dict[str, Any]:
    name, names, action = _field(rule, "name", str), _texts(rule, "names"), _field(rule, "action", str)
    if bool(name) == bool(names) or not action:
        raise ValueError("each rule needs an action, and either name or names")
    result: dict[str, Any] = {"names": names or [name], "action": action}
    if rule.get("errnoret") is not None:
        result["errnoRet"] = _field(rule, "errnoRet", int)
    if arguments := _objects(rule, "args"):
        result["args"] = [
            {key: _field(argument, key, int) for key in ("index", "value", "valueTwo")}
            | {"op": _field(argument, "op", str)}
            for argument in arguments
        ]
    return result


def _object(value: object, what: str) -> dict[str, Any]:
    """Return an object with its keys in lower case, because Docker ignores their case."""
    if not isinstance(value, dict):
        raise ValueError(f"{what} must be an object")
    return {key.lower(): item for key, item in value.items()}


def _field(values: Mapping[str, Any], key: str, kind: type) -> Any:
    """Return the field, or the empty value of its type."""
    value = values.get(key.lower())
    if value is not None and type(value) is not kind:
        raise ValueError(f"{key} has the wrong type")
    return value or kind()


def _objects(values: Mapping[str, Any], key: str) -> list[dict[str, Any]]:
    return [_object(item, f"each item of {key}") for item in _field(values, key, list)]


def _texts(values: Mapping[str, Any], key: str) -> list[str]:
    items: list[str] = _field(values, key, list)
    if not all(isinstance(item, str) for item in items):
        raise ValueError(f"each item of {key} must be a string")
    return items
