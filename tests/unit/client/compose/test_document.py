from itertools import pairwise

import pytest

from pyswarm.client.compose.document import MAX_DEPTH, MAX_LENGTH, Place, StackError, parse, text_of


def first(text: str, file: str):
    return parse(text, file)[0].content


def value_of(text: str):
    return first(f"key: {text}", "stack.yml")["key"]


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("yes", "yes"),
        ("NO", "NO"),
        ("on", "on"),
        ("true", True),
        ("False", False),
        ("~", None),
        ("", None),
        ("'5'", "5"),
        ("!!str 5", "5"),
        ("22:22", "22:22"),
        ("2024-01-31", "2024-01-31"),
        ("0444", 0o444),
        ("0o444", 0o444),
        ("-0x1f", -31),
        ("0X1F", 31),
        ("1e400", "1e400"),
        ("!!int '5'", 5),
        ("!!binary aGk=", "hi"),
        ("!other 010", "010"),
        ("1_000", 1000),
        ("1.10", 1.1),
        ("1.2.3", "1.2.3"),
        ("8" * 30, float("8" * 30)),
        (".inf", float("inf")),
    ],
)
def test_plain_values_are_read_as_docker_reads_them(text, value):
    found = value_of(text)
    assert (found, type(found)) == (value, type(value))


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("1.10", "1.1"),
        ("08", "8"),
        ("1e3", "1000"),
        ("1234567.5", "1.2345675e+06"),
        ("0.00001", "1e-05"),
        ("0.0001", "0.0001"),
        ("-1.5", "-1.5"),
        ("0.0", "0"),
        ("-.inf", "-Inf"),
        ("true", "true"),
        ("", ""),
    ],
)
def test_numbers_become_text_as_go_prints_them(text, shown):
    assert text_of(value_of(text)) == shown


def test_aliases_and_merge_keys_repeat_values():
    document = first("x: &x {a: 1, b: 2}\ny: &y {b: 3, c: 4}\none: {<<: *x, b: 9}\ntwo: {<<: [*x, *y]}\n", "stack.yml")
    assert (document["one"], document["two"]) == ({"a": 1, "b": 9}, {"a": 1, "b": 2, "c": 4})


def test_empty_documents_are_left_out():
    assert [item.content for item in parse("a: 1\n---\n---\nb: 2\n---\n", "stack.yml")] == [{"a": 1}, {"b": 2}]


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("[&a 1, *a, &a 2, *a]", [1, 1, 2, 2]),
        ("[&a.b/c 1, *a.b/c]", [1, 1]),
        ("[&a name, {*a : 1}]", ["name", {"name": 1}]),
        ("[--listen, :80]", ["--listen", ":80"]),
        ('{a:, "b":1}', {"a": None, "b": 1}),
    ],
)
def test_yaml_that_only_pyyaml_refuses_is_accepted(text, value):
    assert value_of(text) == value


def test_keys_and_list_items_have_their_line_numbers():
    document = first("\na:\n  - 1\n  - b: 2\n", "stack.yml")
    assert document.places["a"] == Place("stack.yml", 2)
    assert document["a"].places == [Place("stack.yml", 3), Place("stack.yml", 4)]


def test_tags_mark_values_for_removal_or_replacement():
    (document,) = parse("a: !reset null\nb: {c: !override [1], d: [!reset 1, 2]}\n", "stack.yml")
    assert document == ({"b": {"c": [1], "d": [2]}}, [("a",), ("b", "c")])


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a: 1\nb: 2\na: 3\n", "stack.yml:3: the key 'a' is already defined in line 1"),
        ("a:\n\tb: 1\n", "stack.yml:2: the line is indented with a tab: use spaces"),
        ("a:\n  b: 1\n c: 2\n", "stack.yml:3: .*check the indentation of this line"),
        ("a:\n  b:\xa01\n  c: 2\n", "stack.yml:3: line 2 has a no-break space"),
        ("a: 'b\n", "a closing quote is missing"),
        ("a: *b\n", "stack.yml:1: .*undefined alias"),
        ('a: "\\ud800"', "stack.yml:1: this is not YAML"),
        ('a: "\\UFFFFFFFF"', "stack.yml:1: this is not YAML"),
        ("[1]: 2\n", "a key must be text"),
        ("a: {<<: 5}\n", "`<<` takes a mapping"),
        ("text", "it must begin with keys such as `services:`"),
        ("a: 1\nb: \x01", "stack.yml:2: this is not YAML: control characters are not allowed"),
    ],
)
def test_malformed_file_is_refused(text, message):
    with pytest.raises(StackError, match=message):
        first(text, "stack.yml")


def nested(levels: int) -> str:
    return f"a: {'[' * levels}{']' * levels}"


def test_depth_is_limited():
    first(nested(MAX_DEPTH), "stack.yml")
    for levels in (MAX_DEPTH + 1, 100_000):
        with pytest.raises(StackError, match="nest"):
            first(nested(levels), "stack.yml")


def test_alias_to_itself_is_refused():
    with pytest.raises(StackError, match="nested more than"):
        first("a: &a [*a]", "stack.yml")


def test_repeated_aliases_are_limited():
    names = "abcdefghi"
    lines = [f"{new}: &{new} [{', '.join([f'*{old}'] * 9)}]" for old, new in pairwise(names)]
    with pytest.raises(StackError, match="repeated aliases included"):
        first("\n".join(["a: &a [1]", *lines]), "stack.yml")


def test_length_is_limited():
    with pytest.raises(StackError, match="the file is longer than 16 MiB"):
        first("#" * (MAX_LENGTH + 1), "stack.yml")


def test_length_of_repeated_aliases_is_limited():
    text = "x" * (MAX_LENGTH // 10)
    first(f"a: &a {text}\nb: [{'*a, ' * 8}]", "stack.yml")
    with pytest.raises(StackError, match=r"stack\.yml:1: the values are longer than 16 MiB, repeated aliases included"):
        first(f"a: &a {text}\nb: [{'*a, ' * 10}]", "stack.yml")
