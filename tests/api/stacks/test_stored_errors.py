"""No error shows a stored value, whichever key of a compose file it is used in."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from core.settings.routes import SETTINGS
from pyswarm.client.compose.keys import Type, file_type
from pyswarm.client.inputs.families import FAMILIES
from tests.support.commands import pyswarm_here

VARIABLE = "${STORED}"
MARKERS = {
    "word": "Zq7Marker",
    "short": "Zq7",
    "parts": "Zq7Marker a:Zq7Second/Zq7Third=Zq7Fourth,'\\\n{{",
    "long": "Zq7Marker" * 40,
    "number": "-7_654_321.50",
    "large": "76543219876543",
}
TRACES = ("zq7", "7654", "7_654", "7.654", "654_321")
"""Parts of the markers, also after a conversion."""
NEIGHBOURS = {
    "ports": {"target": 80},
    "volumes": {"type": "volume", "source": "data", "target": "/data"},
    "secrets": {"source": "word"},
    "configs": {"source": "word"},
    "devices": {"source": "/dev/null"},
    "env_file": {"path": "empty"},
    "post_start": {"command": "true"},
    "pre_stop": {"command": "true"},
    "x-routes": {"host": "shop.test", "port": 80},
}
"""The other keys without which an item of these lists is refused before its marker is read."""


def with_variable(kind: Type | None, key: str = "") -> Iterator[object]:
    """Yield a value for each place in which the type can have a variable."""
    if kind is None or not kind.kinds:
        yield VARIABLE
        return
    if kind.forms:
        yield from (value for form in kind.forms for value in with_variable(form, key))
        return
    if not {"list", "mapping"}.issuperset(kind.kinds):
        yield VARIABLE
    if "list" in kind.kinds:
        for item in with_variable(kind.items):
            yield [NEIGHBOURS.get(key, {}) | item if isinstance(item, dict) else item]
    elif kind.items is not None:
        yield from ({"web": value} for value in with_variable(kind.items))
    for name, inner in kind.keys.items():
        yield from ({name: value} for value in with_variable(inner, name))


def own_keys() -> Iterator[dict[str, object]]:
    """Yield the same for pyswarm's own keys of a service, whose types the table leaves open."""
    yield {"x-routes": [VARIABLE]}
    yield {"x-routes": [NEIGHBOURS["x-routes"] | {"headers": {"X-Key": VARIABLE}}]}
    yield from ({"x-routes": [NEIGHBOURS["x-routes"] | {key: VARIABLE}]} for key in SETTINGS)
    for family in FAMILIES:
        for key, setting in family.settings.items():
            yield {family.key: {key: VARIABLE}}
            yield {"deploy": {"labels": {setting.label: VARIABLE}}}


def documents() -> Iterator[dict[str, object]]:
    for part in (*with_variable(file_type()), *({"services": {"web": keys}} for keys in own_keys())):
        if not isinstance(part, dict):
            continue
        web = {"image": "web"}
        for section in ("networks", "secrets", "configs"):
            if isinstance(part.get(section), dict):
                web[section] = ["web"]
        web["volumes"] = ["web:/web"] if isinstance(part.get("volumes"), dict) else []
        base = {"volumes": {"data": {}}, "secrets": {"word": {"file": "word"}}, "configs": {"word": {"file": "word"}}}
        own = part.get("services", {"web": {}})
        is_valid = isinstance(own, dict) and isinstance(own["web"], dict)
        yield base | part | {"services": {"web": web | own["web"]} if is_valid else own}


@pytest.fixture(autouse=True)
def project(cluster, pyswarm, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "empty").touch()
    (tmp_path / "word").write_text("word")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYSWARM_HOST", pyswarm.host)
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path


def leaks_of_plans(file: Path) -> tuple[int, list[str]]:
    """Return the number of refused files, and the errors that have a part of a marker."""
    refused, leaks = 0, []
    for document in documents():
        file.write_text(json.dumps(document, indent=1))
        result = pyswarm_here.pyswarm("stack plan --resolve-image=never shop")
        refused += result.exit == 1
        if result.exit == 1 and any(trace in result.stderr.lower() for trace in TRACES):
            leaks.append(result.stderr)
    return refused, leaks


@pytest.mark.release
@pytest.mark.parametrize(
    "form",
    [
        "parts",
        "short",
        "number",
        *(pytest.param(form, marks=pytest.mark.nightly) for form in ("word", "long", "large")),
    ],
)
async def test_no_key_shows_its_stored_value_in_an_error(pyswarm, project: Path, form: str) -> None:
    await pyswarm("env", "set", "--stack=shop", f"STORED={MARKERS[form]}")
    refused, leaks = await asyncio.to_thread(leaks_of_plans, project / "compose.yaml")
    assert refused > 100
    assert leaks == []


@pytest.mark.parametrize("command", ["deploy --stack=shop --resolve-image=never", "stack run --stack=shop --build web"])
@pytest.mark.parametrize(
    ("keys", "value", "error"),
    [
        ("{image: web, pids_limit: '${A}'}", "s3cret", "services.web.pids_limit: must be a whole number, not '${A}'"),
        ("{image: web, ports: ['${A}']}", "s3cret:80", "only `pyswarm plan --show-values` prints it"),
        ("{image: web, hostname: '${A}', prots: 80}", "s3cret", "services.web.prots: unknown key"),
    ],
)
async def test_error_names_the_variable_and_keeps_a_reason_without_the_value(
    pyswarm, cluster, project: Path, command: str, keys: str, value: str, error: str
) -> None:
    (project / "compose.yaml").write_text(f"services: {{web: {keys}}}")
    await pyswarm("env", "set", "--stack=shop", f"A={value}")
    refused = await pyswarm.run(*command.split())
    assert error in refused.stderr
    assert ("s3cret" in refused.stderr, cluster.services) == (False, {})


async def test_plan_shows_the_value_on_request(pyswarm, project: Path) -> None:
    (project / "compose.yaml").write_text("services: {web: {image: web, ports: ['${A}']}}")
    await pyswarm("env", "set", "--stack=shop", "A=s3cret:80")
    assert "s3cret" in (await pyswarm.run("plan", "--stack=shop", "--show-values")).stderr
