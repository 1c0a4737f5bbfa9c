"""Every handler in the API's table of routes exists."""

from importlib import import_module
from inspect import iscoroutinefunction
from operator import attrgetter

import pytest

from pyswarm.daemon.api.routes import ROUTES


@pytest.mark.parametrize("name", sorted({name for _, _, name in ROUTES}))
def test_route_names_existing_handler(name: str) -> None:
    module, _, function = name.partition(".")
    assert iscoroutinefunction(attrgetter(function)(import_module(f"pyswarm.daemon.api.handlers.{module}")))
