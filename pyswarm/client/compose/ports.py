"""Chooses the host address of a port for which the file names none."""

import re

from core.database_ports import open_port_refusal
from core.errors import InvalidArgument
from core.host_addresses import LOOPBACK
from core.known_software import image_of_server, is_database_port, software_of
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.networks import host_binding
from pyswarm.client.compose.section import Section
from pyswarm.client.inputs.dockerfile import dockerfile_of, last_base_image
from pyswarm.client.inputs.files import read_text


def host_address(port: Section, service: Section, stack: Stack) -> str:
    """Return the address on which a port of the service is published; empty for all addresses."""
    return LOOPBACK if is_private_by_default(port, service, stack) else _stated_address(port, service, stack)


def is_private_by_default(port: Section, service: Section, stack: Stack) -> bool:
    """Return whether the port is one of a database or cache, and the file names no address for it."""
    is_of_database = is_database_port(public_image(service), port.whole("target") or 0)
    return is_of_database and not _stated_address(port, service, stack)


def public_image(service: Section) -> str:
    """Return the public image whose server the service starts, or on which its build is based; else its own image."""
    command = [*service.texts("entrypoint"), *service.texts("command")]
    candidates = (service.text("image"), image_of_server(command), _base_image(service.section("build")))
    return next(filter(software_of, candidates), service.text("image"))


def _base_image(build: Section) -> str:
    dockerfile = dockerfile_of(build.text("context"), build.text("dockerfile"))
    try:
        text = read_text(dockerfile) if dockerfile else build.text("dockerfile_inline")
    except InvalidArgument:  # the build reports this, if it needs the file
        return ""
    return last_base_image(text, build.mapping("args"))


def check_ports_of_sidecar(sidecar: Section, main: Section, stack: Stack) -> None:
    """Raise StackError if a port of the main service would open a database that shares its network."""
    image, words = public_image(sidecar), re.findall(r"\w+", " ".join(sidecar.texts("command")))
    for port in main.sections("ports"):
        target = port.whole("target") or 0
        if str(target) in words and is_database_port(image, target) and not host_address(port, main, stack):
            port.fail("", open_port_refusal(f"{port.text('published')}:{target}"))


def _stated_address(port: Section, service: Section, stack: Stack) -> str:
    return port.host_address("host_ip") or host_binding(service, stack)
