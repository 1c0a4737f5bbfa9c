"""The settings of a service, and what its last update has changed."""

import re
from collections.abc import Mapping

from pyswarm.common import api
from pyswarm.common.spec_changes import FieldChange, changes
from pyswarm.dashboard.views.parts import Cell, Column, Context, Tone, View, cell, table
from pyswarm.dashboard.views.ports import ports_text
from pyswarm.dashboard.views.setting_values import in_words, value_lines

_EMPTY_SPEC: api.ServiceSpec = {"TaskTemplate": {"ContainerSpec": {}}, "Mode": {}, "EndpointSpec": {"Mode": ""}}
"""A spec without settings."""
_CONTAINER = "TaskTemplate.ContainerSpec."
_NETWORKS = "TaskTemplate.Networks."
_WITH_KEYS = {
    f"{_CONTAINER}Env.": "Env ",
    f"{_CONTAINER}Labels.": "Container label ",
    f"{_CONTAINER}ProjectFiles.": "Project files at ",
    f"{_CONTAINER}Sysctls.": "Sysctl ",
    _NETWORKS: "Network ",
    "TaskTemplate.LogDriver.Options.": "Log option ",
    "Labels.": "Label ",
    "Volumes.": "Volume ",
}
"""Sections whose keys users have chosen, and their names in the table."""
_SECTIONS = {
    f"{_CONTAINER}RunOptions.": "",
    _CONTAINER: "",
    "TaskTemplate.Placement.": "",
    "TaskTemplate.Resources.Reservations.": "reserved ",
    "TaskTemplate.Resources.Limits.": "limit of ",
    "TaskTemplate.RestartPolicy.": "restart ",
    "TaskTemplate.": "",
    "EndpointSpec.": "endpoint ",
    "Mode.Replicated.": "",
    "UpdateConfig.": "update ",
    "RollbackConfig.": "rollback ",
    "": "",
}
"""Other sections, and their names in the table. The first section that contains a setting applies."""
_SUBFIELD = re.compile(r"\.(Aliases$|IPv4Address$|Removed$|DriverOpts(?=\.)|Labels(?=\.))\.?")
"""Matches the field after a user-defined key in a path, such as `Aliases` in `Networks.backend.Aliases`."""
_SHOWN_SEPARATELY = (f"{_CONTAINER}Configs.", f"{_CONTAINER}Secrets.", "DependsOn", "EndpointSpec.Ports")
"""Fields that `_readable` replaces."""
_FILE_DEFAULTS = {"UID": "0", "GID": "0", "Mode": 0o444}
"""Settings of secrets and configs that are not shown if they have the default value."""
_PRIVATE = (f"{_CONTAINER}Env.", "TaskTemplate.LogDriver.Options.")
_HIDDEN = "(hidden)"


def settings_table(context: Context, service: api.Service) -> View:
    """Return a table of the service's settings. Those that the last update has changed come first.

    Earlier values that may be passwords are hidden. A read-only dashboard also hides the present values of environment
    variables and of options for drivers.
    """
    names = context.cluster.network_names
    spec = service["Spec"]
    previous = service.get("PreviousSpec")
    changed = {change.field: change for change in _changes(previous, spec, names)} if previous else {}
    present = [item for item in _changes(_EMPTY_SPEC, spec, names) if item.field not in changed]
    present.sort(key=lambda item: _name(item.field))

    def before(change: FieldChange) -> Cell:
        if change.field not in changed:
            return ""
        is_hidden = change.is_private and change.before is not None
        return _value_cell(context, change.field, _HIDDEN if is_hidden else change.before, "busy")

    columns: list[Column[FieldChange]] = [
        Column("Setting", lambda change: _name(change.field), is_long=True),
        Column("Value", lambda change: _value_cell(context, change.field, change.after), is_long=True),
    ]
    if changed:
        columns.append(Column("Before the last update", before))
    return table(context.page, columns, [*changed.values(), *present], lambda change: change.field, title="")


