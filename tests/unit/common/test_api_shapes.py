"""The shapes in pyswarm/common/api exist only for mypy. These tests check what mypy cannot."""

import subprocess
import sys
from pathlib import Path
from typing import get_args, get_origin, get_type_hints, is_typeddict

import pytest

from core.model import AcmeSettings, RouterSpec
from pyswarm.cli.cluster.settings import SETTINGS
from pyswarm.cli.service.lists import LIST_FLAGS
from pyswarm.client.inputs import mounts
from pyswarm.common import api
from pyswarm.common.api import cluster, routing, specs
from pyswarm.daemon.wire import router

ROOT = Path(__file__).parents[3]
WRONG = """
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero

right: api.Port = {"Protocol": "tcp", **omit_zero(Name="", TargetPort=80), **omit_none(HostIP=None)}
unknown_key: api.Port = {"Protocol": "tcp", **omit_zero(Target=80)}
wrong_value: api.Port = omit_none(TargetPort="80")
zero_is_kept: api.Mount = omit_none(BindOptions=0)
required_key: api.Peer = {"NodeID": "a", **omit_zero(Addr="b")}
"""
FLAG_PATHS = [
    *((specs.TaskSpec, flag.path) for flag in LIST_FLAGS),
    *((cluster.ClusterSpec, tuple(filter(None, row[2:4]))) for row in SETTINGS),
    *((specs.Mount, tuple(name.split("."))) for name in mounts._NAMES.values()),
]
"""The fields that tables of flags name by their keys."""


def test_shapes_are_dicts_at_run_time() -> None:
    assert api.Peer(NodeID="a", Addr="b") == {"NodeID": "a", "Addr": "b"}
    assert api.Service is dict


def test_commands_and_the_daemon_load_no_module_with_shapes() -> None:
    program = "import sys, pyswarm.cli.service.create, pyswarm.daemon.wire.service; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert [name for name in loaded if name.startswith("pyswarm.common.api")] == ["pyswarm.common.api"]


@pytest.mark.parametrize(
    ("shape", "settings", "names"),
    [(routing.RouterSpec, RouterSpec(), router._SETTINGS), (routing.AcmeSettings, AcmeSettings(), router._ACME)],
)
def test_settings_of_the_router_have_their_shapes(shape: type, settings: object, names: dict[str, str]) -> None:
    declared = {key: getattr(hint, "__origin__", hint) for key, hint in get_type_hints(shape).items() if key != "ACME"}
    assert {key: type(value) for key, value in router._shown(settings, names).items()} == declared


@pytest.mark.slow
def test_mypy_checks_the_keywords_of_omit_zero_and_omit_none(tmp_path: Path) -> None:
    (tmp_path / "wrong.py").write_text(WRONG)
    command = [sys.executable, "-m", "mypy", "--cache-dir", "/dev/null", str(tmp_path / "wrong.py")]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True).stdout
    numbers = {int(line.split(":")[1]) for line in output.splitlines() if ": error: " in line}
    refused = {WRONG.splitlines()[number - 1].partition(":")[0] for number in numbers}
    assert refused == {"unknown_key", "wrong_value", "zero_is_kept", "required_key"}, output


def has_field(shape, path) -> bool:
    if not path or get_origin(shape) is dict:
        return True
    if not is_typeddict(shape):
        return any(has_field(member, path) for member in get_args(shape))
    fields = get_type_hints(shape)
    return path[0] in fields and has_field(fields[path[0]], path[1:])


def test_each_flag_names_a_field_of_its_shape():
    assert [path for shape, path in FLAG_PATHS if not has_field(shape, path)] == []


@pytest.mark.parametrize("path", [("Container",), ("ContainerSpec", "DNSConfig", "Servers")])
def test_wrong_key_is_found(path):
    assert not has_field(specs.TaskSpec, path)
