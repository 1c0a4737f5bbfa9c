"""The page of commands, from their help."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator

import click

from pyswarm.cli.main import cli
from scripts.debian.man_pages import contexts
from scripts.reference.markdown import code, escaped

_INTRO = """# Commands

`pyswarm COMMAND --help` prints the same text, and the Debian package has it as man pages, such as
`man pyswarm-service-create`. This page describes each flag once, and links to it from later commands."""


class MarkdownFormatter(click.HelpFormatter):
    """Collects the help of a command in `blocks`. `first_uses` has the command that has described each flag."""

    def __init__(self, ctx: click.Context, first_uses: dict[tuple[str, str], str]) -> None:
        super().__init__(width=1000)  # click shortens the summaries of subcommands to this width
        self.blocks: list[str] = []
        self._ctx = ctx
        self._first_uses = first_uses
        self._heading = ""

    def write(self, string: str) -> None:
        """Add a line of an example."""
        before = f"{self.blocks.pop()}\n" if self.blocks[-1].startswith("    ") else ""
        self.blocks.append(f"{before}    {string.strip()}")

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        if args not in ("", "[OPTIONS]") and not isinstance(self._ctx.command, click.Group):
            self.blocks.append(f"    {prog} {args}")

    def write_heading(self, heading: str) -> None:
        self._heading = heading
        self.blocks.append(f"{heading}:")

    def write_paragraph(self) -> None:
        """Do nothing, because each block is a paragraph."""

    def write_text(self, text: str) -> None:
        for paragraph in filter(None, text.split("\n\n")):
            if paragraph.startswith("\b\n"):  # click's mark for lines that must not be wrapped
                self.blocks.append("\n".join(f"    {line}" for line in paragraph.splitlines()[1:]))
            else:
                self.blocks.append(escaped(paragraph))

    def write_dl(self, rows: Iterable[tuple[str, str]], col_max: int = 30, col_spacing: int = 2) -> None:
        self.blocks.pop()  # the heading
        path, group = self._ctx.command_path, self._ctx.command
        subcommands = group.list_commands(self._ctx) if isinstance(group, click.Group) else ()
        links, new, repeated = [], [], defaultdict(list)
        for term, text in ((term.strip(), text) for term, text in rows if not term.endswith("--help")):
            if term in subcommands:
                links.append(_link(f"{path} {term}", term))
            elif (first := self._first_uses.setdefault((term, text), path)) == path:
                new.append(f"- {code(term)}: {escaped(text)}")
            else:
                repeated[first].append(re.findall(r"--[\w-]+", term)[0])
        if links:
            self.blocks.append(f"{self._heading}: {', '.join(links)}")
        elif self._heading != "Options":
            self.blocks.append(f"{self._heading}:")
        if new:
            self.blocks.append("\n".join(new))
        if repeated:
            uses = (f"{_link(first, first.partition(' ')[2])}: {code(*flags)}" for first, flags in repeated.items())
            self.blocks.append(f"As in {'; '.join(uses)}")


def _link(path: str, text: str) -> str:
    return f"[{text}](#{path.replace(' ', '-')})"


def blocks() -> Iterator[str]:
    yield _INTRO
    first_paths: dict[click.Command, str] = {}
    first_uses: dict[tuple[str, str], str] = {}
    for ctx in contexts(cli, "pyswarm"):
        path = ctx.command_path
        yield f"{'##' if path.count(' ') < 2 else '###'} {path}"
        first = first_paths.setdefault(ctx.command, path)
        if first == path:
            formatter = MarkdownFormatter(ctx, first_uses)
            ctx.command.format_help(ctx, formatter)
            yield from formatter.blocks
        else:
            yield f"The same as {_link(first, first)}."
