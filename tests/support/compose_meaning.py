"""Reduces the results of both loaders to one form, in which equal meanings are equal values."""

import posixpath
import re
from collections.abc import Iterator
from typing import Any

from core.units import parse_duration, parse_size
from pyswarm.client.compose.document import text_of
from pyswarm.client.compose.load import SECTIONS, Stack
from pyswarm.client.compose.normal import SHORT_FORM

_FREE = re.compile(
    r"environment|labels|args|annotations|sysctls|options|driver_opts|additional_contexts|aux_addresses|storage_opt"
)
"""Mappings whose keys the user chooses. Their values are compared as they are, even if they are empty."""
_DURATIONS = {"interval", "timeout", "start_period", "start_interval", "delay", "monitor", "window"}
_DURATIONS |= {"stop_grace_period"}
_SIZES = {"memory", "mem_limit", "mem_reservation", "memswap_limit", "mem_swappiness", "shm_size", "size", "rate"}
_FLAGS = {"attachable", "disable", "enable_ipv4", "enable_ipv6", "external", "init", "internal", "nocopy", "no_cache"}
_FLAGS |= {
    "privileged",
    "per_replica",
    "pull",
    "read_only",
    "required",
    "stdin_open",
    "tty",
    "oom_kill_disable",
    "create_host_path",
}
_ORDERED = {"command", "entrypoint", "test", "dns", "dns_search", "post_start", "pre_stop", "pre_start"}
_ZERO_COUNTS = {"replicas", "scale", "parallelism", "max_attempts", "init", "required", "enable_ipv4", "mode"}
_ZERO_COUNTS |= {"stop_grace_period", "soft", "hard"}
_NOT_COMPARED = ("profiles", "develop", "models", "label_file", "provider")


def of_stack(stack: Stack, project: str) -> dict[str, Any]:
    content = {section: _plain(getattr(stack, section)) for section in ("services", *SECTIONS)}
    for service in content["services"].values():
        for name, value in service.get("environment", {}).items():
            service["environment"][name] = value and value.replace('{{"{{"}}', "{{")
        for volume in service.get("volumes", ()):
            if volume.get(SHORT_FORM):
                volume.setdefault("bind", {})["create_host_path"] = True
    return _project(content, project)


def of_compose(printed: dict[str, Any]) -> dict[str, Any]:
    """`printed` is the output of `docker compose config --format json`."""
    content = _unescaped(printed)
    for service in content.get("services", {}).values():
        for volume in service.get("volumes", ()):
            if volume["type"] == "bind" and "bind" in volume:
                volume["bind"].setdefault("create_host_path", True)
            elif "bind" in volume:
                del volume["bind"]  # The engine does not get these options.
        for owner in (service, service.get("build", {})):
            owner["extra_hosts"] = [host.replace("=", ":", 1) for host in owner.get("extra_hosts", ())]
            for name, limit in owner.get("ulimits", {}).items():
                both = {"soft": limit, "hard": limit}
                owner["ulimits"][name] = {"soft": 0, "hard": 0, **limit} if isinstance(limit, dict) else both
        for devices in service.get("blkio_config", {}).values():
            if isinstance(devices, list):
                devices[:] = [{key.lower(): value for key, value in device.items()} for device in devices]
        if keys := service.get("build", {}).get("ssh"):
            service["build"]["ssh"] = {key.partition("=")[0]: key.partition("=")[2] for key in keys}
        if service.get("healthcheck", {}).get("disable"):
            service["healthcheck"].pop("test", None)
        service["ports"] = [each for port in service.get("ports", ()) for each in _single_ports(port)]
    return _project(content, content["name"])


def differences(ours: Any, theirs: Any, path: str = "") -> Iterator[str]:
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in sorted(ours.keys() | theirs.keys()):
            yield from differences(ours.get(key, "(absent)"), theirs.get(key, "(absent)"), f"{path}.{key}".lstrip("."))
    elif ours != theirs:
        yield f"{path}: pyswarm {ours!r}, Compose {theirs!r}"


def _single_ports(port: dict[str, Any]) -> list[dict[str, Any]]:
    """Compose publishes one port of a range, and the cluster all of them."""
    first, _, last = port.get("published", "").partition("-")
    return [{**port, "published": number} for number in range(int(first), int(last) + 1)] if last else [port]


