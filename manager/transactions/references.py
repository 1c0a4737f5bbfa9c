"""References of services to secrets and configs."""

from collections.abc import Collection, Sequence

from core.errors import InvalidArgument
from core.model import Config, Secret, SecretOrConfig, SecretOrConfigKey, SecretOrConfigKind, Service, ServiceSpec
from core.model.secrets_and_configs import key_of, name_of, noun_of, references_of
from manager.state.store import View


def versions_of(view: View, item: SecretOrConfig) -> list[SecretOrConfig]:
    """Return all versions with the name of `item`, the oldest first."""
    found = [other for other in view.all(type(item)) if other.spec.name.lower() == item.spec.name.lower()]
    return sorted(found, key=lambda version: version.revision)


def version_with(view: View, item: SecretOrConfig, data: bytes) -> SecretOrConfig | None:
    """Return the version that a release with `data` uses: the newest, or one that a revert has left in use."""
    equal = (other for other in reversed(versions_of(view, item)) if other.spec.data == data)
    return next((other for other in equal if not other.superseded_by or users_of(view, {key_of(other)})), None)


def users_of(view: View, keys: Collection[SecretOrConfigKey]) -> list[Service]:
    return [service for service in view.services() if refers(service.spec, keys)]


def refers(spec: ServiceSpec, keys: Collection[SecretOrConfigKey]) -> bool:
    return any(key_of(reference) in keys for reference in references_of(spec.task.container))


def check_references(view: View, spec: ServiceSpec, advice: str = "") -> None:
    """Raise InvalidArgument unless each reference in `spec` has the id and name of an existing secret or config."""
    for kind in (Secret, Config):
        missing = _missing(view, spec, kind)
        if missing:
            nouns = noun_of(kind) + ("s" if len(missing) > 1 else "")
            raise InvalidArgument(f"{nouns} not found: {', '.join(missing)}{advice}")


def check_references_for_rollback(view: View, spec: ServiceSpec) -> None:
    advice = (
        ". The previous spec needs what was removed, and a new one of the same name does not count: update the service "
        "to the earlier settings instead"
    )
    check_references(view, spec, advice)


def _missing(view: View, spec: ServiceSpec, kind: SecretOrConfigKind) -> Sequence[str]:
    missing = []
    for reference in references_of(spec.task.container):
        key = key_of(reference)
        found = view.secret_or_config(key)
        if key[0] is kind and (found is None or found.spec.name != name_of(reference)):
            missing.append(name_of(reference))
    return missing
