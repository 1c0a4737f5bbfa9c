"""Converts the key `x-routes` of a service to labels."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from core.errors import InvalidArgument
from core.model.routes import Route
from core.settings.routes import (
    AUTO,
    FLAG_KEYS,
    OFF,
    SECRET,
    SEPARATORS,
    parse_field,
    parse_route,
    with_default_port,
    with_routes,
)
from pyswarm.client.compose.document import Place, StackError, Table, text_of
from pyswarm.client.compose.families import OUTSIDE_DEPLOY
from pyswarm.client.compose.names import object_name, undefined
from pyswarm.client.compose.section import Section
from pyswarm.client.inputs.routes import short_route

KEY = "x-routes"


def labels_with_routes(
    service: Section, secrets: Mapping[str, Table], configs: Mapping[str, Table], stack: str
) -> dict[str, str]:
    """Return the service's `deploy.labels` with the labels for its routes. Raises StackError."""
    ports = [port.whole("target") or 0 for port in service.sections("ports") if port.text("protocol").lower() == "tcp"]
    routes: dict[str, Route] = {}
    for item in _items(service):
        try:
            route = _with_secret_names(parse_route(with_default_port(_fields(item), ports)), item, secrets, stack)
            route = _with_config_name(route, item, configs, stack)
        except StackError:
            raise
        except InvalidArgument as error:
            item.fail("", error.message)
        if routes.setdefault(route.key, route) is not route:
            item.fail("", f"the route {route.key} is listed twice: remove one, or give it another path")
    return with_routes(service.section("deploy").mapping("labels"), routes.values(), ports)


def secrets_of_routes(service: Table) -> set[str]:
    """Return the file's names of the secrets that hold certificates and passwords for the service's routes."""
    items = [item for item in service.get(KEY) or () if isinstance(item, Table)]
    routes = (Route(tls=str(item.get("tls")), password=str(item.get("password") or "")) for item in items)
    return {name for route in routes for name in route.all_secrets}


def pages_of_routes(service: Table) -> set[str]:
    """Return the file's names of the configs that hold pages for the service's routes."""
    return {text_of(item["page"]) for item in service.get(KEY) or () if isinstance(item, Table) and "page" in item}


def mistaken_route_keys(service: Section) -> Iterator[tuple[Section, str, str]]:
    """Yield each key that probably stands for `x-routes`: its section, its name and the reason."""
    if "x-route" in service:
        yield service, "x-route", f"the key is called {KEY}"
    if KEY in (deploy := service.section("deploy")):
        yield deploy, KEY, OUTSIDE_DEPLOY


def identity_of(item: Any) -> str:
    """Return the host and path of an item, which may still be malformed. Merged files have one item for each."""
    fields = item if isinstance(item, Table) else short_route(str(item))
    host = str(fields.get("host"))
    with suppress(InvalidArgument):
        host = parse_field("host", host)
    return host + str(fields.get("path") or "").removesuffix("/")


def _items(service: Section) -> Iterator[Section]:
    items = service.table.get(KEY) or ()
    for number, item in enumerate(items):
        path, place = f"{service.path}.{KEY}[{number}]", service.table[KEY].places[number]
        yield Section(item if isinstance(item, Table) else _long_form(item, place, path), path)


def _long_form(item: Any, place: Place, path: str) -> Table:
    if not isinstance(item, str):
        raise StackError(place, path, "write a route like shop.example.com:8000, or as a mapping with host and port")
    return Table(place, **short_route(item))


def _fields(item: Section) -> dict[str, str]:
    fields = {}
    for key, value in item.table.items():
        if key.startswith("x-") or (key in SEPARATORS and value in ([], {}) and key != "allow"):
            continue
        values = value if isinstance(value, list) and key in SEPARATORS else [value]
        if key == "headers" and isinstance(value, dict):
            values = list(_header_lines(item.section(key)))
        if any(isinstance(each, dict | list) for each in values):
            item.fail(key, "must be text or a list of texts" if key in SEPARATORS else "must be a single value")
        if key == "tls" and isinstance(value, bool):
            values = [AUTO if value else OFF]
        elif key in FLAG_KEYS and value is not None:
            values = [bool(item.flag(key))]
        fields[key] = SEPARATORS.get(key, ",").join(map(text_of, values))
        try:
            parse_field(key, fields[key])
        except InvalidArgument as error:
            item.fail(key, error.message)
    return fields


def _header_lines(headers: Section) -> Iterator[str]:
    """Yield a line for each header. A value of several lines, such as a long policy, becomes one."""
    for name, value in headers.table.items():
        if value is None:  # in braces, YAML takes the text after a comma for another key
            headers.fail(
                name, 'the value is missing: put a value with a comma in quotes, or write "" to remove the header'
            )
        if isinstance(value, dict | list):
            headers.fail(name, "must be a single value")
        yield " ".join(map(str.strip, f"{name}: {text_of(value)}".splitlines()))


def _with_config_name(route: Route, item: Section, configs: Mapping[str, Table], stack: str) -> Route:
    """Return the route with the name that the config of its page has in the cluster."""
    key = route.page
    if not key:
        return route
    if key not in configs:
        item.fail("page", undefined(key, "configs", configs))
    return replace(route, page=object_name(stack, key, Section(configs[key], f"configs.{key}")))


def _with_secret_names(route: Route, item: Section, secrets: Mapping[str, Table], stack: str) -> Route:
    """Return the route with the names that its secrets have in the cluster."""
    for key in route.all_secrets:
        if key not in secrets:
            item.fail("tls" if key in route.secrets else "password", undefined(key, "secrets", secrets))
    names = {key: object_name(stack, key, Section(secrets[key], f"secrets.{key}")) for key in route.all_secrets}
    tls = SECRET + "+".join(names[key] for key in route.secrets) if route.secrets else route.tls
    return replace(route, tls=tls, password=names.get(route.password, ""))
