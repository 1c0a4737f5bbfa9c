"""Tests how `pyswarm check` measures this machine and another node."""

from pathlib import Path

import pytest

from pyswarm.cli.main import cli
from pyswarm.tools.check import machine, peer
from pyswarm.tools.check.findings import RELAY, Port, Reply, Status


@pytest.mark.programs("ip")
def test_disk_error_is_a_finding_if_no_file_can_be_written():
    *_, finding = machine.slow_findings(Path("/proc"))  # nobody can create a file there
    assert (finding.check, finding.status) == ("disk", Status.ERROR)
    assert finding.details.startswith("cannot write a file in /proc (")


@pytest.mark.root
def test_check_uses_the_given_data_path_port(monkeypatch, tmp_path):
    checked, tried = [], []

    def quick_findings(engine: object, state_dir: object, ports: tuple[Port, ...], has_peers: bool) -> list[object]:
        checked.extend(ports)
        return []

    async def reply(address: str, port: Port) -> Reply:
        tried.append(port)
        return Reply.REFUSED

    monkeypatch.setattr("pyswarm.cli.machine.check.quick_findings", quick_findings)
    monkeypatch.setattr(peer, "_reply", reply)
    flags = ["--engine", f"unix://{tmp_path}/none.sock", "--state-dir", str(tmp_path), "--data-path-port", "4790"]
    cli.main(["check", *flags, "127.0.0.1"], "pyswarm", standalone_mode=False)
    assert checked == tried
    assert [port.number for port in tried if port.protocol == "UDP"] == [4790]


def test_missing_programs_are_warnings_that_name_the_features(monkeypatch, tmp_path):
    monkeypatch.setattr(machine.shutil, "which", lambda name: None if name == "restic" else f"/usr/bin/{name}")
    finding = next(machine.slow_findings(tmp_path))
    assert (finding.check, finding.status) == ("programs", Status.WARNING)
    assert finding.details == "restic is missing; backups and restores of volumes need it: run `apt install restic`"


@pytest.mark.root
def test_check_for_encrypted_networks_requires_wireguard_and_tries_its_port(monkeypatch, tmp_path, capsys):
    async def reply(address: str, port: Port) -> Reply:
        return Reply.OPEN if port == RELAY else Reply.REFUSED

    monkeypatch.setattr("pyswarm.cli.machine.check.quick_findings", lambda *arguments: [])
    monkeypatch.setattr(machine, "find_support", lambda userspace: (True, "no module"))
    monkeypatch.setattr(peer, "_reply", reply)
    flags = [
        "--engine",
        f"unix://{tmp_path}/none.sock",
        "--state-dir",
        str(tmp_path),
        "--format={{.Status}} {{.Details}}",
    ]
    for extra, status in ((["--no-encrypt-networks"], "warning"), ([], "error")):
        cli.main(["check", *flags, *extra, "127.0.0.1"], "pyswarm", standalone_mode=False)
        output = capsys.readouterr().out
        assert f"{status} this machine cannot have encrypted networks: no module" in output
        assert ("ok packets reach port UDP 7948" in output) == (not extra)
