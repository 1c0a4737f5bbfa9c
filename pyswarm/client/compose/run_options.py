"""Converts the keys of a service that are options of `docker run` to the API's field `RunOptions`."""

import csv
import io
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from core.errors import InvalidArgument
from core.settings.run_options import ALWAYS, OPTIONS, Kind, Option, is_cdi_name
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.section import Section
from pyswarm.client.inputs.security_options import parse_security_option
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero

NO_NEW_PRIVILEGES = frozenset({"no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"})
"""The values in `security_opt` that become Docker's field `Privileges`."""
_NAMESPACES = [option for option in OPTIONS if option.right == "host"]
_PLAIN_TMPFS_OPTION = re.compile(r"|rw|noexec|nosuid|nodev|mode=[0-7]+|size=(?i:\d+(\.\d+)? ?[kmgtp]?(i?b)?)")
"""Engines always set `rw`, `noexec`, `nosuid` and `nodev`."""
_PULL_POLICIES = {"daily": "every_1d", "weekly": "every_1w", "missing": "", "if_not_present": "", "build": ""}
_UNLIMITED = -1
_DISPENSABLE = ("devices", "device_cgroup_rules", "gpus", "platform", "pull_policy", "domainname", "cpuset")
"""Like numbers and sizes, these do not isolate a task."""


class Converted(NamedTuple):
    options: api.RunOptions
    warnings: list[str]


def run_options(service: Section, stack: Stack) -> Converted:
    """Return the options that the service sets. Raises StackError for an invalid value.

    `docker stack` accepts any value, because it ignores these keys. So in a file that is written for it, an invalid
    value is left out with a warning, unless the option may isolate the task.
    """
    found = Converted({}, [])
    for option in OPTIONS:
        value = (_BY_NAME.get(option.name) or _BY_KIND[option.kind])(service, option.name)
        if not value or option in ignored_namespaces(service):
            continue
        items = []
        for item in value if isinstance(value, list) else [value]:
            try:
                items.append(_checked(option, item, stack.folder))
            except InvalidArgument as error:
                key = _key_in_file(service, option)
                place = service.table.place_of(key)
                is_dispensable = option.name in _DISPENSABLE or option.kind in (Kind.NUMBER, Kind.SIZE)
                if not (is_dispensable and stack.sources[place.file].readings.like_docker):
                    service.fail(key, error.message)
                found.warnings.append(service.warning(key, f"a value is ignored: {error.message}\n"))
        if items:
            found.options[option.field] = items if isinstance(value, list) else items[0]
    return found


def ignored_namespaces(service: Section) -> list[Option]:
    """Return the options that name a namespace which tasks cannot have, as in `pid: service:db`."""
    return [option for option in _NAMESPACES if not re.fullmatch(f"|{option.pattern}", service.text(option.name))]


def is_plain_tmpfs(text: str) -> bool:
    """Return whether a text like `/tmp:size=64m` has only options that a mount of Docker's services can have."""
    return all(map(_PLAIN_TMPFS_OPTION.fullmatch, text.partition(":")[2].split(",")))


def _checked(option: Option, item: Any, folder: Path) -> Any:
    if option.name == "security_opt":
        item = parse_security_option(item, folder)
    if option.kind is not Kind.HOOKS:
        option.check(item)
    return item


def _key_in_file(service: Section, option: Option) -> str:
    if option.name in service:
        return option.name
    return "deploy" if option.name == "gpus" else "blkio_config"


def _hooks(service: Section, key: str) -> list[api.Hook]:
    found: list[api.Hook] = []
    for hook in service.sections(key):
        if not hook.texts("command"):
            hook.fail("command", "a hook needs a command")
        variables = hook.table.get("environment") or {}
        found.append(
            omit_zero(
                Command=hook.texts("command"),
                User=hook.text("user"),
                Dir=hook.text("working_dir"),
                Env=sorted(f"{name}={value}" for name, value in variables.items() if value is not None),
                Privileged=hook.flag("privileged"),
            )
        )
    return found


def _devices(service: Section, key: str) -> list[str]:
    found = []
    for device in service.sections(key):
        source, permissions = device.text("source"), device.text("permissions") or "rwm"
        found.append(source if is_cdi_name(source) else f"{source}:{device.text('target') or source}:{permissions}")
    return found


def _gpus(service: Section, key: str) -> list[str]:
    reservations = service.section("deploy").section("resources").section("reservations")
    return [_joined(_gpu_fields(request)) for request in (*service.sections(key), *reservations.sections("devices"))]


def _gpu_fields(request: Section) -> Iterator[str]:
    """Yield the fields of `docker run --gpus`."""
    given = request.table.get("options") or ()
    options = _pairs(request, "options") if isinstance(given, dict) else given
    fields = {
        "driver": request.text("driver"),
        "count": request.text("count").lower().replace("-1", "all") or ("" if request.texts("device_ids") else "all"),
        "device": _joined(request.texts("device_ids")),
        "capabilities": _joined(request.texts("capabilities")),
        "options": _joined(options),
    }
    return (f"{name}={value}" for name, value in fields.items() if value)


def _joined(items: Iterable[str]) -> str:
    line = io.StringIO()
    csv.writer(line, lineterminator="").writerow(items)
    return line.getvalue()


def _pairs(section: Section, key: str) -> list[str]:
    return [f"{name}={value}" for name, value in sorted(section.mapping(key).items())]


def _pull_policy(service: Section, key: str) -> str:
    policy = service.text(key)
    if policy == "refresh":
        interval = service.text("pull_refresh_after")
        return f"every_{interval}" if interval else ALWAYS
    return _PULL_POLICIES.get(policy, policy)


def _limit(service: Section, key: str) -> int | None:
    """Return a number whose default can also be written as -1."""
    number = service.whole(key)
    return None if number == _UNLIMITED else number


def _swap_limit(service: Section, key: str) -> int | None:
    return _UNLIMITED if service.text(key) == str(_UNLIMITED) else service.size(key)


def _microseconds(service: Section, key: str) -> int | None:
    return (service.duration(key) or 0) // 1000 if service.text(key).endswith("s") else service.whole(key)


def _per_device(service: Section, key: str) -> list[str]:
    return [
        f"{item.text('path')}:{item.size('rate') or item.whole('weight') or 0}"
        for item in service.section("blkio_config").sections(key.removeprefix("blkio_"))
    ]


_Read = Callable[[Section, str], Any]
_BY_KIND: dict[Kind, _Read] = {
    Kind.FLAG: Section.flag,
    Kind.NUMBER: _limit,
    Kind.SIZE: Section.size,
    Kind.TEXT: Section.text,
    Kind.TEXTS: Section.texts,
    Kind.HOOKS: _hooks,
}
_BY_NAME: dict[str, _Read] = {
    "devices": _devices,
    "gpus": _gpus,
    "security_opt": lambda service, key: [text for text in service.texts(key) if text not in NO_NEW_PRIVILEGES],
    "pull_policy": _pull_policy,
    "annotations": _pairs,
    "storage_opt": _pairs,
    "tmpfs": lambda service, key: [text for text in service.texts(key) if not is_plain_tmpfs(text)],
    "memswap_limit": _swap_limit,
    "cpu_rt_period": _microseconds,
    "cpu_rt_runtime": _microseconds,
    "blkio_weight": lambda service, _: service.section("blkio_config").whole("weight"),
    "blkio_weight_device": _per_device,
    **{f"device_{what}_{unit}": _per_device for what in ("read", "write") for unit in ("bps", "iops")},
}
