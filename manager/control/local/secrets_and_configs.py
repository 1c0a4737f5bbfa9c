"""The calls for secrets, configs and the stacks' variables."""

from collections.abc import Mapping

from core.ids import new_id
from core.model import (
    Secret,
    SecretOrConfigKind,
    SecretOrConfigSpec,
)
from manager.control.local.base import ControlBase, id_for
from manager.routing.certificates.secret_checks import check_new_version
from manager.state.store import Transaction, lookup
from manager.storage.target_secrets import check_target_secret
from manager.transactions import environments, secrets_and_configs
from manager.transactions.references import versions_of
from manager.validation import (
    validate_data,
    validate_labels,
)


class SecretAndConfigCalls(ControlBase):
    async def update_secret_or_config(self, item_id: str, version: int, spec: SecretOrConfigSpec) -> None:
        validate_labels(spec)
        await self._replicator.update(lambda tx: secrets_and_configs.update(tx, item_id, version, spec))

    async def change_environment(
        self, stack: str, values: Mapping[str, str], unset: list[str], overwrites: bool
    ) -> None:
        await self._replicator.update(lambda tx: environments.change(tx, new_id(), stack, values, unset, overwrites))

    async def has_data(self, kind: SecretOrConfigKind, ref: str, data: bytes) -> bool:
        await self._read_barrier()
        return versions_of(self._store, lookup(self._store, kind, ref))[-1].spec.data == data

    async def add_secret_or_config_version(
        self,
        kind: SecretOrConfigKind,
        ref: str,
        data: bytes,
        request_id: bytes,
        keep_services: bool = False,
        by: str = "",
    ) -> str:
        made_id = id_for(request_id)
        validate_data(kind, data)

        def add(tx: Transaction) -> tuple[str, bool]:
            if kind is Secret:
                check_new_version(tx, ref, data, self._clock.now(), is_deployment=keep_services)
                check_target_secret(tx, lookup(tx, Secret, ref), data)
            return secrets_and_configs.add_version(tx, kind, ref, data, made_id, keep_services, by)

        services_left = True
        while services_left:
            version_id, services_left = await self._replicator.update(add)
        return version_id
