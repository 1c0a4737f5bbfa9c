"""Lets a test use up the fixtures that the tests of its file share."""

import inspect
from collections.abc import Callable
from functools import partial, wraps
from typing import Any

import pytest


def spoils_fixtures(test: Callable[..., Any]) -> Callable[..., Any]:
    """Tear down the test's module-scoped fixtures after it, so that a later test gets new ones.

    It is for a test whose changes are hard to undo, such as a node that leaves. As the last test of a file, it costs
    no time.
    """

    @wraps(test)
    def run(request: pytest.FixtureRequest, **arguments: object) -> None:
        request.addfinalizer(partial(_tear_down, request))
        test(**arguments)

    @wraps(test)
    async def run_async(request: pytest.FixtureRequest, **arguments: object) -> None:
        request.addfinalizer(partial(_tear_down, request))
        await test(**arguments)

    wrapper = run_async if inspect.iscoroutinefunction(test) else run
    own = inspect.Parameter("request", inspect.Parameter.POSITIONAL_OR_KEYWORD)
    wrapper.__signature__ = inspect.Signature([own, *inspect.signature(test).parameters.values()])
    return wrapper


def _tear_down(request: pytest.FixtureRequest) -> None:
    # pytest has no public call for this. `finish` first ends the fixtures that depend on the given one.
    for definition in reversed(request._fixture_defs.values()):
        if definition.scope == "module":
            definition.finish(request)
