"""The page of commands, from their help."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator

import click

from pyswarm.cli.main import cli
from scripts.debian.man_pages import contexts
from scripts.reference.markdown import code, escaped

_INTRO = """# Commands

This page describes each flag once, and links to it from later commands. `pyswarm COMMAND --help` describes all flags
of a command, and so do the Debian package's man pages, such as `man pyswarm-service-create`."""
_Described = dict[tuple[str, str], click.Context]
"""The command that has described a flag, by the flag and its help."""


class MarkdownFormatter(click.HelpFormatter):
    """Collects the parts of a command's help, and adds its flags to `described`."""

    def __init__(self, ctx: click.Context, described: _Described) -> None:
        super().__init__(width=1000)  # click shortens the summaries of subcommands to this width
        self.blocks: list[str] = []
        self.examples: list[str] = []
        self.flags: list[str] = []
        self._ctx = ctx
        self._described = described
        self._heading = ""

    def write(self, string: str) -> None:
        """Add a line of an example, unless it has only plain names, and so repeats the heading."""
        if not re.fullmatch(r"[\w\s]+", string):
            self.examples.append(f"    {string.strip()}")

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        self.blocks.append(f"{'##' if prog.count(' ') < 2 else '###'} {code(_title(self._ctx))}")

    def write_heading(self, heading: str) -> None:
        self._heading = heading

    def write_paragraph(self) -> None:
        """Do nothing, because each block is a paragraph."""

    def write_text(self, text: str) -> None:
        for paragraph in filter(None, text.split("\n\n")):
            if paragraph.startswith("\b\n"):  # click's mark for lines that must not be wrapped
                self.blocks.append("\n".join(f"    {line}" for line in paragraph.splitlines()[1:]))
            else:
                self.blocks.append(("Filters: " if self._heading == "Filters" else "") + escaped(paragraph))

    def write_dl(self, rows: Iterable[tuple[str, str]], col_max: int = 30, col_spacing: int = 2) -> None:
        """Add the flags of a section. Lists of commands are left out, because the headings show them."""
        new, repeated = [], defaultdict(list)
        for term, text in ((term.strip(), text) for term, text in rows if "--" in term and not term.endswith("--help")):
            flag = re.findall(r"--[\w-]+", term)[0]
            first = self._creator_of(flag) or self._described.setdefault((term, text), self._ctx)
            if first is self._ctx:
                new.append(f"- {code(term)}: {escaped(text)}")
            else:
                repeated[_anchor(first)].append(flag)
        if repeated:
            new.append("- " + ", ".join(f"[{code(*flags)}](#{anchor})" for anchor, flags in repeated.items()))
        if new:
            self.flags += [f"{self._heading}:"] * (self._heading != "Options") + ["\n".join(new)]

    def _creator_of(self, flag: str) -> click.Context | None:
        """For a flag such as `update --env-add`, return the command `create` of the same group if it has `--env`."""
        if (stem := re.sub("-(add|rm)$", "", flag)) != flag:
            for ctx in self._described.values():
                if ctx.parent is self._ctx.parent and ctx.info_name == "create":
                    return ctx if any(stem in param.opts for param in ctx.command.params) else None
        return None


def _title(ctx: click.Context) -> str:
    """Return the command with its arguments."""
    pieces = [] if isinstance(ctx.command, click.Group) else ctx.command.collect_usage_pieces(ctx)
    words = " ".join([ctx.command_path.removeprefix("pyswarm "), *pieces]).replace("[OPTIONS]", "").split()
    return re.sub(r"(\S+) \[\1\.\.\.]", r"\1...", " ".join(words))


def _anchor(ctx: click.Context) -> str:
    return re.sub(r"[^\w -]", "", _title(ctx)).lower().replace(" ", "-")


def blocks() -> Iterator[str]:
    yield _INTRO
    firsts: dict[click.Command, click.Context] = {}
    described: _Described = {}
    aliases = []
    for ctx in contexts(cli, "pyswarm"):
        if (first := firsts.setdefault(ctx.command, ctx)) is ctx:
            formatter = MarkdownFormatter(ctx, described)
            ctx.command.format_help(ctx, formatter)
            yield from filter(None, [*formatter.blocks, "\n".join(formatter.examples), *formatter.flags])
        else:
            aliases.append(f"[{code(ctx.command_path.removeprefix('pyswarm '))}](#{_anchor(first)})")
    yield "## Docker's names"
    yield f"These are the same as the commands without the first word: {', '.join(aliases)}."
