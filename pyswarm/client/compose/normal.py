"""Converts the values of compose files to their long forms.

For example, environment variables become a mapping.
"""

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any

from core.errors import InvalidArgument
from pyswarm.client.compose.document import Items, KeyWarning, Place, StackError, Table, text_of
from pyswarm.client.compose.families import long_form, long_form_of_test
from pyswarm.client.compose.readings import Readings
from pyswarm.client.compose.shell_words import words_of
from pyswarm.client.inputs.families import WORKLOADS
from pyswarm.client.inputs.ports import parse_publish

Normalize = Callable[[Any, Place], Any]

SHORT_FORM = "x-short-form"
"""A key of a bind mount: true if Compose would create a missing source, as it does for the form `./a:/a`."""
_COMMANDS = ("command", "entrypoint")
_NESTED = frozenset(
    {"build", "deploy", "develop", "healthcheck", "ipam", "logging", "blkio_config"}
    | {"limits", "placement", "reservations", "resources", "restart_policy", "rollback_config", "update_config"}
)
"""The mappings with fixed keys. In others, such as `environment`, an empty value has a meaning."""
_MOUNT_OPTIONS = ("bind", "volume", "tmpfs", "image")
_SELINUX = ("z", "Z")
_PROPAGATIONS = ("private", "rprivate", "shared", "rshared", "slave", "rslave")
_WITHOUT_EFFECT = ("cached", "consistent", "delegated", "bind", "rbind", "copy", "volume-nocopy", "exec", "suid", "dev")
"""Options of a volume that only macOS has, or that limit nothing. Any other may be meant to limit access."""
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


def without_empty_values(document: Table, known_services: Collection[str]) -> Table:
    """Leave out sections and keys without a value, and empty services that an earlier file defines."""
    result = Table(document.place)
    for section, content in document.items():
        if content is None:
            continue
        if isinstance(content, Table) and not section.startswith("x-"):
            definitions = Table(content.place)
            for name, definition in content.items():
                if definition is not None or section != "services" or name not in known_services:
                    definitions.put(name, _without_nulls(definition), content.places[name])
            content = definitions
        result.put(section, content, document.places[section])
    return result


def _without_nulls(value: Any) -> Any:
    if not isinstance(value, Table):
        return value
    result = Table(value.place)
    for key, item in value.items():
        if key in ("networks", "depends_on") and isinstance(item, Table):
            item = item.without()
            item.update(
                {name: _without_nulls(Table(item.places[name]) if it is None else it) for name, it in item.items()}
            )
        if item is not None or key in _COMMANDS:
            result.put(key, _without_nulls(item) if key in _NESTED else item, value.places[key])
    return result


def normal_service(service: Table, name: str, readings: Readings) -> Table:
    """Raises StackError."""
    path = f"services.{name}"
    rules: Mapping[str, Normalize] = {
        **_SERVICE,
        **{key: partial(_words, f"{path}.{key}", readings) for key in _COMMANDS},
        "ports": _items(partial(_port, f"{path}.ports", readings)),
        "volumes": _items(partial(_volume, f"{path}.volumes", readings)),
    }
    return _normalized(service, rules, path)


def normal_definition(definition: Any, place: Place, path: str) -> Table:
    """Return the long form of a network, volume, secret or config."""
    return _normalized(definition if isinstance(definition, Table) else Table(place), _DEFINITION, path)


def _normalized(table: Table, rules: Mapping[str, Normalize], path: str) -> Table:
    result = Table(table.place)
    for key, value in table.items():
        place = table.places[key]
        rule = rules.get(key)
        try:
            result.put(key, value if rule is None or value is None else rule(value, place), place)
        except StackError:
            raise
        except _ItemError as error:
            raise StackError(error.place, f"{path}.{key}[{error.number}]", error.message) from None
        except InvalidArgument as error:
            raise StackError(place, f"{path}.{key}", error.message) from None
    return result


def _mapping(separator: str, empty: str | None) -> Normalize:
    """Return a rule that converts a list of items such as `KEY=VALUE` to a mapping.

    `empty` is the value of an item without a separator.
    """

    def convert(value: Any, place: Place) -> Table:
        result = Table(place)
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
        result = Items(place)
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


def _named(content: Callable[[Place], Any]) -> Normalize:
    """Return a rule that converts a list of names to a mapping. `content` returns the value for each name."""

    def convert(value: Any, place: Place) -> Any:
        if isinstance(value, Table):
            return value
        result = Table(place)
        for name, at in zip(value, value.places, strict=True):
            result.put(name, content(at), at)
        return result

    return convert


