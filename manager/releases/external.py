"""Keeps the newest external secrets and configs, because a rollback or revert undoes only what deployments did."""

from dataclasses import replace

from core.model import SecretOrConfig, ServiceSpec
from core.model.container import ConfigReference, SecretReference
from core.model.secrets_and_configs import key_of, name_of, references_of, referring_to
from core.settings.labels import STACK
from manager.rules.releases import releases_of
from manager.state.store import View


def with_newest_external(view: View, spec: ServiceSpec, since: int = 0) -> ServiceSpec:
    """Return `spec` with the newest version of each external secret and config, if it was created after `since`."""

    def newest[R: (SecretReference, ConfigReference)](reference: R) -> R:
        found = view.named(key_of(reference)[0], name_of(reference))
        if found is None or key_of(found) == key_of(reference) or found.meta.created_at <= since:
            return reference
        return reference if _is_own(view, spec.labels.get(STACK, ""), found) else referring_to(reference, found.id)

    own = spec.task.container
    if not references_of(own):
        return spec
    container = replace(own, secrets=tuple(map(newest, own.secrets)), configs=tuple(map(newest, own.configs)))
    return replace(spec, task=replace(spec.task, container=container))


def _is_own(view: View, stack: str, version: SecretOrConfig) -> bool:
    """Return whether a deployment of the stack has created the secret or config, or has stored this version."""
    deployed = (item.id for release in releases_of(view, stack) for item in release.objects)
    return version.spec.labels.get(STACK) == stack or version.id in deployed
