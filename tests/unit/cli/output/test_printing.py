import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyswarm.cli.output.printing import Listing, aligned
from pyswarm.cli.output.template import Row, TemplateError

LISTING = Listing({"ID": "ID", "Name": "NAME", "Image": "IMAGE"}, raw={"id": "ID", "name": "Name"})
ROWS = [Row(ID="abc", Name="web", Image="busybox:latest"), Row(ID="def", Name="a-longer-name", Image="")]


def test_columns_fit_their_content_and_have_a_minimum_width():
    assert LISTING.render(ROWS).splitlines() == [
        "ID        NAME            IMAGE",
        "abc       web             busybox:latest",
        "def       a-longer-name   ",
    ]
    assert LISTING.render([]) == "ID        NAME      IMAGE\n"


def test_format_can_be_table_json_or_raw():
    assert LISTING.render(ROWS, "table") == LISTING.render(ROWS)
    assert LISTING.render(ROWS[:1], "json") == '{"ID":"abc","Image":"busybox:latest","Name":"web"}\n'
    assert LISTING.render(ROWS[:1], "raw") == "id: abc\nname: web\n\n"


def test_only_table_templates_have_headings():
    assert LISTING.render(ROWS, "{{.Name}}\\t{{.ID}}") == "web\tabc\na-longer-name\tdef\n"
    assert LISTING.render(ROWS, "table {{.Name}}\\t{{.ID}}").splitlines()[0] == "NAME            ID"
    assert LISTING.render(ROWS, "table {{.ID}} {{.Name}}").splitlines() == ["ID NAME", "abc web", "def a-longer-name"]


def test_quiet_shows_ids_unless_a_template_is_given():
    assert LISTING.render(ROWS, quiet=True) == "abc\ndef\n"
    assert LISTING.render(ROWS, "table", quiet=True) == "abc\ndef\n"
    assert LISTING.render(ROWS, "raw", quiet=True) == "id: abc\nid: def\n"
    assert LISTING.render(ROWS, "{{.Name}}", quiet=True) == "web\na-longer-name\n"
    assert LISTING.render([], quiet=True) == ""


def test_unknown_field_is_refused():
    with pytest.raises(TemplateError, match="can't evaluate field Foo; available fields: ID, Name, Image"):
        LISTING.render(ROWS, "{{.Foo}}")


@given(st.lists(st.lists(st.text(alphabet="ab ", max_size=20), min_size=3, max_size=3), min_size=1))
def test_columns_are_aligned(cells):
    lines = aligned(cells)
    for column in range(3):
        begin = sum(max([10, *(len(line[i]) + 3 for line in cells)]) for i in range(column))
        for line, given_cells in zip(lines, cells, strict=True):
            assert line[begin : begin + len(given_cells[column])] == given_cells[column]


def test_control_characters_are_escaped_in_values_but_not_in_the_template():
    row = Row(ID="\x1b[2J", Name="\x9bA", Image="")
    assert LISTING.render([row]).splitlines()[1] == r"\x1b[2J   \x9bA     "
    assert LISTING.render([row], "\x1b[1m{{.Name}}\x1b[0m {{upper .ID}}") == "\x1b[1m\\x9bA\x1b[0m \\x1b[2J\n"
    shown = LISTING.render([row], "json")
    assert shown == '{"ID":"\\u001b[2J","Image":"","Name":"\\u009bA"}\n'
    assert json.loads(shown) == row