def _words(key: str, readings: Readings, value: Any, place: Place) -> Any:
    return Items(place, words_of(value, place, key, readings)) if isinstance(value, str) else value


def _port(key: str, readings: Readings, value: Any, place: Place) -> list[Table]:
    ports = _long_port(value, place) if isinstance(value, Table) else _short_port(text_of(value), place)
    if len(ports) > 1 and ports[0]["target"] == ports[1]["target"]:
        # The cluster has one port for all replicas, so each port that Compose might choose must work.
        readings.warnings.append(
            KeyWarning(
                place, key, "all ports of the range are published, as by `docker stack`; Compose would choose one"
            )
        )
    return ports


def _long_port(value: Table, place: Place) -> list[Table]:
    if value.get("target") is None:
        raise InvalidArgument("the key target is missing: it is the port in the container")
    port = value.without(*(key for key in ("published", "protocol", "mode") if value.get(key) == ""))
    for key, default in (("protocol", "tcp"), ("mode", "ingress")):
        if key not in port:
            port.put(key, default, place)
    if not isinstance(published := port.get("published"), str) or "-" not in published[1:]:
        return [port]
    ports = []
    for item in parse_publish(f"{published}:1"):
        ports.append(port.without())
        ports[-1]["published"] = item["PublishedPort"]
    return ports


def _short_port(text: str, place: Place) -> list[Table]:
    start, _, protocol = text.rpartition(":")
    if protocol.lower() in ("tcp", "udp", "sctp"):
        raise InvalidArgument(f"invalid port {text!r}: write it like {start}/{protocol.lower()}")
    if text.startswith(":") and text.count(":") == 2:  # an empty host address
        text = text[1:]
    return [Table(place, **{_PORT_KEYS[key]: item for key, item in port.items()}) for port in parse_publish(text)]


def _volume(key: str, readings: Readings, value: Any, place: Place) -> list[Table]:
    volume = value.without() if isinstance(value, Table) else _short_volume(value, place)
    if volume["type"] == "bind" and "bind" in volume and "create_host_path" not in volume["bind"]:
        volume.put(SHORT_FORM, volume.get(SHORT_FORM, not readings.like_docker))
    if "labels" in volume.get("volume", ()):
        volume["volume"] = _normalized(volume["volume"], _DEFINITION, "volume")
    for kind in [kind for kind in _MOUNT_OPTIONS if kind in volume and kind != volume["type"]]:
        # The engine labels named volumes for SELinux by itself. `docker stack` refuses other options.
        if volume[kind].keys() <= {"selinux"}:
            del volume[kind]
        elif "subpath" in volume[kind]:
            raise InvalidArgument("only the type volume has a subpath here: add the path to `source`")
        elif not readings.like_docker:
            del volume[kind]
            readings.warnings.append(
                KeyWarning(place, key, f"the {kind} options are ignored, because the type is another")
            )
    return [volume]


def _short_volume(text: str, place: Place) -> Table:
    """A source that begins with `.`, `/` or `~` is a path."""
    parts = text.split(":")
    if not all(parts) or len(parts) > 3:
        raise InvalidArgument(f"invalid volume {text!r}: write it like data:/var/lib/data or ./folder:/folder:ro")
    source, target, options = ["", *parts, ""] if len(parts) == 1 else [*parts, ""][:3]
    volume = Table(place, type="bind" if source[:1] in (".", "/", "~") else "volume")
    if source:
        volume.put("source", source)
    volume.put("target", target)
    if volume["type"] == "bind":
        volume.put(SHORT_FORM, True)
    for option in filter(None, options.split(",")):
        if option in ("ro", "rw"):
            volume.put("read_only", option == "ro")
        elif option == "nocopy":
            volume.put("volume", Table(place, nocopy=True))
        elif option in (*_PROPAGATIONS, *_SELINUX):
            volume.put("bind", volume.get("bind", Table(place)))
            volume["bind"].put("selinux" if option in _SELINUX else "propagation", option)
        elif option not in _WITHOUT_EFFECT:
            valid = "write only ro, rw, nocopy, z, Z or a propagation mode"
            raise InvalidArgument(f"invalid option {option!r} in {text!r}: {valid}")
    return volume


