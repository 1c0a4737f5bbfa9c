"""Deletes old versions of secrets and configs."""

from collections.abc import Iterable, Sequence
from functools import cached_property

from core.codec import SpecKey
from core.model import Config, ContainerSpec, Release, Secret, SecretOrConfig, SecretOrConfigKey, Service, Task
from core.model.secrets_and_configs import key_of, references_of
from manager.rules.releases import pins
from manager.rules.tasks import is_dead
from manager.state.store import Event, EventKind, Transaction, View
from manager.state.worklist import Worklist

MAX_WRITES = 50
"""The maximum number of writes in one step."""


class VersionReaper:
    """Implements `manager.state.controller_runner.Controller`.

    A version is deleted when a newer one exists and no release, service, previous spec or unfinished task
    refers to it.
    """

    def __init__(self) -> None:
        self._old: set[SecretOrConfigKey] = set()
        """All superseded versions."""
        self._versions: Worklist[SecretOrConfigKey] = Worklist()
        """Versions that may have become unused."""

    def start(self, tx: Transaction, now: int) -> int | None:
        held: list[SecretOrConfig] = [*tx.secrets(), *tx.configs()]
        self._old = {key_of(item) for item in held if item.superseded_by}
        self._versions.extend(self._old)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(event)
        begin = tx.mark
        uses = _Uses(tx)
        while self._versions:
            if tx.mark - begin >= MAX_WRITES:
                return now
            kind, item_id = key = self._versions.pop()
            if key in self._old and tx.secret_or_config(key) is not None and key not in uses:
                tx.delete(kind, item_id)
                self._old.discard(key)
        return None

    def _observe(self, event: Event) -> None:
        item, deleted = event.object, event.kind is EventKind.DELETE
        if isinstance(item, Secret | Config):
            key = key_of(item)
            if deleted or not item.superseded_by:
                self._old.discard(key)
            elif key not in self._old:
                self._old.add(key)
                self._versions.add(key)
        elif not self._old:
            return
        elif isinstance(item, Release):
            self._versions.extend(sorted(self._old, key=lambda key: key[1]))
        elif isinstance(item, Service) and isinstance(event.old, Service):
            self._check_references(_containers(event.old))
        elif isinstance(item, Task) and (deleted or is_dead(item)):
            self._check_references([item.spec.container])

    def _check_references(self, containers: Iterable[ContainerSpec]) -> None:
        for container in containers:
            self._versions.extend({key_of(reference) for reference in references_of(container)} & self._old)


class _Uses:
    """The secrets and configs that are in use. Each kind of user is read at most once, and only if necessary."""

    def __init__(self, view: View) -> None:
        self._view = view

    def __contains__(self, key: SecretOrConfigKey) -> bool:
        if key[1] in self._pins or key in self._of_services:
            return True
        return any(
            task.spec_version == version and not is_dead(task)
            for service_id, version in self._task_specs.get(key, ())
            for task in self._view.tasks_of_service(service_id)
        )

    @cached_property
    def _pins(self) -> set[str]:
        return {pin for pin, _ in pins(self._view)}

    @cached_property
    def _of_services(self) -> set[SecretOrConfigKey]:
        containers = (container for service in self._view.services() for container in _containers(service))
        return {key_of(reference) for container in containers for reference in references_of(container)}

    @cached_property
    def _task_specs(self) -> dict[SecretOrConfigKey, list[SpecKey]]:
        found: dict[SecretOrConfigKey, list[SpecKey]] = {}
        for spec_key, spec in self._view.specs().items():
            for reference in references_of(spec.container):
                found.setdefault(key_of(reference), []).append(spec_key)
        return found


def _containers(service: Service) -> list[ContainerSpec]:
    """Return the containers of the service's current and previous spec."""
    specs = (service.spec, service.previous_spec)
    return [spec.task.container for spec in specs if spec is not None]
