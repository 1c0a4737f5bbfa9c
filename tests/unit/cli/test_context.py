"""Contexts, and the choice of the daemon. No test here logs in: `ssh` is not on the PATH."""

import json

import pytest

from tests.support.commands.pyswarm_here import pyswarm


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("PATH", "")
    for variable in ("PYSWARM_HOST", "PYSWARM_CONTEXT"):
        monkeypatch.delenv(variable, raising=False)
    assert pyswarm("context create shop root@m1 ssh://root@m2:2222/ m1 --description 'The shop'").stdout == "shop\n"
    return tmp_path / "pyswarm"


def hosts() -> list[str]:
    return json.loads(pyswarm("context inspect shop").stdout)[0]["Hosts"]


def test_context_is_created_used_updated_and_removed():
    assert hosts() == ["ssh://root@m1", "ssh://root@m2:2222", "ssh://m1"]
    assert pyswarm("context use shop").stderr == ""
    assert pyswarm("context update shop --host-rm m1 --host-rm root@m1 --host-add m3 --host-add m3").exit == 0
    assert pyswarm("context ls --format '{{.Name}}{{.Current}} {{.Hosts}} {{.Description}}'").stdout == (
        "default unix:///run/pyswarm/pyswarm.sock This machine's daemon\nshop* ssh://root@m2:2222,ssh://m3 The shop\n"
    )
    assert "add --force" in pyswarm("context rm shop").stderr
    assert pyswarm("context rm --force shop").exit == 0
    assert (pyswarm("context show").stdout, pyswarm("context ls -q").stdout) == ("default\n", "default\n")


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("context create shop m9", "context shop exists"),
        ("context create default m9", "context default exists"),
        ("context create ../x m9", "invalid context name"),
        ("context create x tcp://m9:2375", "invalid SSH address"),
        ("context create x unix:///a m9", "or one like unix:///PATH"),
        ("context update default --host-add m9", "a context needs"),
        ("context update default --description x", "cannot be changed"),
        ("context update shop --host-rm m9", "has no host ssh://m9, only ssh://root@m1, "),
        ("context update shop --host-rm m1 --host-rm root@m1 --host-rm root@m2:2222", "one or more hosts"),
        ("context use none", "context none not found"),
        ("context rm none", "context none not found"),
        ("context rm default", "cannot be changed"),
        ("--context none node ls", "context none not found"),
        ("--context shop -H unix:///a node ls", "exclude each other"),
        ("-H ssh://-V node ls", "invalid SSH address"),
        ("-H ssh://m1 node ls", "the command `ssh` is missing"),
        ("-H ssh://m1 init --ssh m2", "leave out --host"),
        ("init --ssh m9 --context-name shop", "choose another name with --context-name"),
        ("init --ssh m9 --package /dev/zero", "is not a Debian package"),
        ("init --ssh m9 --package /none", "cannot read /none"),
        ("-H unix:///none/none init --package a.deb", "need --ssh"),
    ],
)
def test_bad_input_is_refused_and_changes_nothing(command, message):
    before = pyswarm("context ls").stdout
    refused = pyswarm(command)
    assert (refused.exit != 0, message in refused.stderr) == (True, True), refused.stderr
    assert pyswarm("context ls").stdout == before


def test_flags_come_before_variables_and_variables_before_the_stored_context(tmp_path, monkeypatch):
    def used(flags: str = "") -> str:
        return pyswarm(f"{flags} node ls").stderr.partition(f"{tmp_path}/")[2].partition(".")[0]

    for name in ("stored", "variable", "flag"):
        pyswarm(f"context create {name} unix://{tmp_path}/{name}")
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/docker")
    pyswarm("context use stored")
    assert used() == "stored"
    monkeypatch.setenv("PYSWARM_CONTEXT", "variable")
    assert used() == "variable"
    monkeypatch.setenv("PYSWARM_HOST", f"unix://{tmp_path}/host")
    assert (used(), used("--context flag"), used(f"-H unix://{tmp_path}/given")) == ("host", "flag", "given")
    assert "is not used while PYSWARM_HOST" in pyswarm("context use stored").stderr


@pytest.mark.parametrize("content", [b"", b"[]", b"\xff", b'{"Hosts": "m1"}', b'{"Hosts": [1]}', b'{"Hosts": ["-V"]}'])
def test_damaged_context_is_named_and_can_be_removed(folder, content):
    pyswarm("context use shop")
    (folder / "contexts/shop.json").write_bytes(content)
    assert "shop.json is damaged" in pyswarm("node ls").stderr
    assert "shop.json is damaged" in pyswarm("context ls").stdout
    assert pyswarm("daemon --help").exit == 0
    assert pyswarm("context rm --force shop").exit == 0


@pytest.mark.parametrize("command", ["daemon", "check", "dev", "raft"])
def test_local_command_refuses_a_remote_flag_and_mentions_a_remote_context(command):
    advice, has_advice = f"use `ssh root@m1 pyswarm {command} ...`", command != "dev"
    for flag in ("-H ssh://root@m1", "--context shop"):
        refused = pyswarm(f"{flag} {command} --help")
        assert (refused.exit, advice in refused.stderr) == (1, has_advice)
    pyswarm("context use shop")
    noted = pyswarm(f"{command} --help")
    assert (noted.exit, noted.stderr.startswith(f"NOTE: `pyswarm {command}` acts on this machine")) == (0, True)
    assert ("use `ssh " in noted.stderr) == has_advice


@pytest.mark.parametrize("command", ["leave", "swarm leave", "unlock", "init --force-new-cluster", "join --token x m1"])
def test_command_for_one_node_refuses_a_context_with_several_hosts(command):
    assert "acts on one node, but the context has several hosts" in pyswarm(f"--context shop {command}").stderr
