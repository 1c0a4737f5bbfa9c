"""The secrets and configs of the node's tasks, kept in memory only."""

import asyncio
from collections.abc import Iterable

from core.model import SecretOrConfig, SecretOrConfigKey
from core.model.secrets_and_configs import key_of


class SecretsAndConfigs:
    """Keeps the secrets and configs that the leader has sent, even after the connection to it has ended."""

    def __init__(self) -> None:
        self._items: dict[SecretOrConfigKey, SecretOrConfig] = {}
        self._received = asyncio.Event()

    def replace(self, items: Iterable[SecretOrConfig]) -> None:
        self._items = {key_of(item): item for item in items}
        self._received.set()

    def update(self, added: Iterable[SecretOrConfig], removed: Iterable[SecretOrConfigKey]) -> None:
        """Store `added` and delete `removed`; unknown keys in `removed` are ignored."""
        for key in removed:
            self._items.pop(key, None)
        self._items |= {key_of(item): item for item in added}

    async def get(self, key: SecretOrConfigKey) -> SecretOrConfig | None:
        """Return the secret or config, or None if it does not exist.

        After a start of the daemon, wait until the leader has sent the node's secrets and configs.
        """
        await self._received.wait()
        return self._items.get(key)
