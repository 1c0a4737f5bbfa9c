"""Parses the texts that describe routes in flags and compose files."""

from core.errors import InvalidArgument
from core.settings.routes import FLAG_KEYS, SEPARATORS, SETTINGS, parse_field
from pyswarm.client.inputs.fields import fields


def parse_route_flag(text: str) -> dict[str, str]:
    """Return the fields in `host=a.test,port=80,sticky` or in the short form. Raises InvalidArgument.

    The key of a list may be repeated.
    """
    pairs = fields(text) if text.partition("=")[0].replace(",", "").replace('"', "").isalpha() and "=" in text else None
    found = short_route(text) if pairs is None else {}
    for key, value in pairs or ():
        if "headers" in found and key not in SETTINGS:
            raise InvalidArgument(
                f'unknown key {key!r}: put a header with commas in quotes, as in "headers=Vary: A, B"'
            )
        if key in found and key not in SEPARATORS:
            raise InvalidArgument(f"{key} is given twice: use one flag for each route")
        found[key] = (
            found[key] + SEPARATORS[key] + value if key in found else value or ("true" if key in FLAG_KEYS else "")
        )
    for key, value in found.items():
        parse_field(key, value)
    return found


def short_route(text: str) -> dict[str, str]:
    """Return the fields in `HOST[:PORT][/PATH]`, unchecked."""
    if "://" in text:
        return {"host": text}  # its error says what to leave out
    address, slash, path = text.partition("/")
    host, colon, port = address.partition(":")
    return {"host": host, **({"port": port} if colon else {}), **({"path": slash + path} if slash else {})}


def parse_route_key(text: str) -> str:
    """Return the normal form of `HOST` or `HOST/PATH`, which name routes. Raises InvalidArgument."""
    found = parse_route_flag(text)
    if "host" not in found:
        raise InvalidArgument("write the route's host name, or its name and path, such as shop.example.com/api")
    return str(parse_field("host", found["host"]) + (parse_field("path", found["path"]) if "path" in found else ""))