def _value_cell(context: Context, path: str, value: object, tone: Tone = "") -> Cell:
    if context.is_read_only:
        value = _hide(path, value)
    cells = [cell(line, tone=tone) if tone else line for line in _lines(path, value)]
    return cells[0] if len(cells) == 1 else {"list": cells}


def difference(before: api.ServiceSpec, after: api.ServiceSpec, network_names: Mapping[str, str]) -> str:
    """Return the changed settings as a text such as `Image: busybox → nginx; Env PASSWORD changed`."""
    return "; ".join(map(_change_text, _changes(before, after, network_names)))


def _change_text(change: FieldChange) -> str:
    field, old, new = change
    if change.is_private:
        return f"{_name(field)} {change.verb}"
    return f"{_name(field)}: {' and '.join(_lines(field, old))} → {' and '.join(_lines(field, new))}"


def _changes(before: api.ServiceSpec, after: api.ServiceSpec, network_names: Mapping[str, str]) -> list[FieldChange]:
    """Return the settings that differ. All secrets are one setting, and so are configs and networks."""
    found = [item for item in changes(before, after, network_names) if not _is_left_out(item.field)]
    old, new = _readable(before, network_names), _readable(after, network_names)
    return [*found, *(FieldChange(name, old[name], new[name]) for name in new if old[name] != new[name])]


def _is_left_out(path: str) -> bool:
    return path.startswith(_SHOWN_SEPARATELY) or (path.startswith(_NETWORKS) and path.endswith(".Joined"))


def _readable(spec: api.ServiceSpec, network_names: Mapping[str, str]) -> dict[str, object]:
    """Return the settings that `changes` splits up, shortens or leaves out, by their names."""
    container = spec["TaskTemplate"]["ContainerSpec"]
    networks = spec["TaskTemplate"].get("Networks") or spec.get("Networks") or ()
    found: dict[str, object] = {
        "Configs": [_file(item["ConfigName"], item) for item in container.get("Configs") or ()],
        "Secrets": [_file(item["SecretName"], item) for item in container.get("Secrets") or ()],
        "Networks": [network_names.get(item["Target"], item["Target"]) for item in networks],
        "DependsOn": [
            f"{item['Service']}: {item['Condition']}{'' if item['Required'] else ', optional'}"
            for item in spec.get("DependsOn") or ()
        ],
        "Ports": ports_text((spec.get("EndpointSpec") or {}).get("Ports") or ()),
        "Mode": [in_words(mode) for mode in spec["Mode"]],
    }
    return {name: value or None for name, value in found.items()}


def _file(name: str, reference: api.Reference) -> object:
    file = dict(reference.get("File") or {})
    target = file.pop("Name", name)
    return {"Source": name, "Target": target, **{k: v for k, v in file.items() if v != _FILE_DEFAULTS.get(k)}}


def _name(path: str) -> str:
    """Return the name of a setting, such as `Update failure action` or `Env PATH`."""
    for section, name in _WITH_KEYS.items():
        if path.startswith(section):
            return name + _SUBFIELD.sub(lambda inner: f": {in_words(inner[1])} ", path.removeprefix(section)).rstrip()
    section = next(section for section in _SECTIONS if path.startswith(section))
    words = _SECTIONS[section] + in_words(path.removeprefix(section).removesuffix("Bytes"))
    return words[0].upper() + words[1:]


def _hide(path: str, value: object) -> object:
    """Return the value of a setting without texts that may be passwords."""
    if value is not None and (path.startswith(_PRIVATE) or ".DriverOpts." in path):
        return _HIDDEN
    if isinstance(value, list):
        return [_hide(path, item) for item in value]
    if isinstance(value, dict):
        options = dict.fromkeys(value["Options"], _HIDDEN) if isinstance(value.get("Options"), dict) else None
        inner = {key: _HIDDEN if key == "Env" else _hide(path, item) for key, item in value.items()}
        return inner if options is None else {**inner, "Options": options}
    return value


def _lines(path: str, value: object) -> list[str]:
    return value_lines(path.rpartition(".")[2], value)
