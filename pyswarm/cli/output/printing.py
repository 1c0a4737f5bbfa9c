"""Output of `ls`, `inspect` and similar commands: tables, JSON and Go templates."""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache

import click

from core.text import one_line, printable
from pyswarm.cli.output.api_fields import api_field
from pyswarm.cli.output.hints import with_hint_flags
from pyswarm.cli.output.template import Row, Template, dump_json, row_field
from pyswarm.cli.parsing.commands import for_each
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import fail_if

_MIN_COLUMN = 10
_PADDING = 3
_TABLE = "table"


@dataclass(frozen=True)
class Listing:
    headings: Mapping[str, str]
    """Maps fields to headings, in the order of the columns."""
    raw: Mapping[str, str]
    """Maps names in `--format raw` to fields; empty if the command has no format `raw`."""
    table: str = ""
    """The table's template; by default, one column for each heading."""
    quiet: str = "{{.ID}}"
    """The template of --quiet."""

    def is_table(self, template: str, quiet: bool) -> bool:
        return template.startswith(_TABLE) if template else not quiet

    def render(self, rows: Sequence[Row], template: str = "", quiet: bool = False) -> str:
        """If `quiet` is true, show only ids, except with `json` or a Go template. Raises TemplateError."""
        parsed = Template(self._template(template, quiet))
        lines = [parsed.render(row, row_field) for row in rows]
        if self.is_table(template, quiet) and not (quiet and template == _TABLE):
            lines = aligned([line.split("\t") for line in (parsed.heading(self.headings), *lines)])
        return "".join(f"{line}\n" for line in lines)

    def _template(self, template: str, quiet: bool) -> str:
        if template in ("", _TABLE):
            default = self.table or "\t".join(f"{{{{.{name}}}}}" for name in self.headings)
            return self.quiet if quiet else default
        if template == "json":
            return "{{json .}}"
        if template == "raw" and self.raw:
            lines = [f"{name}: {{{{.{field}}}}}" for name, field in self.raw.items()]
            return lines[0] if quiet else "".join(f"{line}\n" for line in lines)
        text = template.removeprefix(_TABLE).strip(" ")
        return text.replace("\\t", "\t").replace("\\n", "\n")


def aligned(cells: Sequence[Sequence[str]]) -> list[str]:
    columns = max(len(line) for line in cells) - 1
    widths = [
        max([_MIN_COLUMN, *(len(line[i]) + _PADDING for line in cells if i < len(line) - 1)]) for i in range(columns)
    ]
    return [
        "".join(text.ljust(width) for text, width in zip(line[:-1], widths, strict=False)) + line[-1] for line in cells
    ]


def print_listing(listing: Listing, rows: Sequence[Row], template: str, quiet: bool) -> None:
    click.echo(listing.render(rows, template, quiet), nl=False)


def print_text(text: str, err: bool = False) -> None:
    """Escape control characters, because the text may contain user input."""
    click.echo(printable(with_hint_flags(text)), err=err)


def print_lines(lines: Iterable[str], err: bool = False) -> None:
    """Print each item as one line, even if a user's text in it has a line feed."""
    for line in lines:
        print_text(one_line(line), err)


def print_warnings(texts: Iterable[str]) -> None:
    for text in texts:
        print_once(f"WARNING: {one_line(text)}")


@cache
def print_once(warning: str) -> None:
    """Print to standard error, unless the command has printed this text already. Services may share a problem."""
    print_text(warning, err=True)


def confirm(warning: str) -> bool:
    """Print the warning and a question. Return whether the line on standard input is `y` or `Y`."""
    click.echo(f"{warning}\nAre you sure you want to continue? [y/N] ", nl=False)
    return sys.stdin.readline().strip().lower() == "y"


def label_lines(heading: str, labels: Mapping[str, str] | None) -> Iterator[str]:
    """Yield the lines of `inspect --pretty` for labels; none if there are no labels."""
    if labels:
        yield heading
        yield from (f" - {key}={value}" if value else f" - {key}" for key, value in sorted(labels.items()))


def remove_each(client: Client, collection: str, references: Sequence[str]) -> None:
    """Remove each object, and print its reference. Raise OperationFailed at the end if a removal failed."""

    def delete(reference: str) -> None:
        client.delete(path_to(collection, reference))
        click.echo(reference)

    fail_if(for_each(references, delete))


def print_inspected(found: Sequence[object], template: str) -> None:
    """Print indented JSON if the template is empty, and compact JSON if it is `json`.

    On a terminal, control characters in the values are escaped. Pipes and files get the exact values.
    """
    if not template:
        click.echo(dump_json(found, indent=4))
    elif template == "json":
        click.echo(dump_json(found, separators=(",", ":")))
    else:
        parsed = Template(template, exact=not sys.stdout.isatty())
        shown = "".join(f"{parsed.render(item, api_field)}\n" for item in found)
        # The data of a config need not be UTF-8.
        click.echo((shown or "\n").encode(errors="surrogateescape"), nl=False)


def print_object(found: object, template: str) -> None:
    """For the template `json`, print the object itself instead of a list."""
    if template == "json":
        click.echo(dump_json(found, separators=(",", ":")))
    else:
        print_inspected([found], template)


def inspect_each[T](
    references: Sequence[str],
    get: Callable[[str], T],
    template: str,
    pretty: Callable[[T], Iterable[str]],
    is_pretty: bool,
) -> None:
    """Print the object that `get` returns for each reference. Raise OperationFailed at the end if a `get` failed.

    If `is_pretty` is true or the template is "pretty", print the lines that `pretty` returns for the object.
    """
    if is_pretty and template:
        raise click.ClickException("--format is incompatible with human friendly format")
    found: list[T] = []
    errors = for_each(references, lambda reference: found.append(get(reference)))
    if is_pretty or template == "pretty":
        for item in found:
            click.echo("\n".join(map(one_line, pretty(item))))
    else:
        print_inspected(found, template)
    fail_if(errors)
