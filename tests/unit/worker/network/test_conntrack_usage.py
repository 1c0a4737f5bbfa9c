"""The report about a nearly full connection tracking table."""

from pathlib import Path

from worker.network.conntrack_usage import HOLD_SECONDS, ConntrackUsage


def test_report_lasts_until_the_table_has_had_room_for_a_while_or_is_enlarged(tmp_path: Path) -> None:
    now = 0.0
    usage = ConntrackUsage(tmp_path, lambda: now)

    def reported(count: int, limit: int = 8192) -> str:
        (tmp_path / "nf_conntrack_count").write_text(f"{count}\n")
        (tmp_path / "nf_conntrack_max").write_text(f"{limit}\n")
        return "".join(report.message for report in usage.reports())

    assert usage.reports() == ()
    assert not reported(6000)
    assert not reported(6000, limit=0)
    message = reported(7000)
    assert "nf_conntrack_max=32768" in message
    assert reported(10) == message
    now += HOLD_SECONDS
    assert not reported(10)
    assert reported(8000) == message
    assert not reported(8000, limit=32768)
