"""What a node does after a power cut during the first copy into a volume."""

import json
from collections import deque
from pathlib import Path
from types import SimpleNamespace

from core.model.status import ReportCode
from worker import notices
from worker.volumes.first_copies import FirstCopies


async def test_interrupted_copy_is_moved_aside_and_reported_for_a_day(tmp_path: Path, monkeypatch):
    class Engine:
        async def containers(self, name: str) -> list[object]:
            return []

        async def folder(self) -> SimpleNamespace:
            return SimpleNamespace(path=tmp_path)

    monkeypatch.setattr(notices, "_recent", deque())
    (tmp_path / "data/_data").mkdir(parents=True)
    (tmp_path / "data/_data/half").touch()
    (tmp_path / "note").write_text(json.dumps(["earlier", ["data"]]))
    await FirstCopies(tmp_path / "note", Engine()).recover()
    (report,) = notices.recent_repairs()
    moved = tmp_path / "data/pyswarm.interrupted-earlier/half"
    assert moved.exists()
    assert (report.code, str(moved.parent) in report.message) == (ReportCode.REPAIR, True)
    monkeypatch.setattr(notices, "SHOWN_SECONDS", 0)
    assert notices.recent_repairs() == ()
