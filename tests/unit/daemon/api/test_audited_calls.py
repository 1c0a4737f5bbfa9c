"""Which routes the audit trail records, and how it names them."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyswarm.daemon.access.app import LOGIN_ROUTES, OWN_ROUTES
from pyswarm.daemon.api.audited_calls import call_of
from pyswarm.daemon.api.endpoints import ROUTES

WITHOUT_CHANGE = {
    "/pyswarm/stacks/{stack}/policy",
    "/pyswarm/batch",
    *(f"/pyswarm/{path}" for path in ("login", "recovery/plan", "certificates/root", "builds/local", "hazards")),
    *(f"/pyswarm/{noun}/check" for noun in ("services", "networks", "routes")),
    *(f"/pyswarm/services/{word}" for word in ("dry-run", "volumes")),
    *(f"/pyswarm/{noun}/{{ref}}/compare" for noun in ("secrets", "configs", "volumes")),
    *(f"/pyswarm/{noun}/{rest}" for noun in ("blobs", "builds/pieces") for rest in ("missing", "{digest}")),
}


@pytest.mark.parametrize("prefix", ["", "/v1.41"])
@pytest.mark.parametrize("name", ["web", "check", "dry-run", "compare", "missing"])
def test_each_route_that_writes_is_recorded_whatever_its_object_is_called(prefix: str, name: str) -> None:
    recorded = {True: set(), False: set()}
    for method, path, _ in (*ROUTES, *LOGIN_ROUTES, *OWN_ROUTES):
        call = call_of(method, prefix + re.sub(r"\{.*?\}", name, path))
        if call.is_recorded == (method in ("GET", "HEAD")):
            recorded[call.is_recorded].add(path)
    assert recorded == {True: {"/swarm/unlockkey", "/pyswarm/backup"}, False: WITHOUT_CHANGE}


@pytest.mark.parametrize(
    ("line", "action", "ref"),
    [
        ("POST /pyswarm/stacks/shop/releases", "stack deploy", "shop"),
        ("DELETE /pyswarm/users/ana/tokens", "user revoke", "ana"),
        ("DELETE /pyswarm/users/tokens", "user remove", "tokens"),
        ("DELETE /pyswarm/images/shop/tokens", "image remove", "shop/tokens"),
        ("POST /pyswarm/port-forward/shop_web", "port-forward", "shop_web"),
        ("POST /pyswarm/runs", "run", ""),
        ("PUT /containers/web.1/archive", "copy", "web.1"),
        ("GET /containers/web.1/attach/ws", "attach", "web.1"),
        ("POST /images/acme/web/push", "image push", "acme/web"),
    ],
)
def test_action_and_object_are_named(line: str, action: str, ref: str) -> None:
    call = call_of(*line.split())
    assert (call.action, call.ref, call.is_recorded) == (action, ref, True)


@given(st.lists(st.text(max_size=3) | st.sampled_from(["pyswarm", "v1.41", "stacks", "cancel", "containers"])))
def test_write_to_any_unknown_path_is_recorded_despite_the_parameter_for_dry_runs(words: list[str]) -> None:
    assert call_of("POST", "/" + "/".join(words), is_dry_run=True).is_recorded