def _host(value: Any, place: Place) -> list[str]:
    name, separator, addresses = value.partition("=") if "=" in value else value.partition(":")
    if not separator or not addresses:
        return [value]  # ignored, with a warning from unsupported.py
    return [_host_entry(name, address) for address in addresses.split(",")]


def _host_entry(name: str, address: str) -> str:
    return f"{name}:{address.removeprefix('[').removesuffix(']')}"


def _hosts(value: Any, place: Place) -> Items:
    if not isinstance(value, Table):
        return _items(_host)(value, place)  # type: ignore[no-any-return]
    result = Items(place)
    for name, addresses in sorted(value.items()):
        for address in addresses if isinstance(addresses, list) else [addresses]:
            result.put(_host_entry(name, address), value.places[name])
    return result


def _limit(value: Any, place: Place) -> Any:
    return value if isinstance(value, Table) else Table(place, soft=value, hard=value)


def _limits(value: Any, place: Place) -> Table:
    result = Table(place)
    for name, limit in value.items():
        result.put(name, _limit(limit, value.places[name]), value.places[name])
    return result


def _health_check(value: Any, place: Place) -> Table:
    return _normalized(
        value,
        {"test": lambda test, at: Items(at, ["CMD-SHELL", test]) if isinstance(test, str) else test},
        "healthcheck",
    )


def _build(value: Any, place: Place) -> Table:
    return _normalized(value if isinstance(value, Table) else Table(place, context=value), _BUILD, "build")


def _device(value: Any, place: Place) -> list[Table]:
    if isinstance(value, Table):
        return [value]
    source, *rest = value.split(":")
    if len(rest) > 2:
        raise InvalidArgument(f"invalid device {value!r}: write it like /dev/sda or /dev/sda:/dev/xvda:rw")
    target, permissions = rest[0] if rest else "", rest[1] if len(rest) == 2 else "rwm"
    return [Table(place, source=source, target=target or source, permissions=permissions)]


def _gpus(value: Any, place: Place) -> Any:
    return Items(place, [Table(place, count=value)]) if isinstance(value, str) else value


def _hook(value: Table, place: Place) -> list[Table]:
    # Only Compose has hooks, so its reading needs no warning.
    rules: Mapping[str, Normalize] = {"command": partial(_words, "", Readings()), "environment": _VARIABLES}
    return [_normalized(value, rules, "hook")]


_VARIABLES = _mapping("=", None)
_SETTINGS = _mapping("=", "")
_TEXTS = _items(lambda value, place: [text_of(value)])
_REFERENCES = _items(lambda value, place: [value if isinstance(value, Table) else Table(place, source=value)])

_DEFINITION: Mapping[str, Normalize] = {"labels": _SETTINGS, "driver_opts": _SETTINGS}
_BUILD: Mapping[str, Normalize] = {
    "additional_contexts": _SETTINGS,
    "args": _VARIABLES,
    "extra_hosts": _hosts,
    "labels": _SETTINGS,
    "no_cache_filter": _TEXTS,
    "secrets": _REFERENCES,
    "ssh": _VARIABLES,
    "ulimits": _limits,
}
_DEPLOY: Mapping[str, Normalize] = {"labels": _SETTINGS}
_SERVICE: Mapping[str, Normalize] = {
    "annotations": _SETTINGS,
    "build": _build,
    "configs": _REFERENCES,
    "depends_on": _named(lambda place: Table(place, condition="service_started", required=True)),
    "deploy": lambda value, place: _normalized(value, _DEPLOY, "deploy"),
    "devices": _items(_device),
    "dns": _items(lambda value, place: [value] if value else []),
    "dns_opt": _TEXTS,
    "dns_search": _TEXTS,
    "env_file": _items(lambda value, place: [value if isinstance(value, Table) else Table(place, path=value)]),
    "environment": _VARIABLES,
    "extra_hosts": _hosts,
    "gpus": _gpus,
    "group_add": _TEXTS,
    "healthcheck": _health_check,
    "label_file": _TEXTS,
    "labels": _SETTINGS,
    "networks": _named(Table),
    "post_start": _items(_hook),
    "pre_start": _items(_hook),
    "pre_stop": _items(_hook),
    "profiles": _TEXTS,
    "secrets": _REFERENCES,
    "sysctls": _SETTINGS,
    "tmpfs": _TEXTS,
    "ulimits": _limits,
    "x-routes": _items(lambda value, place: [value]),
    "x-smoke-test": long_form_of_test,
    **{family.key: partial(long_form, family) for family in WORKLOADS},
}
