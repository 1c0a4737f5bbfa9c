"""Converts the volumes of a service to the mounts of an API call."""

from core.errors import InvalidArgument
from core.settings.volumes import check_labels, own_labels
from core.units import parse_size
from pyswarm.client.compose.document import StackError
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import is_external, labelled, object_name, undefined
from pyswarm.client.compose.run_options import is_plain_tmpfs
from pyswarm.client.compose.section import Section
from pyswarm.common import api


def mounts(service: Section, stack: Stack, name: str) -> list[api.Mount]:
    """Return the mounts of a service in the stack called `name`. A tmpfs with other options is one of `run_options`."""
    found = [_mount(volume, stack, name) for volume in service.sections("volumes")]
    return found + [_tmpfs(text) for text in service.texts("tmpfs") if is_plain_tmpfs(text)]


def _mount(volume: Section, stack: Stack, name: str) -> api.Mount:
    kind = volume.text("type") or "volume"
    source = volume.text("source")
    if kind in ("bind", "image", "npipe") and not source:
        volume.fail("", f"the source of a {kind} mount is missing")
    mount: api.Mount = {"Type": kind, "Source": source, "Target": volume.text("target")}
    if volume.flag("read_only"):
        mount["ReadOnly"] = True
    if "consistency" in volume:
        mount["Consistency"] = volume.text("consistency")
    options = volume.section(kind)
    if kind == "bind" and "bind" in volume:
        mount["BindOptions"] = {"Propagation": options.text("propagation")}
        if options.flag("create_host_path"):
            mount["BindOptions"]["CreateMountpoint"] = True
        if options.text("selinux"):
            mount["BindOptions"]["SELinux"] = options.text("selinux")
        if options.text("recursive") == "readonly":
            options.fail(
                "recursive", "readonly is not supported: use `disabled` to leave out the mounts below the source"
            )
        if options.text("recursive") == "disabled":
            mount["BindOptions"]["NonRecursive"] = True
    elif kind == "tmpfs" and "tmpfs" in volume:
        mount["TmpfsOptions"] = {"SizeBytes": options.size("size") or 0, "Mode": options.whole("mode") or 0}
    elif kind == "volume" and source:
        mount |= _volume(volume, options, stack, name)
    elif kind in ("cluster", "npipe", "image"):
        volume.fail("type", f"pyswarm does not support mounts of type {kind}")
    return mount


def _volume(volume: Section, options: Section, stack: Stack, name: str) -> api.Mount:
    """Return the name and the options of a named volume. A node creates the volume for the first task that uses it."""
    key = volume.text("source")
    if key not in stack.volumes:
        volume.fail("source", undefined(key, "volumes", stack.volumes))
    definition = Section(stack.volumes[key], f"volumes.{key}")
    chosen: api.VolumeOptions = {"NoCopy": True} if options.flag("nocopy") else {}
    if options.text("subpath"):
        chosen["Subpath"] = options.text("subpath")
    if not is_external(definition):
        chosen["Labels"] = labelled(name, _labels(definition))
        if "driver" in definition or "driver_opts" in definition:
            driver_options = definition.mapping("driver_opts") if "driver_opts" in definition else None
            chosen["DriverConfig"] = {"Name": definition.text("driver"), "Options": driver_options}
    elif mixed := [key for key in ("driver", "driver_opts", "labels") if definition.table.get(key)]:
        advice = (
            "; use `pyswarm volume update` instead"
            if mixed == ["labels"] and own_labels(definition.mapping("labels"))
            else ""
        )
        definition.fail(mixed[0], f"an external volume exists already, so it cannot have this key{advice}")
    return {"Source": object_name(name, key, definition), "VolumeOptions": chosen}


def _labels(definition: Section) -> dict[str, str]:
    """Return the labels of a volume. Raises StackError for an unknown setting or an invalid value."""
    labels = definition.mapping("labels")
    for key, value in labels.items():
        try:
            check_labels({key: value})
        except InvalidArgument as error:
            place = definition.section("labels").table.place_of(key)
            raise StackError(place, f"{definition.path}.labels", error.message) from None
    return labels


def _tmpfs(text: str) -> api.Mount:
    """Convert a path like `/tmp` or `/tmp:size=64m,mode=1777`."""
    path, _, options = text.partition(":")
    mount: api.Mount = {"Type": "tmpfs", "Source": "", "Target": path}
    given = dict(option.partition("=")[::2] for option in options.split(",") if option)
    if given.keys() & {"size", "mode"}:
        size, mode = given.get("size", "0"), given.get("mode", "0")
        mount["TmpfsOptions"] = {"SizeBytes": parse_size(size), "Mode": int(mode, 8)}
    return mount
