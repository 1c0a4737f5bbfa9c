"""Lists what a service's spec names and a team can own: objects, routes and published ports."""

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from core.docker.images import is_cluster_image, split_reference
from core.model import Mount, MountType, ServiceSpec
from core.model.routes import Route
from core.settings.labels import STACK
from core.settings.one_offs import OF_STACK, ONE_OFF
from core.settings.routes import valid_routes, with_routes
from core.settings.service import settings_of

_OWN_NAME = re.compile(rf'\{{\{{ *(\.Service\.Name|index \.Service\.Labels "{re.escape(STACK)}") *\}}\}}')
"""A template for the name of the service or of its stack."""


class NamedObject(NamedTuple):
    """An object that a spec names. It need not exist."""

    noun: str
    name: str


def named_objects(spec: ServiceSpec) -> Iterator[NamedObject]:
    """Yield each object that the spec names, except networks."""
    container = spec.task.container
    for mount in container.mounts:
        if mount.type is MountType.VOLUME and mount.source:
            yield NamedObject("volume", volume_prefix(spec, mount) or mount.source)
    for stack in _stacks(spec):
        yield NamedObject("stack", stack)
    for secret in container.secrets:
        yield NamedObject("secret", secret.secret_name)
    for config in container.configs:
        yield NamedObject("config", config.config_name)
    for route in named_routes(spec):
        for name in route.all_secrets:
            yield NamedObject("secret", name)
        if route.page:
            yield NamedObject("config", route.page)
    project_files = [mount.files for mount in container.mounts]
    yield from stored_images([container.image, *project_files])
    for name in _services(spec):
        yield NamedObject("service", name)


def stored_images(references: Iterable[str]) -> Iterator[NamedObject]:
    """Yield those of the images that are in the cluster, and not in a registry."""
    for reference in filter(is_cluster_image, references):
        yield NamedObject("image", split_reference(reference)[0])


def named_routes(spec: ServiceSpec) -> tuple[Route, ...]:
    """Return the routes, also those that get their ports only when the spec is stored."""
    return valid_routes(with_routes(spec.labels, (), [80]))


def named_ports(spec: ServiceSpec) -> list[int]:
    """Return the published ports, without the automatic ones."""
    if spec.endpoint is None:
        return []
    return [port.published_port for port in spec.endpoint.ports if port.published_port]


def volume_prefix(spec: ServiceSpec, mount: Mount) -> str:
    """Return the beginning of the volume's name that all tasks share. A one-off job has its service's name."""
    if ONE_OFF in spec.labels:
        service = spec.labels[ONE_OFF]
        stack = spec.labels.get(OF_STACK)
    else:
        service = spec.name
        stack = spec.labels.get(STACK)

    def expand(template: re.Match[str]) -> str:
        if template[1] == ".Service.Name":
            return service
        return stack or template[0]

    expanded = _OWN_NAME.sub(expand, mount.source)
    return expanded.partition("{{")[0]


def _stacks(spec: ServiceSpec) -> list[str]:
    """Return the stacks in the labels of the service, its containers and its volumes."""
    container = spec.task.container
    stacks = [spec.labels.get(STACK), container.labels.get(STACK), spec.labels.get(OF_STACK)]
    for mount in container.mounts:
        if mount.type is MountType.VOLUME and mount.volume:
            stacks.append(mount.volume.labels.get(STACK))
    return [stack for stack in stacks if stack]


def _services(spec: ServiceSpec) -> Iterator[str]:
    for dependency in spec.depends_on:
        yield dependency.service
    if sidecar := settings_of(spec).sidecar:
        yield sidecar.main
    if ONE_OFF in spec.labels:
        yield spec.labels[ONE_OFF]
