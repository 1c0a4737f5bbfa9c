"""Converts the values of compose files to their long forms.

For example, environment variables become a mapping.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from core.errors import InvalidArgument
from pyswarm.client.compose.document import Items, Place, StackError, Table, text_of
from pyswarm.client.compose.shell_words import split_words
from pyswarm.client.inputs.ports import parse_publish

Normalize = Callable[[Any, Place], Any]

SHORT_FORM = "x-short-form"
"""A key of a bind mount: true if the file wrote it like `./a:/a`. Compose creates a missing source of such a mount."""
_PROPAGATIONS = ("private", "rprivate", "shared", "rshared", "slave", "rslave")
_RESTRICTIONS = ("ro", "rro", "readonly", "read_only", "read-only", "noexec", "nosuid", "nodev")
"""Other unknown options of a volume are ignored with a warning. These must not be."""
_PORT_KEYS = {
    "TargetPort": "target",
    "PublishedPort": "published",
    "Protocol": "protocol",
    "PublishMode": "mode",
    "HostIP": "host_ip",
}


class _ItemError(InvalidArgument):
    def __init__(self, number: int, place: Place, message: str) -> None:
        super().__init__(message)
        self.number = number
        self.place = place


def without_empty_values(document: Table) -> Table:
    """Leave out sections without a value. In each service, network and so on, also leave out keys without a value."""
    result = Table(document.place)
    for section, content in document.items():
        if content is None:
            continue
        if isinstance(content, Table) and not section.startswith("x-"):
            definitions = Table(content.place)
            for name, definition in content.items():
                definitions.put(name, _without_nulls(definition, {"deploy"}), content.places[name])
            content = definitions
        result.put(section, content, document.places[section])
    return result


def _without_nulls(value: Any, inner: set[str]) -> Any:
    if not isinstance(value, Table):
        return value
    result = Table(value.place, value.replaces)
    for key, item in value.items():
        if item is not None:
            result.put(key, _without_nulls(item, set()) if key in inner else item, value.places[key])
    return result


def normal_service(service: Table, name: str) -> Table:
    """Raises StackError."""
    return _normalized(service, _SERVICE, f"services.{name}")


def ignored_volume_options(service: Table, name: str) -> Iterator[str]:
    """Yield a warning for each option in a short form, such as `z` in `./a:/a:z`, that `normal_service` drops."""
    volumes = service.get("volumes")
    for number, volume in enumerate(volumes if isinstance(volumes, Items) else ()):
        options = "".join(volume.split(":")[2:]).split(",") if isinstance(volume, str) else ()
        for option in options:
            if option not in ("", "ro", "rw", "nocopy", *_PROPAGATIONS):
                yield (
                    f"{service['volumes'].places[number]}: services.{name}.volumes[{number}]: the option {option} is "
                    "ignored, because services support only ro, rw, nocopy and the propagation modes"
                )


def normal_definition(definition: Any, place: Place, path: str) -> Table:
    """Return the long form of a network, volume, secret or config."""
    return _normalized(definition if isinstance(definition, Table) else Table(place), _DEFINITION, path)


def _normalized(table: Table, rules: Mapping[str, Normalize], path: str) -> Table:
    result = Table(table.place, table.replaces)
    for key, value in table.items():
        place = table.places[key]
        rule = rules.get(key)
        try:
            result.put(key, value if rule is None or _is_special(value) else rule(value, place), place)
        except StackError:
            raise
        except _ItemError as error:
            raise StackError(error.place, f"{path}.{key}[{error.number}]", error.message) from None
        except InvalidArgument as error:
            raise StackError(place, f"{path}.{key}", error.message) from None
    return result


def _is_special(value: Any) -> bool:
    return not isinstance(value, str | int | float | list | dict)


def _mapping(separator: str, empty: str | None) -> Normalize:
    """Return a rule that converts a list of items such as `KEY=VALUE` to a mapping.

    `empty` is the value of an item without a separator.
    """

    def convert(value: Any, place: Place) -> Table:
        result = Table(place, getattr(value, "replaces", False))
        if isinstance(value, Table):
            for key, item in value.items():
                result.put(key, empty if item is None else text_of(item), value.places[key])
        else:
            for item, at in zip(value, value.places, strict=True):
                key, found, content = item.partition(separator)
                result.put(key, content if found else empty, at)
        return result

    return convert


def _items(convert: Callable[[Any, Place], list[Any]]) -> Normalize:
    """Return a rule that converts each item of a list. A single value counts as a list with one item."""

    def convert_all(value: Any, place: Place) -> Items:
        result = Items(place, getattr(value, "replaces", False))
        pairs = zip(value, value.places, strict=True) if isinstance(value, Items) else [(value, place)]
        for number, (item, at) in enumerate(pairs):
            try:
                converted = convert(item, at)
            except InvalidArgument as error:
                raise _ItemError(number, at, error.message) from None
            for each in converted:
                result.put(each, at)
        return result

    return convert_all


def _named(key: str, content: Callable[[Place], Any]) -> Normalize:
    """Return a rule that converts a list of names to a mapping. `content` returns the value for each name."""

    def convert(value: Any, place: Place) -> Any:
        if isinstance(value, Table):
            return value
        result = Table(place, getattr(value, "replaces", False))
        for name, at in zip(value, value.places, strict=True):
            result.put(name, content(at), at)
        return result

    return convert


def _table(place: Place, **values: Any) -> Table:
    result = Table(place)
    for key, value in values.items():
        result.put(key, value, place)
    return result


def _words(value: Any, place: Place) -> Any:
    if not isinstance(value, str):
        return value
    return _list(split_words(value), place)


def _list(values: list[Any], place: Place) -> Items:
    result = Items(place)
    for value in values:
        result.put(value)
    return result


def _port(value: Any, place: Place) -> list[Table]:
    if isinstance(value, Table):
        if value.get("target") is None:
            raise InvalidArgument("the key target is missing: it is the port in the container")
        result = Table(place)
        for key, item in value.items():
            result.put(key, item, value.places[key])
        for key, default in (("protocol", "tcp"), ("mode", "ingress")):
            if key not in result:
                result.put(key, default)
        return [result]
    text = text_of(value)
    start, _, protocol = text.rpartition(":")
    if protocol.lower() in ("tcp", "udp", "sctp"):
        raise InvalidArgument(f"invalid port {text!r}: write it like {start}/{protocol.lower()}")
    if text.startswith(":") and text.count(":") == 2:  # an empty host address
        text = text[1:]
    return [_table(place, **{_PORT_KEYS[key]: item for key, item in port.items()}) for port in parse_publish(text)]


def _volume(value: Any, place: Place) -> list[Table]:
    """A source that begins with `.`, `/` or `~` is a path."""
    if isinstance(value, Table):
        return [value]
    parts = value.split(":")
    if not all(parts) or len(parts) > 3:
        raise InvalidArgument(f"invalid volume {value!r}: write it like data:/var/lib/data or ./folder:/folder:ro")
    source, target, options = ["", *parts, ""] if len(parts) == 1 else [*parts, ""][:3]
    volume = _table(place, type="bind" if source[:1] in (".", "/", "~") else "volume")
    if source:
        volume.put("source", source, place)
    volume.put("target", target, place)
    if volume["type"] == "bind":
        volume.put(SHORT_FORM, True, place)
    for option in filter(None, options.split(",")):
        if option in ("ro", "rw"):
            volume.put("read_only", option == "ro", place)
        elif option == "nocopy":
            volume.put("volume", _table(place, nocopy=True), place)
        elif option in _PROPAGATIONS:
            volume.put("bind", _table(place, propagation=option), place)
        elif option.strip().lower() in _RESTRICTIONS:
            raise InvalidArgument(f"invalid option {option!r} in {value!r}: the only option that limits access is ro")
    return [volume]


def _host(value: Any, place: Place) -> list[str]:
    name, separator, address = value.partition("=") if "=" in value else value.partition(":")
    if not separator or not address:
        return [value]  # ignored, with a warning from unsupported.py
    return [f"{name}:{address.removeprefix('[').removesuffix(']')}"]


def _hosts(value: Any, place: Place) -> Items:
    if not isinstance(value, Table):
        return _items(_host)(value, place)  # type: ignore[no-any-return]
    result = Items(place, value.replaces)
    for name, addresses in sorted(value.items()):
        for address in addresses if isinstance(addresses, list) else [addresses]:
            result.put(f"{name}:{address}", value.places[name])
    return result


def _limit(value: Any, place: Place) -> Any:
    return value if isinstance(value, Table) else _table(place, soft=value, hard=value)


def _limits(value: Any, place: Place) -> Table:
    result = Table(place, value.replaces)
    for name, limit in value.items():
        result.put(name, _limit(limit, value.places[name]), value.places[name])
    return result


def _health_check(value: Any, place: Place) -> Table:
    return _normalized(
        value,
        {"test": lambda test, at: _list(["CMD-SHELL", test], at) if isinstance(test, str) else test},
        "healthcheck",
    )


def _build(value: Any, place: Place) -> Table:
    return _normalized(value if isinstance(value, Table) else _table(place, context=value), _BUILD, "build")


def _device(value: Any, place: Place) -> list[Table]:
    if isinstance(value, Table):
        return [value]
    source, *rest = value.split(":")
    if len(rest) > 2:
        raise InvalidArgument(f"invalid device {value!r}: write it like /dev/sda or /dev/sda:/dev/xvda:rw")
    target, permissions = rest[0] if rest else "", rest[1] if len(rest) == 2 else "rwm"
    return [_table(place, source=source, target=target or source, permissions=permissions)]


def _gpus(value: Any, place: Place) -> Any:
    return _list([_table(place, count=value)], place) if isinstance(value, str) else value


def _hook(value: Table, place: Place) -> list[Table]:
    return [_normalized(value, {"command": _words, "environment": _VARIABLES}, "hook")]


_VARIABLES = _mapping("=", None)
_SETTINGS = _mapping("=", "")
_TEXTS = _items(lambda value, place: [text_of(value)])
_REFERENCES = _items(lambda value, place: [value if isinstance(value, Table) else _table(place, source=value)])

_DEFINITION: Mapping[str, Normalize] = {"labels": _SETTINGS, "driver_opts": _SETTINGS}
_BUILD: Mapping[str, Normalize] = {
    "additional_contexts": _SETTINGS,
    "args": _VARIABLES,
    "extra_hosts": _hosts,
    "labels": _SETTINGS,
    "secrets": _REFERENCES,
    "ssh": _VARIABLES,
    "ulimits": _limits,
}
_DEPLOY: Mapping[str, Normalize] = {"labels": _SETTINGS}
_SERVICE: Mapping[str, Normalize] = {
    "annotations": _SETTINGS,
    "build": _build,
    "command": _words,
    "configs": _REFERENCES,
    "depends_on": _named("condition", lambda place: _table(place, condition="service_started")),
    "deploy": lambda value, place: _normalized(value, _DEPLOY, "deploy"),
    "devices": _items(_device),
    "dns": _TEXTS,
    "dns_opt": _TEXTS,
    "dns_search": _TEXTS,
    "entrypoint": _words,
    "env_file": _items(lambda value, place: [value if isinstance(value, Table) else _table(place, path=value)]),
    "environment": _VARIABLES,
    "extra_hosts": _hosts,
    "gpus": _gpus,
    "group_add": _TEXTS,
    "healthcheck": _health_check,
    "labels": _SETTINGS,
    "networks": _named("", lambda place: Table(place)),
    "ports": _items(_port),
    "post_start": _items(_hook),
    "pre_stop": _items(_hook),
    "profiles": _TEXTS,
    "secrets": _REFERENCES,
    "sysctls": _SETTINGS,
    "tmpfs": _TEXTS,
    "ulimits": _limits,
    "volumes": _items(_volume),
}
