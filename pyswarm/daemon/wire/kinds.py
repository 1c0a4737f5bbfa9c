"""The JSON and the events of each kind of object that clients see. CONTRIBUTING.md lists the steps for a new kind."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from core.model import (
    BackupTarget,
    Certificate,
    Config,
    Environment,
    Gateway,
    HostPath,
    Image,
    Network,
    Node,
    Notifier,
    Release,
    Router,
    Secret,
    Service,
    ServiceMode,
    StoreObject,
    Team,
    User,
    Volume,
)
from manager.state.store import STORED
from pyswarm.daemon.wire.json_types import show_time
from pyswarm.daemon.wire.names import api_name
from pyswarm.daemon.wire.notifiers import read_notifier_spec, show_notifier
from pyswarm.daemon.wire.secrets_and_configs import read_config_spec, read_secret_spec, show_config, show_secret
from pyswarm.daemon.wire.teams import read_team_spec, show_team
from pyswarm.daemon.wire.users import read_user_spec, show_user
from pyswarm.daemon.wire.volumes import read_target_spec, show_target


@dataclass(frozen=True)
class Codec[T: StoreObject]:
    read_spec: Callable[[object], Any]
    show: Callable[[T], Mapping[str, object]]


@dataclass(frozen=True)
class WireKind[T: StoreObject]:
    kind: type[T]
    codec: Codec[T] | None = None
    """For `handlers.objects`. None if the JSON depends on other objects, so that the kind has its own handlers."""
    event_values: Callable[[T], Mapping[str, str]] = lambda _: {}
    """Returns the values whose changes an event shows."""
    is_in_engine: bool = False
    """Whether the Docker Engine has events of the same type."""

    @property
    def type_name(self) -> str:
        """The kind's name in events and in the stream of changes."""
        return STORED[self.kind].key.replace("_", "-")


def _of_node(node: Node) -> dict[str, str]:
    return {
        "availability": api_name(node.spec.availability),
        "role": api_name(node.role),
        "state": api_name(node.status.state),
    }


def _of_service(service: Service) -> dict[str, str]:
    shown = {"image": service.spec.task.container.image}
    if service.spec.mode is ServiceMode.REPLICATED:
        shown["replicas"] = str(1 if service.spec.replicas is None else service.spec.replicas)
    if service.update_status is not None:
        shown["updatestate"] = service.update_status.state.name.lower()
    if service.trial is not None and not service.trial.is_switch:
        shown["canaryshare"] = str(service.trial.share)
    return shown


def _of_volume(volume: Volume) -> dict[str, str]:
    return {
        "node": volume.node_id,
        "generation": str(volume.generation),
        "transfer": api_name(volume.transfer.step) if volume.transfer is not None else "",
    }


def _of_image(image: Image) -> dict[str, str]:
    return {
        "digest": image.spec.digest,
        "tags": ",".join(image.tags),
        "copies": str(sum(holder.is_complete for holder in image.holders)),
    }


def _of_router(router: Router) -> dict[str, str]:
    spec = router.spec
    return {
        "http-port": str(spec.http_port),
        "https-port": str(spec.https_port),
        "tls": "on" if spec.tls else "off",
        "trusted-proxies": ",".join(spec.trusted_proxies),
        "proxy-protocol-from": ",".join(spec.proxy_protocol_from),
        "access-log": "on" if spec.access_log else "off",
        "image": spec.image or router.default_image,
        "replicas": "global" if spec.is_global else str(spec.replicas or "auto"),
        "acme-directory": spec.acme.directory,
    }


def _of_certificate(certificate: Certificate) -> dict[str, str]:
    return {"expires": show_time(certificate.not_after) if certificate.chain else "", "error": certificate.error}


_ALL: tuple[WireKind[Any], ...] = (
    WireKind(Node, event_values=_of_node),
    WireKind(Service, event_values=_of_service),
    WireKind(Network, is_in_engine=True),
    WireKind(Secret, Codec(read_secret_spec, show_secret)),
    WireKind(Config, Codec(read_config_spec, show_config)),
    WireKind(Volume, event_values=_of_volume, is_in_engine=True),
    WireKind(BackupTarget, Codec(read_target_spec, show_target)),
    WireKind(Image, event_values=_of_image, is_in_engine=True),
    WireKind(HostPath, event_values=lambda path: {"node": path.node_id if path.is_home else ""}),
    WireKind(Router, event_values=_of_router),
    WireKind(Certificate, event_values=_of_certificate),
    WireKind(Release, event_values=lambda release: {"state": release.state}),
    WireKind(Notifier, Codec(read_notifier_spec, show_notifier), lambda notifier: {"error": notifier.error}),
    WireKind(Environment),
    WireKind(Team, Codec(read_team_spec, show_team)),
    WireKind(User, Codec(read_user_spec, show_user), lambda user: {"grants": ",".join(user.spec.grants)}),
    WireKind(Gateway, event_values=lambda gateway: {"host": gateway.spec.host}),
)
SHOWN: Mapping[type[Any], WireKind[Any]] = {item.kind: item for item in _ALL}