def _project(content: dict[str, Any], project: str) -> dict[str, Any]:
    services = content.get("services", {})
    for service in services.values():
        _add_defaults(service, services)
    owners = [owner for service in services.values() for owner in (service, service.get("build", {}))]
    result = {"services": {name: _reduced(service, "") for name, service in services.items()}}
    for section in SECTIONS:
        items = [item for owner in owners for item in owner.get(section, ())]
        used = {item if isinstance(item, str) else item.get("source") for item in items}
        defined = {"default": {}, **content.get(section, {})} if section == "networks" else content.get(section, {})
        result[section] = {key: _definition(defined[key], key, project) for key in used & defined.keys()}
    return result


def _definition(definition: dict[str, Any], key: str, project: str) -> Any:
    if isinstance(external := definition.get("external"), dict):
        definition = {"name": external.get("name"), **definition, "external": True}
    reduced = _reduced(definition, "")
    if "environment" in reduced:
        reduced.pop("content", None)
    name = reduced.get("name") or (key if reduced.get("external") else f"{project}_{key}")
    return {"name": name, "external": True} if reduced.get("external") else {**reduced, "name": name}


def _add_defaults(service: dict[str, Any], services: dict[str, Any]) -> None:
    for key in _NOT_COMPARED:
        service.pop(key, None)
    if not service.get("networks") and "network_mode" not in service:
        service["networks"] = {"default": None}
    shared = [str(service.get(key)).removeprefix("service:") for key in ("network_mode", "ipc", "pid", "uts")]
    shared += [name.partition(":")[0] for name in service.get("volumes_from", ())]
    service["depends_on"] = {
        name: {"condition": item["condition"], "required": item.get("required", True)}
        for name, item in service.get("depends_on", {}).items()
        if name in services and name not in shared  # Compose adds these for keys that a cluster cannot have.
    }
    for owner in (service, service.get("build", {})):
        for secret in owner.get("secrets", ()):
            secret["target"] = posixpath.join("/run/secrets", secret.get("target") or secret["source"])
    for volume in service.get("volumes", ()):
        volume["target"] = posixpath.normpath(volume["target"])
    requests = service.get("deploy", {}).get("resources", {}).get("reservations", {}).get("devices", ())
    for request in (*requests, *service.get("gpus", ())):
        if "device_ids" not in request and request.get("count", "all") == "all":
            request["count"] = -1
    for hook in service.get("pre_start", ()):
        hook.setdefault("image", service.get("image"))
    if service.get("pull_policy") == "if_not_present":
        service["pull_policy"] = "missing"
    if "scale" in service and "deploy" in service:
        service["deploy"].setdefault("replicas", service["scale"])


def _reduced(value: Any, key: str) -> Any:
    """Return the value with scalars as text in one unit, without empty values, and with lists sorted."""
    if isinstance(value, dict):
        if _FREE.fullmatch(key):
            return {
                name: None if item is None and key == "environment" else text_of(item) for name, item in value.items()
            }
        if key in ("networks", "ssh"):
            return {name: _reduced(item or {}, "") for name, item in value.items()}
        found = {name: _reduced(item, name) for name, item in value.items() if not name.startswith("x-")}
        return {name: item for name, item in found.items() if not _is_empty(item, name)}
    if isinstance(value, list):
        items = [_reduced(item, "") for item in value]
        by_text = {repr(sorted(item.items()) if isinstance(item, dict) else item): item for item in items}
        return items if key in _ORDERED else [by_text[text] for text in sorted(by_text)]
    return None if value is None else _scalar(value, key)


def _scalar(value: Any, key: str) -> str | bool:
    text = text_of(value)
    if key in _FLAGS:
        return text.lower() in ("true", "yes", "y", "on")
    if key in _DURATIONS:
        return str(parse_duration(text))
    if key in _SIZES and text[:1].isdigit():
        return str(parse_size(text))
    if key in ("cpus", "cpu_percent", "max_failure_ratio"):
        return f"{float(text):.6g}"
    if key == "mode" and isinstance(value, str) and text.isdigit():
        return str(int(text, 8))
    return text


def _is_empty(value: Any, key: str) -> bool:
    if key in ("command", "entrypoint"):
        return value is None
    return value in (None, "", [], {}) or (value in ("0", False) and key not in _ZERO_COUNTS)


def _plain(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _plain(item) for key, item in value.items()}
    return [_plain(item) for item in value] if isinstance(value, list) else value


def _unescaped(value: Any) -> Any:
    if isinstance(value, dict):
        return {key.replace("$$", "$"): _unescaped(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_unescaped(item) for item in value]
    return value.replace("$$", "$") if isinstance(value, str) else value
