"""Chooses the host address of a port for which the file names none."""

import re

from core.database_ports import is_closed_database
from core.errors import InvalidArgument
from core.host_addresses import ANY_IPV4, LOOPBACK
from core.known_software import is_database_port, public_image, software_of
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.networks import host_binding, is_on_host_network
from pyswarm.client.compose.section import Section
from pyswarm.client.inputs.dockerfile import last_base_image, last_command
from pyswarm.client.inputs.files import dockerfile_of, read_text


def host_address(port: Section, service: Section, stack: Stack) -> str:
    """Return the address on which a port of the service is published; empty for all addresses."""
    return LOOPBACK if is_private_by_default(port, service, stack) else _stated_address(port, service, stack)


def is_private_by_default(port: Section, service: Section, stack: Stack) -> bool:
    """Return whether the port is one of a database or cache, and the file names no address for it."""
    is_of_database = is_database_port(public_image_of(service), port.whole("target") or 0)
    return is_of_database and not _stated_address(port, service, stack)


def public_image_of(service: Section) -> str:
    """Return the result of `public_image`. A build counts as its base image, with the Dockerfile's command."""
    build = service.section("build")
    dockerfile = _dockerfile(build)
    base = last_base_image(dockerfile, build.mapping("args"))
    command = [*service.texts("entrypoint"), *service.texts("command")] or last_command(dockerfile)
    targets = [mount.text("target") for mount in service.sections("volumes") if not mount.flag("read_only")]
    return public_image(base if software_of(base) else service.text("image"), command, targets)


def _dockerfile(build: Section) -> str:
    path = dockerfile_of(build.text("context"), build.text("dockerfile"))
    try:
        return read_text(path) if path else build.text("dockerfile_inline")
    except InvalidArgument:  # the build reports this, if it needs the file
        return ""


def check_ports_of_sidecar(sidecar: Section, main: Section, stack: Stack) -> None:
    """Raise StackError if the main service would open a database that shares its network, without an address."""
    image, ports = public_image_of(sidecar), main.sections("ports")
    if not is_closed_database(image, ()):
        return
    effect = "would open the database or cache in this service's sidecar to other hosts"
    if is_on_host_network(main, stack) and not any(port.host_address("host_ip") for port in ports):
        advice = f"remove it, or write {ANY_IPV4}:PORT:PORT under `ports` to open it"
        main.fail("", f"the network `host` {effect}: {advice}")
    words = re.findall(r"\w+", " ".join(sidecar.texts("command")))
    for port in ports:
        if port.text("target") in words and not host_address(port, main, stack):
            port.fail("", f"this port {effect}: give it the address {LOOPBACK}, or {ANY_IPV4} to open it")


def _stated_address(port: Section, service: Section, stack: Stack) -> str:
    return port.host_address("host_ip") or host_binding(service, stack)
