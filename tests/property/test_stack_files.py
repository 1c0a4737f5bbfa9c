"""Compose files with random texts and values are parsed, interpolated, merged and printed."""

import json
import re
from contextlib import suppress

import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from core.errors import InvalidArgument
from pyswarm.client.compose.document import Items, Place, StackError, Table, parse
from pyswarm.client.compose.interpolation import Interpolation
from pyswarm.client.compose.load import load
from pyswarm.client.compose.merge import merged
from pyswarm.client.compose.output import compose_file
from pyswarm.client.compose.readings import Readings
from tests.support.compose_files import convert
from tests.support.data.compose_forms import FORMS

PLACE = Place("stack.yml", 1)
VARIABLES = {"SET": "value", "EMPTY": ""}
TEXTS = st.text(
    st.characters(codec="utf-8", exclude_categories=["Cc", "Cn", "Cs"], include_characters="\n\t"), max_size=30
)
WORDS = st.text("ab -:/?.\n", max_size=5)


def interpolated(text: str) -> str:
    return Interpolation(VARIABLES, Readings()).apply(text, PLACE)


@given(TEXTS)
def test_escaping_dollar_signs_preserves_any_text(text):
    assert interpolated(text.replace("$", "$$")) == text


@given(st.text("$AB{}:-?+ ", max_size=40))
def test_any_text_is_interpolated_or_refused(text):
    with suppress(StackError):
        assert isinstance(interpolated(text), str)


@given(st.text("a1-:,&*!|>#%@?<'\"[]{} \n\t", max_size=60))
def test_any_text_is_parsed_or_refused(text):
    with suppress(StackError):
        assert isinstance(parse(f"services:\n  {text}", "stack.yml")[0].content, Table)


ODD_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text("a1-:=/.,$~ ", max_size=8),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.text("a:/", max_size=3), inner, max_size=2),
    max_leaves=4,
)


def with_odd_value(draw, value, odd):
    """Return `value` with `odd` in place of a random part."""
    if isinstance(value, dict | list) and value and draw(st.booleans()):
        keys = list(value) if isinstance(value, dict) else range(len(value))
        key = draw(st.sampled_from(keys))
        changed = value.copy()
        changed[key] = with_odd_value(draw, value[key], odd)
        return changed
    return odd


@given(st.data(), st.sampled_from(FORMS), ODD_VALUES)
def test_any_value_of_a_key_is_converted_or_refused(data, form, odd):
    ((key, value),) = yaml.safe_load(form).items()
    service = {"image": "x", key: with_odd_value(data.draw, value, odd)}
    with suppress(InvalidArgument):
        convert(yaml.safe_dump({"services": {"web": service}, "volumes": {"vv": None}, "networks": {"nn": None}}))


def variable(inner):
    """Return a strategy for pairs: an expression such as `${SET:-default}`, and its value."""

    def build(name: str, operator: str, default: tuple[str, str]) -> tuple[str, str]:
        value = VARIABLES.get(name)
        is_set = bool(value) if ":" in operator else value is not None
        results = ("", default[1]) if operator.endswith("+") else (default[1], value or "")
        return f"${{{name}{operator}{default[0]}}}", results[is_set]

    # Compose ends a default of several lines at a closing brace in its first line.
    inner = inner.filter(lambda default: not re.match(r".*}.*\n", default[0]))
    return st.builds(build, st.sampled_from(["SET", "EMPTY", "NONE"]), st.sampled_from([":-", "-", ":+", "+"]), inner)


def joined(parts: list[tuple[str, str]]) -> tuple[str, str]:
    return "".join(text for text, _ in parts), "".join(value for _, value in parts)


EXPRESSIONS = st.recursive(
    WORDS.map(lambda word: (word, word)) | st.sampled_from([("$$", "$"), ("${SET}", "value"), ("$NONE.", ".")]),
    lambda inner: variable(inner) | st.lists(inner, max_size=3).map(joined),
    max_leaves=8,
)


@given(EXPRESSIONS)
@example(("${SET:-${SET}\n}", "value\n}"))
def test_nested_variables_are_interpolated(expression):
    text, value = expression
    assert interpolated(text) == value


def with_places(value):
    if isinstance(value, dict):
        table = Table(PLACE)
        for key, item in value.items():
            table.put(key, with_places(item))
        return table
    if isinstance(value, list):
        items = Items(PLACE)
        for item in value:
            items.put(with_places(item))
        return items
    return value


SERVICES = st.fixed_dictionaries(
    {},
    optional={
        "user": WORDS,
        "command": st.lists(WORDS, max_size=2),
        "labels": st.dictionaries(WORDS, WORDS, max_size=3),
        "dns": st.lists(WORDS, max_size=3, unique=True),
    },
).map(with_places)


@given(SERVICES, SERVICES, SERVICES)
def test_merging_prefers_later_values_and_is_associative(one, two, three):
    both = merged(one, two)
    assert {**both, **two}.keys() == one.keys() | two.keys()
    assert both.get("user") == two.get("user", one.get("user"))
    assert both.get("command") == two.get("command", one.get("command"))
    assert both.get("labels", {}) == {**one.get("labels", {}), **two.get("labels", {})}
    assert set(both.get("dns", ())) == {*one.get("dns", ()), *two.get("dns", ())}
    assert merged(both, three) == merged(one, merged(two, three))
    assert merged(one, one) == one


@given(st.dictionaries(WORDS.filter(str.strip), TEXTS, max_size=4), st.lists(TEXTS, max_size=3))
def test_loading_a_printed_stack_returns_the_same_stack(labels, command):
    document = {"services": {"web": {"image": "x", "labels": labels, "command": command}}}
    text = json.dumps(document, ensure_ascii=False).replace("$", "$$")
    stack = load(["-"], {}, text)
    assert stack.services["web"]["labels"] == labels
    assert load(["-"], {}, compose_file(stack, escape=True)).services == stack.services
