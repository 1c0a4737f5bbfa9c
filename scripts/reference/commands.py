"""The page of commands, from their help."""

from collections.abc import Iterable, Iterator

import click

from pyswarm.cli.main import cli
from scripts.debian.man_pages import contexts
from scripts.reference.markdown import code, escaped, table

_INTRO = """# Commands

`pyswarm COMMAND --help` prints the same text. The Debian package also has it as man pages, such as
`man pyswarm-service-create`."""


class MarkdownFormatter(click.HelpFormatter):
    """Collects the help of the command `path` in `blocks`."""

    def __init__(self, path: str) -> None:
        super().__init__(width=1000)  # click shortens the summaries of subcommands to this width
        self.blocks: list[str] = []
        self._path = path
        self._heading = ""

    def write(self, string: str) -> None:
        """Add a line of an example."""
        before = f"{self.blocks.pop()}\n" if self.blocks[-1].startswith("    ") else ""
        self.blocks.append(f"{before}    {string.strip()}")

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        self.blocks.append(f"    {prog} {args}".rstrip())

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
        self.blocks.pop()  # the heading becomes the table's header
        is_commands = self._heading.lower().endswith("commands")
        shown = [
            (_link(f"{self._path} {term}", term) if is_commands else code(term), escaped(text))
            for term, text in rows
            if not term.endswith("--help")
        ]
        if shown:
            self.blocks.append(table((self._heading.lower(), "description"), shown))


def _link(path: str, text: str) -> str:
    return f"[{text}](#{path.replace(' ', '-')})"


def blocks() -> Iterator[str]:
    yield _INTRO
    first_paths: dict[click.Command, str] = {}
    for ctx in contexts(cli, "pyswarm"):
        path = ctx.command_path
        yield f"{'##' if path.count(' ') < 2 else '###'} {path}"
        first = first_paths.setdefault(ctx.command, path)
        if first == path:
            formatter = MarkdownFormatter(path)
            ctx.command.format_help(ctx, formatter)
            yield from formatter.blocks
        else:
            yield f"The same as {_link(first, first)}."
