"""A client for the HTTP routes of volumes and backup targets."""

import base64
import json
from dataclasses import replace
from typing import Any

import aiohttp

from core.model import Node, NodeVolumes, Volume
from core.settings.volumes import RESTIC, RSYNC
from tests.support.memory.memory_cluster import MemoryCluster

VOLUMES, TARGETS = "/pyswarm/volumes", "/pyswarm/backup-targets"
PASSWORD = "not-to-be-shown"
TARGET = {"Name": "offsite", "Labels": {"a": "b"}, "URL": "/mnt/backups", "Secret": "keys"}


class Api:
    def __init__(self, session: aiohttp.ClientSession, cluster: MemoryCluster) -> None:
        self._session = session
        self.cluster = cluster

    async def call(self, method: str, path: str, body: Any = None, status: int = 200, **query: Any) -> Any:
        """Return the JSON of the response, or the message of an error."""
        params = {key: value if isinstance(value, str) else json.dumps(value) for key, value in query.items()}
        async with self._session.request(method, f"http://socket{path}", json=body, params=params) as response:
            text = await response.text()
        assert response.status == status, text
        assert PASSWORD not in text
        found = json.loads(text) if text else None
        return found["message"] if status >= 400 else found

    async def get(self, path: str, status: int = 200, **query: Any) -> Any:
        return await self.call("GET", path, status=status, **query)

    async def post(self, path: str, body: Any, status: int = 200, **query: Any) -> Any:
        return await self.call("POST", path, body, status, **query)

    async def events(self, until: int, **filters: str) -> list[dict[str, Any]]:
        query = {"since": "0", "until": str(until), "filters": json.dumps({k: [v] for k, v in filters.items()})}
        async with self._session.get("http://socket/events", params=query) as response:
            return [json.loads(line) for line in (await response.read()).splitlines()]

    def node(self, hostname: str) -> Node:
        return next(node for node in self.cluster.store.nodes() if node.description.hostname == hostname)

    @property
    def volume(self) -> Volume:
        return self.cluster.store.named(Volume, "data")

    async def change(self, item: Any, **fields: Any) -> None:
        await self.cluster.write(lambda tx: tx.update(replace(item, **fields)))

    async def add_node(self, hostname: str) -> None:
        node = await self.cluster.add_node(hostname)
        description = replace(node.description, volume_features=(RSYNC, RESTIC), version="0.3.0")
        await self.change(self.node(hostname), description=description, volumes=NodeVolumes())

    async def report(self, hostname: str, **fields: Any) -> None:
        node = self.node(hostname)
        await self.change(node, volumes=replace(node.volumes, **fields))

    async def add_target(self) -> str:
        data = base64.b64encode(f"RESTIC_PASSWORD={PASSWORD}\n".encode()).decode()
        await self.post("/secrets/create", {"Name": "keys", "Data": data}, 201)
        return (await self.post(f"{TARGETS}/create", TARGET, 201))["ID"]
