"""Which calls to the engine remove volumes."""

import pytest

from pyswarm.daemon.proxy.volume_removal import removed_volume


@pytest.mark.parametrize(
    ("method", "path", "name"),
    [
        ("DELETE", "/volumes/db?force=1", "db"),
        ("DELETE", "/volumes/shop%5Fdata", "shop_data"),
        ("DELETE", "/volumes/prune", "prune"),
        ("POST", "/volumes/prune?filters=%7B%7D", ""),
        ("DELETE", "/volumes/", None),
        ("GET", "/volumes/db", None),
        ("POST", "/volumes/create", None),
        ("DELETE", "/containers/db", None),
    ],
)
def test_removed_volume(method, path, name):
    assert removed_volume(method, path) == name
