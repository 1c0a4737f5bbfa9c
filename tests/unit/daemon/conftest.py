import pytest

from pyswarm.daemon.node import leaving


@pytest.fixture(autouse=True)
def removed(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return a list of what a leaving node would remove from the host's kernel. Nothing is really removed."""
    found: list[str] = []

    async def remove_networks(node_id: str, bridges: object) -> None:
        found.append("networks")

    monkeypatch.setattr(leaving, "remove_networks", remove_networks)
    monkeypatch.setattr(leaving, "remove_from_kernel", lambda: found.append("port rules"))
    return found
