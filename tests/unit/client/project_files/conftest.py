import os

import pytest

from worker.project_files import mounts, updates


@pytest.fixture
def without_root_and_syncs(monkeypatch):
    for name in ("chown", "lchown", "fchown", "fsync"):
        monkeypatch.setattr(os, name, lambda *arguments, **options: None)
    for module in (mounts, updates):
        monkeypatch.setattr(module, "sync_filesystem", lambda folder: None)
