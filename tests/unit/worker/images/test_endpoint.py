"""The endpoint serves one image to each pull, and nothing without the pull's password."""

import asyncio
import base64
import json
import socket
import ssl
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest
import uvloop

from core.errors import Unavailable
from tests.support.data.certificates import Issuer
from tests.support.ports import free_port
from tests.unit.worker.images.image_nodes import StoredImage
from worker.bulk.port import BulkPort
from worker.images import endpoint as module
from worker.images import fetcher, listener
from worker.images.arrivals import Arrivals
from worker.images.endpoint import Endpoint, Pull
from worker.images.orders import Orders
from worker.images.peers import Peers
from worker.images.store import BlobStore

LOOP = uvloop.Loop
WEB = StoredImage("shop/web", b"manifest", b"layer")
OTHER = StoredImage("other", b"other manifest")
MEDIA_TYPE = "application/vnd.oci.image.manifest.v1+json"


def new_endpoint(folder: Path, *ports: int) -> Endpoint:
    store, orders, credentials = BlobStore(folder), Orders(), Issuer().credentials("node")
    for blob, data in (WEB.contents | OTHER.contents).items():
        with store.writer(blob.digest, blob.size) as writer:
            writer.write(data)
            writer.commit()
    arrivals = Arrivals(store)
    peers = Peers(credentials, BulkPort(credentials, folder / "relay.sock"), store, arrivals, orders.held)
    return Endpoint(
        store, fetcher.Fetcher(store, peers, arrivals, orders), folder.with_name(f"{folder.name}-certs"), ports
    )


@pytest.fixture
async def endpoint(tmp_path: Path) -> AsyncIterator[Endpoint]:
    opened = new_endpoint(tmp_path, 0)
    yield opened
    await opened.close()


def password_of(pull: Pull) -> str:
    return json.loads(base64.urlsafe_b64decode(pull.registry_auth))["password"]


async def get(pull: Pull, path: str, password: str | None, method: str = "GET") -> tuple[int, str, bytes]:
    basic = base64.b64encode(f"pyswarm:{password}".encode()).decode()
    headers = {} if password is None else {"Authorization": f"Basic {basic}"}
    url = f"http://{pull.image.partition('/')[0]}/v2/{path}"
    async with aiohttp.request(method, url, headers=headers) as response:
        return response.status, response.content_type, await response.read()


async def test_password_is_valid_for_one_image_and_one_pull(endpoint: Endpoint) -> None:
    manifest, layer = WEB.blobs
    path = f"shop/web/blobs/{layer.digest}"
    async with endpoint.offer(replace(WEB.order(1), blobs=(replace(manifest, media_type=MEDIA_TYPE), layer))) as pull:
        password = password_of(pull)
        assert await get(pull, f"shop/web/manifests/{manifest.digest}", password) == (200, MEDIA_TYPE, b"manifest")
        assert await get(pull, path, password) == (200, "application/octet-stream", b"layer")
        assert (await get(pull, f"other/blobs/{OTHER.blobs[0].digest}", password))[0] == 404
        assert (await get(pull, path, password, "DELETE"))[0] == 405
        for wrong in (None, "", password[:-1]):
            assert [(await get(pull, target, wrong))[0] for target in ("", path)] == [401, 401]
    async with endpoint.offer(WEB.order(1)):
        assert (await get(pull, path, password))[0] == 401


async def test_damaged_blob_is_not_served_and_fails_the_pull(endpoint: Endpoint, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(fetcher, "ROUNDS", 1)
    (tmp_path / WEB.blobs[1].digest[7:]).write_bytes(b"LAYER")
    async with endpoint.offer(WEB.order(1)) as pull:
        with pytest.raises(aiohttp.ClientPayloadError):
            await get(pull, f"shop/web/blobs/{WEB.blobs[1].digest}", password_of(pull))
        assert "no other node holds the image" in pull.failure.result().message


async def test_idle_connections_are_closed_beyond_the_limit(endpoint: Endpoint, monkeypatch) -> None:
    monkeypatch.setattr(module, "MAX_CONNECTIONS", 1)
    async with endpoint.offer(WEB.order(1)) as pull:
        reader, writer = await asyncio.open_connection(*pull.image.partition("/")[0].split(":"))
        writer.write(b"GET /v2/ HTTP/1.1\r\nHost: x\r\n\r\n")
        await reader.readuntil(b"}]}")
        assert (await get(pull, "", password_of(pull)))[0] == 200
        assert await reader.read() == b""
        writer.close()


async def test_client_that_trusts_the_engines_folder_pulls_with_tls(endpoint: Endpoint, tmp_path: Path) -> None:
    certificates = tmp_path.with_name(f"{tmp_path.name}-certs")
    async with endpoint.offer(WEB.order(1)) as pull:
        address = pull.image.partition("/")[0]
        (trusted,) = (certificates / address).iterdir()
        assert b"PRIVATE KEY" not in trusted.read_bytes()
        url = f"https://pyswarm:{password_of(pull)}@{address}/v2/shop/web/blobs/{WEB.blobs[1].digest}"
        async with aiohttp.ClientSession() as session:
            with pytest.raises(aiohttp.ClientConnectorCertificateError):
                await session.get(url)
            response = await session.get(url, ssl=ssl.create_default_context(cafile=trusted))
            assert await response.read() == b"layer"
    await endpoint.close()
    assert not list(certificates.iterdir())


async def test_plain_pull_works_if_the_certificate_cannot_be_written(endpoint: Endpoint, tmp_path: Path) -> None:
    tmp_path.with_name(f"{tmp_path.name}-certs").touch()
    async with endpoint.offer(WEB.order(1)) as pull:
        assert (await get(pull, "", password_of(pull)))[0] == 200


@pytest.mark.parametrize("sent", [b"", b"\x16"], ids=["nothing", "the start of a handshake"])
async def test_unfinished_connections_are_closed_beyond_the_limit(endpoint: Endpoint, monkeypatch, sent: bytes) -> None:
    async with endpoint.offer(WEB.order(1)) as pull:
        reader, writer = await asyncio.open_connection(*pull.image.partition("/")[0].split(":"))
        writer.write(sent)
        for limit in (2, 1):  # the first request ends only after the endpoint has read `sent`
            monkeypatch.setattr(listener, "MAX_HANDSHAKES", limit)
            assert (await get(pull, "", password_of(pull)))[0] == 200
        assert await reader.read() == b""
        writer.close()


async def test_port_that_is_in_use_is_skipped(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken, free = other.getsockname()[1], free_port()
        with pytest.raises(Unavailable, match="are in use: free one of them"):
            await new_endpoint(tmp_path, taken).offer(WEB.order(1)).__aenter__()
        endpoint = new_endpoint(tmp_path, taken, free)
        async with endpoint.offer(WEB.order(1)) as pull:
            assert pull.image == f"127.0.0.1:{free}/shop/web@{WEB.blobs[0].digest}"
        await endpoint.close()
