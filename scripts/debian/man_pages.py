"""Write a man page for each command from its help. Usage: man_pages.py FOLDER"""

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from pyswarm.cli.main import cli


class RoffFormatter(click.HelpFormatter):
    """Writes a command's help as the source of a man page, without the section NAME."""

    def write(self, string: str) -> None:
        """Write an example on a line that the command `man` does not wrap."""
        self._add(f".nf\n{_escape(string.strip())}\n.fi")

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        self._add(f".SH SYNOPSIS\n.B {_escape(prog)}\n{_escape(args)}\n.SH DESCRIPTION")

    def write_heading(self, heading: str) -> None:
        self._add(f".SH {_escape(heading.upper())}")

    def write_paragraph(self) -> None:
        self._add(".PP")

    def write_text(self, text: str) -> None:
        self._add(_escape(text))

    def write_dl(self, rows: Sequence[tuple[str, str]], col_max: int = 30, col_spacing: int = 2) -> None:
        for term, text in rows:
            self._add(f".TP\n.B {_escape(term)}\n{_escape(text)}")

    def _add(self, source: str) -> None:
        self.buffer.append(f"{source}\n")


def _escape(text: str) -> str:
    """Return the roff source that prints `text` unchanged."""
    escaped = text.replace("\\", "\\e").replace("-", "\\-").replace("'", "\\(aq")
    return "\n".join(f"\\&{line}" if line.startswith(".") else line for line in escaped.splitlines())


def contexts(command: click.Command, name: str, parent: click.Context | None = None) -> Iterator[click.Context]:
    """Yield the contexts of `command` and of all its subcommands."""
    ctx = command.context_class(command, info_name=name, parent=parent, **command.context_settings)
    yield ctx
    if isinstance(command, click.Group):
        for subcommand in command.list_commands(ctx):
            found = command.get_command(ctx, subcommand)
            if found is not None and not found.hidden:
                yield from contexts(found, subcommand, ctx)


def page(ctx: click.Context) -> str:
    name = ctx.command_path.replace(" ", "-")
    formatter = RoffFormatter()
    ctx.command.format_help(ctx, formatter)
    summary = _escape(ctx.command.get_short_help_str(100).rstrip("."))
    return f".TH {name.upper()} 1\n.nh\n.ad l\n.SH NAME\n{name} \\- {summary}\n{formatter.getvalue()}"


def main() -> None:
    for ctx in contexts(cli, "pyswarm"):
        (Path(sys.argv[1]) / f"{ctx.command_path.replace(' ', '-')}.1").write_text(page(ctx))


if __name__ == "__main__":
    main()
