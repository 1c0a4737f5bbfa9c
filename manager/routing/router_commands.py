"""Changes the router's settings, and protects its service from users' changes."""

from collections.abc import Sequence
from dataclasses import replace
from ipaddress import ip_network

from core.docker.images import is_image_name
from core.errors import FailedPrecondition, InvalidArgument, OutOfSequence
from core.model import ContainerSpec, RouterSpec, Service, ServiceSpec, TaskSpec
from core.settings.routes import ROUTER_NAME, is_router
from core.words import shortened
from manager.images.catalog import with_pinned_image
from manager.routing import router_keeper
from manager.routing.certificates.acme.validation import validate_acme_settings
from manager.routing.ports import own_ports, port_conflict, router_ports
from manager.routing.settings import change_router, router_of, router_service, router_user
from manager.state.store import Transaction, View

MAX_TRUSTED_PROXIES = 100
MAX_REPLICAS = 10_000
_LONGEST_QUOTE = 80


def update_router(tx: Transaction, version: int, spec: RouterSpec, restart: bool, by: str) -> None:
    """Replace the settings, and start the update of the router's service.

    Raise OutOfSequence for an outdated `version`, and InvalidArgument for invalid settings or a port in use.
    """
    router = router_of(tx)
    if router.meta.version != version:
        raise OutOfSequence
    proxies = _networks(spec.trusted_proxies, "trusted proxy")
    balancers = _networks(spec.proxy_protocol_from, "load balancer")
    spec = replace(spec, trusted_proxies=proxies, proxy_protocol_from=balancers, image=_pinned(tx, spec.image))
    _check_numbers(tx, spec)
    validate_acme_settings(spec.acme)
    if router_ports(spec) != router_ports(router.spec) and router_user(tx) and (conflict := port_conflict(tx, spec)):
        raise InvalidArgument(conflict)
    change_router(tx, spec=spec)
    if (service := router_service(tx)) is not None:
        router_keeper.update_service(tx, service, by, restart=restart)


def check_router_can_run(view: View, hides_names: bool = False) -> None:
    """Raise InvalidArgument if a user's service has the name or a port that the router needs."""
    if conflict := router_keeper.name_conflict(view) or port_conflict(view, router_of(view).spec):
        hidden = "a service has the name or a port that the router needs: ask an admin to free it"
        raise InvalidArgument(hidden if hides_names else conflict)


def refuse_router_name(name: str) -> None:
    """Raise InvalidArgument if a new service would have the router's name."""
    if name.lower() == ROUTER_NAME:
        raise InvalidArgument(
            f"the name {ROUTER_NAME} belongs to the router, which `pyswarm router update` configures: "
            "choose another name"
        )


def refuse_router(service: Service | None) -> None:
    """Raise FailedPrecondition if `service` is the router's."""
    if service is not None and is_router(service.spec.task):
        raise FailedPrecondition(
            f"pyswarm manages the service {ROUTER_NAME}, and removes it after the last route: change or restart it "
            "with `pyswarm router update`"
        )


def _check_numbers(view: View, spec: RouterSpec) -> None:
    for name, number in (("HTTP", spec.http_port), ("HTTPS", spec.https_port)):
        if not 0 < number < 65536:
            raise InvalidArgument(f"invalid {name} port {number}: use a number from 1 to 65535")
    published = [port.published_port for port in router_ports(spec)]
    if len(set(published)) < len(published):
        raise InvalidArgument(f"HTTP and HTTPS cannot share port {spec.http_port}: use two ports")
    if taken := set(published).intersection(own_ports(view)):
        raise InvalidArgument(f"port {min(taken)} is used by pyswarm itself: give the router another port")
    if not 0 <= spec.replicas <= MAX_REPLICAS:
        raise InvalidArgument(f"invalid replicas {spec.replicas}: use 1 to {MAX_REPLICAS}, or 0 for the default")
    if spec.replicas and spec.is_global:
        raise InvalidArgument("a global router has no number of replicas: set only one of them")


def _networks(texts: Sequence[str], noun: str) -> tuple[str, ...]:
    if len(texts) > MAX_TRUSTED_PROXIES:
        raise InvalidArgument(f"the router can trust at most {MAX_TRUSTED_PROXIES} networks, not {len(texts)}")
    return tuple(dict.fromkeys(_network(text, noun) for text in texts))


def _network(text: str, noun: str) -> str:
    try:
        if "%" not in text:  # a zone can be any text
            return str(ip_network(text))
    except ValueError:
        pass
    raise InvalidArgument(
        f"invalid {noun} {shortened(text, _LONGEST_QUOTE)!r}: use an address, or a network without host bits, "
        "such as 10.1.0.0/16"
    )


def _pinned(view: View, image: str) -> str:
    if image and not is_image_name(image):
        raise InvalidArgument(f"invalid image {shortened(image, _LONGEST_QUOTE)!r}: use a name such as haproxy:3.2")
    return with_pinned_image(view, ServiceSpec(task=TaskSpec(ContainerSpec(image=image)))).task.container.image
