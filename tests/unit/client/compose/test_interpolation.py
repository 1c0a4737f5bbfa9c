import pytest

from pyswarm.client.compose.document import MAX_LENGTH, StackError, parse
from pyswarm.client.compose.interpolation import MAX_VARIABLES, Interpolation
from pyswarm.client.compose.readings import Readings

VARIABLES = {"SET": "value", "EMPTY": "", "NUMBER": "3", "MODE": "0440"}


def interpolated(text: str, like_docker: bool = False, **variables: str):
    document = parse(text, "stack.yml")[0].content
    return Interpolation({**VARIABLES, **variables}, Readings(like_docker=like_docker)).apply(document, document.place)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("$SET-x", "value-x"),
        ("${SET}x", "valuex"),
        ("a${NONE}b", "ab"),
        ("${EMPTY:-d}", "d"),
        ("${EMPTY-d}", ""),
        ("${NONE-d}", "d"),
        ("${SET:+r}${EMPTY:+r}${EMPTY+r}${NONE+r}", "rr"),
        ("${SET:?e}${EMPTY?e}", "value"),
        ("${NONE:-${SET}}", "value"),
        ("${NONE:-${ALSO:-a b}}!", "a b!"),
        ("${SET:-${MUST?be set}}", "value"),
        ("${NONE:-a-b:c/d}", "a-b:c/d"),
        ("$$SET $${SET}", "$SET ${SET}"),
        ("$(date) ^a$ $1 $SET$", "$(date) ^a$ $1 value$"),
        ("{{.Node.Hostname}}", "{{.Node.Hostname}}"),
    ],
)
@pytest.mark.parametrize("like_docker", [False, True])
def test_variables_are_replaced(text, value, like_docker):
    assert interpolated(f"a: '{text}'", like_docker)["a"] == value


@pytest.mark.parametrize("text", ["${SET", "${}", "${SET!}", "${1}"])
def test_malformed_variable_is_refused_with_its_place(text):
    with pytest.raises(
        StackError, match=r"stack\.yml:2: a\.b\[0\]: invalid interpolation format: .*a dollar sign as \$\$"
    ):
        interpolated(f"a:\n  b: ['{text}']")


@pytest.mark.parametrize(
    ("text", "message"),
    [("${NONE:?set the-tag}", "NONE is missing a value: set the-tag"), ("${NONE?}", "set it in the environment")],
)
def test_missing_required_variable_is_refused(text, message):
    with pytest.raises(StackError, match=message):
        interpolated(f"a: '{text}'")


def test_keys_stay_as_they_are():
    assert interpolated("$SET: $SET") == {"$SET": "value"}


def test_missing_variables_are_collected_with_their_places():
    document = parse("a: $ONE\nb: $ONE ${TWO} ${THREE:-}", "stack.yml")[0].content
    interpolation = Interpolation({}, Readings())
    interpolation.apply(document, document.place)
    assert [(use.name, use.place.line) for use in interpolation.missing] == [("ONE", 1), ("ONE", 2), ("TWO", 2)]


def test_value_of_a_variable_gets_the_type_that_its_key_needs():
    web = "{tty: '${T}', deploy: {replicas: $NUMBER}, configs: [{mode: $MODE}], labels: {tty: $T, n: $NUMBER}}"
    assert interpolated(f"services: {{web: {web}}}", T="true")["services"]["web"] == {
        "tty": True,
        "deploy": {"replicas": 3},
        "configs": [{"mode": "0440"}],
        "labels": {"tty": "true", "n": "3"},
    }


def test_deep_nesting_is_refused():
    with pytest.raises(StackError, match="variables are nested more than 50 levels deep"):
        interpolated("a: '" + "${A:-" * 5000 + "}" * 5000 + "'")


def test_number_of_variables_is_limited():
    interpolated("a: '" + "$SET" * MAX_VARIABLES + "'")
    for text in ("$SET" * (MAX_VARIABLES + 1), "${NONE:-}${NONE:-" * 40):
        with pytest.raises(StackError, match=r"stack\.yml:1: a: the file has more than 20000 variables"):
            interpolated(f"a: '{text}'", like_docker=True)


def test_total_length_of_the_values_is_limited():
    with pytest.raises(StackError, match=r"stack\.yml:2: b: the values of the file's variables are longer than 16 MiB"):
        interpolated("a: $LONG\nb: $LONG$LONG", LONG="x" * (MAX_LENGTH // 2))
