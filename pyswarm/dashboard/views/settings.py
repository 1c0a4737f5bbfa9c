"""The settings of a service, and what its last update has changed."""

import re
from collections.abc import Mapping

from core.docker.images import is_cluster_image, without_tag
from core.settings.confidential import HIDDEN
from core.settings.labels import IMAGE
from pyswarm.common import api
from pyswarm.common.spec_changes import FieldChange, changes
from pyswarm.dashboard.views.images import image_name
from pyswarm.dashboard.views.parts import Cell, Column, Context, Page, Tone, View, cell, table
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


def settings_parts(context: Context, service: api.Service) -> list[View]:
    """Return a table of the service's settings. Those that the last update has changed come first.

    The browser gets values that may be passwords only on request, and only if its user can change the service.
    """
    names = context.cluster.network_names
    spec = service["Spec"]
    previous = service.get("PreviousSpec")
    changed = {change.field: change for change in _changes(previous, spec, names)} if previous else {}
    present = [item for item in _changes(_EMPTY_SPEC, spec, names) if item.field not in changed]
    present.sort(key=lambda item: _name(item.field))
    rows = [*changed.values(), *present]
    may_see_all = context.has_buttons(spec["Name"])
    shows_all = may_see_all and context.page.query.get("values") == "shown"

    def show(change: FieldChange, value: object, tone: Tone = "") -> Cell:
        is_hidden = change.is_private and value is not None and not shows_all
        return _value_cell(change.field, HIDDEN if is_hidden else value, tone)

    def show_before(change: FieldChange) -> Cell:
        return show(change, change.before, "busy") if change.field in changed else ""

    columns: list[Column[FieldChange]] = [
        Column("Setting", lambda change: _name(change.field), is_long=True),
        Column("Value", lambda change: show(change, change.after), is_long=True),
    ]
    if changed:
        columns.append(Column("Before the last update", show_before))
    listed = table(context.page, columns, rows, lambda change: change.field)
    if any(change.is_private for change in rows):
        return [_values_switch(context.page, may_see_all, shows_all), listed]
    return [listed]


def _values_switch(page: Page, may_see_all: bool, shows_all: bool) -> View:
    if not may_see_all:
        return {"kind": "text", "text": "Values that may have passwords are hidden, because you cannot change them."}
    if shows_all:
        return {"kind": "text", "text": "All values are shown.", "link": cell("Hide values", to=page.link(values=""))}
    text = "Values that may have passwords are hidden."
    return {"kind": "text", "text": text, "link": cell("Show values", to=page.link(values="shown"))}


def _value_cell(path: str, value: object, tone: Tone) -> Cell:
    cells = [cell(line, tone=tone) if tone else line for line in _lines(path, value)]
    return cells[0] if len(cells) == 1 else {"list": cells}


def difference(before: api.ServiceSpec, after: api.ServiceSpec, network_names: Mapping[str, str]) -> str:
    """Return the changed settings as a text such as `Image: busybox → nginx; Env PASSWORD changed`."""
    return "; ".join(change_texts(before, after, network_names))


def change_texts(before: api.ServiceSpec, after: api.ServiceSpec, network_names: Mapping[str, str]) -> list[str]:
    """Return a text for each changed setting, except for the label that repeats the image."""
    return [_change_text(item) for item in _changes(before, after, network_names) if item.field != f"Labels.{IMAGE}"]


def _change_text(change: FieldChange) -> str:
    field, old, new = change
    if change.is_private:
        return f"{_name(field)} {change.verb}"
    if field == f"{_CONTAINER}Image":
        old, new = _image_text(str(old)), _image_text(str(new))
    return f"{_name(field)}: {' and '.join(_lines(field, old))} → {' and '.join(_lines(field, new))}"


def _image_text(image: str) -> str:
    """Shorten an image of the cluster. Its digest stays, because two versions may have the same tag."""
    return image_name(without_tag(image)) if is_cluster_image(image) else image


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


def _lines(path: str, value: object) -> list[str]:
    return value_lines(path.rpartition(".")[2], value)
