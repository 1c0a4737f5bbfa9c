"""The page of a service shows whether the registry has a newer image for the service's tag."""

import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from core.model import ContainerSpec
from tests.dashboard.dashboards import Dashboard, run_dashboard
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.waiting import eventually

OLD, NEW = (f"sha256:{digit * 64}" for digit in "12")
REGISTRY = "/distribution/nginx:1.29/json"


@asynccontextmanager
async def running(folder: Path) -> AsyncIterator[tuple[Dashboard, FakeEngine]]:
    """Run a dashboard and a fake Docker Engine. The image of the service `web` has the digest OLD."""
    async with FakeEngine(folder / "engine.sock").serving() as engine, run_dashboard(folder) as dashboard:
        await dashboard.stop_daemon()
        dashboard.node.engine_url = engine.url
        await dashboard.start_daemon()
        service = await dashboard.cluster.run("web")
        container = ContainerSpec(image=f"nginx:1.29@{OLD}")
        spec = replace(service.spec, task=replace(service.spec.task, container=container))
        await dashboard.cluster.control.update_service(service.id, service.meta.version, spec)
        yield dashboard, engine


@asynccontextmanager
async def tab(dashboard: Dashboard, page: str) -> AsyncIterator[Callable[[str], Awaitable[str]]]:
    """Open a page. Yield a function that returns the first view that contains the given text."""
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"{dashboard.base}/live", headers={"Origin": dashboard.base}) as socket,
    ):

        async def view_with(text: str) -> str:
            while text not in (view := await socket.receive_str()):
                pass
            return view

        await socket.send_str(json.dumps({"key": dashboard.key(), "page": page}))
        yield view_with


async def test_service_page_names_a_newer_image_and_asks_the_registry_once(tmp_path: Path):
    async with running(tmp_path) as (dashboard, engine):
        engine.responses[REGISTRY] = {"Descriptor": {"digest": NEW}}
        async with tab(dashboard, "/service/web") as view_with:
            view = await view_with("The registry has a newer nginx:1.29")
            assert "pyswarm service update --image nginx:1.29 web" in view
            await dashboard.cluster.run("other")
            await view_with("2/2 tasks")
        async with tab(dashboard, "/service/web") as view_with:
            await view_with("The registry has a newer nginx:1.29")
        assert engine.asked.count(f"GET {REGISTRY}") == 1


@pytest.mark.parametrize("answers", [{}, {REGISTRY: {"Descriptor": {"digest": OLD}}}], ids=["no-answer", "same-digest"])
async def test_service_page_names_no_newer_image(tmp_path: Path, answers: dict[str, Any]):
    async with running(tmp_path) as (dashboard, engine):
        engine.responses |= answers
        async with tab(dashboard, "/service/web") as view_with:
            await eventually("the registry is asked", lambda: f"GET {REGISTRY}" in engine.asked)
            await dashboard.cluster.run("other")
            assert "newer" not in await view_with("2/2 tasks")
