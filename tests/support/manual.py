"""Reads the commands of the manual's pages, and compares their output with the page.

A block `sh` has commands, and a block `text` directly after it their output. A comment in the first line may say where
to run them (`on m1`), to `repeat` them, or which `exit code` they have. A block `yaml` or `ini` is the file that its
first line names.
"""

import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from textwrap import dedent

from tests.support.waiting import wait_for

DOCS = Path(__file__).parents[2] / "docs"
SHELL = ("bash", "-e", "-o", "pipefail", "-c")
_REPEAT_TIMEOUT = 240.0
"""Seconds. A new node may first have to receive an image."""
_PART = re.compile(r"^## ([^\n]+)|^```(sh|yaml|ini)\n(?:# ([^\n]+)\n)?(.*?)```\n(?:```text\n(.*?)```)?", re.S | re.M)


@dataclass(frozen=True)
class Step:
    """A block, and the output that the page shows for it."""

    section: str
    language: str
    comment: str
    text: str
    output: str

    def check(self, run: Callable[[], subprocess.CompletedProcess[bytes]]) -> None:
        """Call `run`, which runs the commands, and fail unless they end as the page says."""
        exit_code = int(code[1]) if (code := re.search(r"exit code (\d)", self.comment)) else 0

        def problem() -> str:
            done = run()
            output = done.stdout.decode()
            print(f"# {self.comment}\n{self.text}{output}")  # pytest shows this after a failure
            if done.returncode == exit_code and has_lines(output, self.output):
                return ""
            return f"{self.text}exit code {done.returncode}, output:\n{output}\nthe page shows:\n{self.output}"

        if "repeat" in self.comment:
            wait_for(f"{self.text} shows {self.output}", lambda: not problem(), _REPEAT_TIMEOUT)
        else:
            assert not (found := problem()), found


def has_lines(output: str, shown: str) -> bool:
    """Return whether `output` has the lines of `shown` in their order. `...` matches any text within a line."""
    lines = (" ".join(line.split()) for line in output.splitlines())
    patterns = (".*".join(map(re.escape, " ".join(line.split()).split("..."))) for line in shown.splitlines())
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)


def read_steps(text: str) -> list[Step]:
    """Return the blocks of a page, without the commands that install programs: tests/packaging tests those."""
    steps, section = [], ""
    for heading, language, comment, block, output in _PART.findall(text):
        section = heading or section
        if language:
            steps.append(Step(section, language, comment, re.sub(r"(?m)^(apt|uv) .*\n", "", block), output))
    assert 2 * sum(1 + bool(step.output) for step in steps) == text.count("```"), "a block is malformed"
    return steps


def guide_example(text: str, guide: str = "ci-over-ssh") -> str:
    """Return the page's only example that contains `text`."""
    page = (DOCS / f"guides/{guide}.md").read_text()
    examples = map(dedent, re.findall(r"(?:^    .*\n)(?:(?:^    .*)?\n)*", page, re.MULTILINE))
    (found,) = (each for each in examples if text in each)
    return found
