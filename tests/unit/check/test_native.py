"""What `pyswarm check` says about a machine without an engine."""

from dataclasses import replace

import pytest

from core.linux.cgroups import Layout
from pyswarm.tools.check import native
from pyswarm.tools.check.findings import Status
from worker.executor.native.confinement.host import this_host


def advice(status: Status) -> list[str]:
    found = (item for item in native.native_findings() if (item.check, item.status) == ("executor", status))
    return [item.details.rpartition(": ")[2] for item in found if "overlay" not in item.details]


@pytest.mark.parametrize(("cgroups", "runtime"), [(Layout.V2, "crun"), (Layout.HYBRID, "runc")])
def test_each_missing_program_is_named(monkeypatch, tmp_path, cgroups, runtime):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(native, "layout", lambda: cgroups)
    monkeypatch.setattr(native.apparmor, "confines_crun", lambda: False)
    assert advice(Status.ERROR) == [f"run `apt install {name}`" for name in ("conmon", runtime, "podman")]
    assert advice(Status.WARNING) == [f"run `apt install {name}`" for name in ("tini", "skopeo", "procps")]
    for name in ("conmon", "runc", "podman", "tini-static", "skopeo", "ps"):
        (tmp_path / name).touch(0o755)
    assert advice(Status.ERROR) == advice(Status.WARNING) == []


def test_old_kernel_is_an_error(monkeypatch):
    monkeypatch.setattr(native, "this_host", lambda: replace(this_host(), kernel=(5, 4)))
    assert "install 5.10 or later" in advice(Status.ERROR)


def test_runc_is_advised_where_apparmor_confines_crun(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(native.apparmor, "confines_crun", lambda: True)
    assert "run `apt install runc`" in advice(Status.WARNING)
