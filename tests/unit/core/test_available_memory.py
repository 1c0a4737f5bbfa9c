"""The available memory, from stand-ins for the kernel's files."""

from pathlib import Path

import psutil
import pytest

from core.linux.memory import Memory, read_memory

GIB = 1 << 30


def write_meminfo(folder: Path, **gibibytes: int) -> None:
    (folder / "meminfo").write_text("".join(f"{name}:    {size << 20} kB\n" for name, size in gibibytes.items()))


def write_arcstats(folder: Path, **gibibytes: int) -> None:
    lines = ["9 1 0x01 147 39984 4409213871 90412337015", "name                            type data"]
    lines += [f"{name:32}4    {size * GIB}" for name, size in gibibytes.items()]
    lines += ["memory_available_bytes          3    -1048576"]
    file = folder / "spl/kstat/zfs/arcstats"
    file.parent.mkdir(parents=True)
    file.write_text("\n".join(lines) + "\n")


def test_real_kernel_has_figures() -> None:
    memory = read_memory()
    assert 0 < memory.available <= memory.total == psutil.virtual_memory().total


@pytest.mark.parametrize(
    ("size", "clean", "available"),
    [(12, 12, 11), (12, 7, 8), (1, 1, 1), (60, 60, 16)],
    ids=["warm", "partly in use", "below its minimum", "of a larger host"],
)
def test_clean_zfs_cache_above_its_minimum_is_available(tmp_path: Path, size: int, clean: int, available: int) -> None:
    write_meminfo(tmp_path, MemTotal=16, MemAvailable=1)
    buffers = {"mru_evictable_data": clean - 1, "mfu_evictable_metadata": 1, "mru_ghost_evictable_data": 9}
    write_arcstats(tmp_path, c=14, c_min=2, size=size, l2_size=100, **buffers)
    assert read_memory(tmp_path) == Memory(16 * GIB, available * GIB)


def test_free_zram_is_not_free_swap(tmp_path: Path) -> None:
    write_meminfo(tmp_path, MemTotal=16, MemAvailable=1, SwapTotal=10, SwapFree=7)
    (tmp_path / "swaps").write_text(
        "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n"
        f"/dev/zram0                              partition\t{8 << 20}\t\t{3 << 20}\t\t100\n"
        f"/swapfile                               file\t\t{2 << 20}\t\t0\t\t-2\n"
    )
    assert read_memory(tmp_path) == Memory(16 * GIB, GIB, swap_used=3 * GIB, swap_free=2 * GIB)
