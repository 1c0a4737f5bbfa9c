"""The decorator `spoils_fixtures`, which uses private parts of pytest."""

import subprocess
import sys
from pathlib import Path

import pytest

TESTS = """
import pytest
from tests.support.fixtures import spoils_fixtures

def logged(name):
    print(f"<{name}>")
    yield
    print(f"</{name}>")

@pytest.fixture(scope="session")
def lab(): yield from logged("lab")

@pytest.fixture(scope="module")
def hosts(lab): yield from logged("hosts")

@pytest.fixture(scope="module")
def web(hosts): yield from logged("web")

@pytest.fixture
def client(hosts): yield from logged("client")

def test_first(web): pass

@spoils_fixtures
@pytest.mark.parametrize("fails", [False, True])
def test_spoiling(client, fails): assert not fails

@pytest.mark.asyncio
@spoils_fixtures
async def test_coroutine(hosts): pass

def test_last(web): pass
"""


@pytest.mark.slow
def test_later_tests_get_new_fixtures_also_after_a_failure(tmp_path: Path) -> None:
    (tmp_path / "test_file.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-qs", "--tb=no", "-c", "/dev/null", "-p", "no:cacheprovider", tmp_path]
    output = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True).stdout
    assert "1 failed, 4 passed" in output
    assert "".join(line.lstrip(".F") for line in output.splitlines() if line.endswith(">")) == (
        "<lab><hosts><web><client></client></web></hosts>"
        "<hosts><client></client></hosts>"
        "<hosts></hosts>"
        "<hosts><web></web></hosts></lab>"
    )
