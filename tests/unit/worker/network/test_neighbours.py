from pathlib import Path

from worker.network.neighbours import raise_neighbour_limits


def test_low_limits_are_raised_and_high_ones_are_kept(tmp_path: Path) -> None:
    folder = tmp_path / "ipv4/neigh/default"  # the host has no IPv6
    folder.mkdir(parents=True)
    for name, value in {"gc_thresh1": 128, "gc_thresh2": 100_000, "gc_thresh3": 1024}.items():
        (folder / name).write_text(f"{value}\n")
    raise_neighbour_limits(tmp_path)
    assert [int(file.read_text()) for file in sorted(folder.iterdir())] == [8192, 100_000, 65536]
