"""Parses the values of --publish into the API's JSON."""

import re

from core.errors import InvalidArgument
from core.host_addresses import parse_host_address
from pyswarm.client.inputs.fields import fields
from pyswarm.common import api

_EXAMPLE = "write it like 8080:80 or published=8080,target=80"
_PROTOCOLS = ("tcp", "udp", "sctp")
_KEYS = ("protocol", "mode", "published", "target", "host_ip")
_MODES = ("ingress", "host")


def parse_publish(text: str) -> list[api.Port]:
    """Parse ports such as `8080:80`, `80`, `8000-8002:80-82/tcp` or `published=8080,target=80,protocol=tcp,mode=host`.

    `127.0.0.1:8080:80`, `[::1]::80` and `host_ip=127.0.0.1,target=80` have a host address. Raises InvalidArgument.
    """
    if "=" in text:
        return [_long(text)]
    if text.count(":") < 2:
        return _short(text)
    address, published, target = text.rsplit(":", 2)
    return [_on_address(port, address) for port in _short(f"{published}:{target}")]


def _short(text: str) -> list[api.Port]:
    body, _, protocol = text.partition("/")
    published, _, target = body.rpartition(":")
    targets = _range(target)
    if published in ("", "0"):
        # The cluster chooses the port.
        return [_port(port, 0, protocol.lower() or "tcp", "ingress") for port in targets]
    published_ports = _range(published)
    if len(targets) == 1:
        targets *= len(published_ports)
    if len(published_ports) != len(targets):
        raise InvalidArgument(f"invalid ranges in {text!r}: write two ranges of the same length")
    pairs = zip(targets, published_ports, strict=True)
    return [_port(target, published, protocol.lower() or "tcp", "ingress") for target, published in pairs]


def _long(text: str) -> api.Port:
    given = {"protocol": "tcp", "mode": "ingress", "published": "0", "target": ""}
    for key, value in fields(text.lower()):
        if key not in _KEYS:
            raise InvalidArgument(f"invalid field key {key!r}; valid keys: {', '.join(_KEYS)}")
        given[key] = value
    if not given["target"]:
        raise InvalidArgument(f"missing mandatory field 'target': {_EXAMPLE}")
    published = 0 if given["published"] == "0" else _number(given["published"])
    port = _port(_number(given["target"]), published, given["protocol"], given["mode"])
    return _on_address(port, given["host_ip"]) if "host_ip" in given else port


def _on_address(port: api.Port, address: str) -> api.Port:
    if not address:  # probably an unset variable, which must not open the port on all addresses
        raise InvalidArgument("the host address is empty: write it like 127.0.0.1:8080:80, or leave it out")
    return {**port, "HostIP": parse_host_address(address)}


def _port(target: int, published: int, protocol: str, mode: str) -> api.Port:
    if protocol not in _PROTOCOLS:
        raise InvalidArgument(f"invalid protocol {protocol!r}: write {', '.join(_PROTOCOLS)}")
    if mode not in _MODES:
        raise InvalidArgument(f"invalid publish mode {mode!r}: write {' or '.join(_MODES)}")
    port: api.Port = {"Protocol": protocol, "TargetPort": target, "PublishMode": mode}
    return {**port, "PublishedPort": published} if published else port


def _range(text: str) -> list[int]:
    first, separator, last = text.partition("-")
    start = _number(first)
    end = _number(last) if separator else start
    if end < start:
        raise InvalidArgument(f"invalid range {text!r}: the first port must not be higher than the last")
    return list(range(start, end + 1))


def _number(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,5}", text) or not 1 <= int(text) <= 65535:
        raise InvalidArgument(f"invalid port {text!r}: {_EXAMPLE}, with ports from 1 to 65535")
    return int(text)
