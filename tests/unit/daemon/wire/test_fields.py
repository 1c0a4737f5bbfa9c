import pytest

from core.errors import InvalidArgument
from core.model import Role
from pyswarm.daemon.wire.fields import Fields, is_zero
from pyswarm.daemon.wire.names import ROLES


def test_keys_ignore_case_and_the_last_duplicate_wins():
    fields = Fields({"name": "a", "NAME": "b"})
    assert fields.text("Name") == "b"


def test_null_means_absent():
    fields = Fields({"S": None, "N": None, "L": None, "O": None, "B": None, "C": None})
    assert fields.text("S") == ""
    assert fields.maybe_integer("N") is None
    assert fields.texts("L") == ()
    assert fields.labels("O") == {}
    assert fields.maybe_flag("B") is None
    assert fields.child("C") is None
    fields.refuse_others()


@pytest.mark.parametrize("value", [None, False, 0, 0.0, "", [], {}, {"a": None, "b": {"c": []}}])
def test_unsupported_key_may_have_a_zero_value(value):
    assert is_zero(value)
    Fields({"K": value}).refuse("K", "Absent")
    Fields({"K": value}).refuse_others()


@pytest.mark.parametrize("value", [True, 1, "x", [0], [{}], {"a": {"b": 1}}])
def test_error_for_an_unsupported_key_shows_its_path(value):
    inner = Fields({"Outer": {"K": value}}).child("Outer")
    assert inner is not None
    with pytest.raises(InvalidArgument, match=r"^Outer\.K is not supported by pyswarm yet$"):
        inner.refuse("K")


def test_error_for_a_number_out_of_range_shows_the_range():
    with pytest.raises(InvalidArgument, match=r"^RestartPolicy\.Delay cannot be negative$"):
        Fields({"Delay": -1}, "RestartPolicy").integer("Delay")
    with pytest.raises(InvalidArgument, match=r"^Swappiness must be between -1 and 100$"):
        Fields({"Swappiness": -2}).integer("Swappiness", -1, 100)


@pytest.mark.parametrize(
    ("read", "value"),
    [
        (lambda fields: fields.text("K"), 1),
        (lambda fields: fields.text("K"), "\ud800"),
        (lambda fields: fields.flag("K"), 1),
        (lambda fields: fields.integer("K"), True),
        (lambda fields: fields.integer("K"), 1.0),
        (lambda fields: fields.integer("K"), "1"),
        (lambda fields: fields.integer("K"), -1),
        (lambda fields: fields.integer("K", high=65535), 65536),
        (lambda fields: fields.number("K"), "1"),
        (lambda fields: fields.number("K"), 10**400),
        (lambda fields: fields.texts("K"), "text"),
        (lambda fields: fields.texts("K"), [1]),
        (lambda fields: fields.text_lists("K"), ["text"]),
        (lambda fields: fields.text_lists("K"), [[1]]),
        (lambda fields: fields.labels("K"), ["a=b"]),
        (lambda fields: fields.labels("K"), {"a": 1}),
        (lambda fields: fields.labels("K"), {"\udfff": ""}),
        (lambda fields: fields.child("K"), []),
        (lambda fields: fields.children("K"), {}),
        (lambda fields: fields.children("K"), [1]),
        (lambda fields: fields.choice("K", ROLES, Role.WORKER), "king"),
    ],
)
def test_error_for_an_invalid_value_shows_the_key(read, value):
    with pytest.raises(InvalidArgument, match="K"):
        read(Fields({"K": value}))


@pytest.mark.parametrize("value", [None, 1, "x", [], True])
def test_value_that_is_not_an_object_is_refused(value):
    with pytest.raises(InvalidArgument, match="must be a JSON object"):
        Fields(value)
