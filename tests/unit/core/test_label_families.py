from dataclasses import dataclass

import pytest

from core.errors import InvalidArgument, ServiceRefused
from core.model import ServiceSpec
from core.settings.label_families import Family, InvalidLabel, setting


def number(text):
    if not text.isdigit():
        raise InvalidArgument("give a number")
    return int(text)


@dataclass(frozen=True)
class Size:
    size: int = setting("pyswarm.size", number, "number", "The size.")
    maximum: int = setting("pyswarm.size.maximum", number, "number", "The largest size.", default="9")


FAMILY = Family("size", "pyswarm.size", Size, missing=("it needs a size", "pyswarm.size=3"))
read = FAMILY.read


def test_only_the_labels_of_the_family_are_read():
    assert read({"pyswarm.size": " 3 ", "pyswarm.other": "x", "size": "y"}) == Size(size=3, maximum=9)
    assert read({"pyswarm.other": "x"}) is None


@pytest.mark.parametrize("label", ["pyswarm.size.maximun", "pyswarm.size-maximum", "PySwarm.Size.Maximum"])
def test_unknown_label_gets_a_suggestion(label):
    with pytest.raises(InvalidLabel, match=r"did you mean pyswarm\.size\.maximum\?") as raised:
        read({label: "3"})
    assert raised.value.label == label


def test_common_prefix_causes_no_suggestion():
    with pytest.raises(InvalidLabel, match=r"use pyswarm\.size, pyswarm\.size\.maximum$"):
        read({"pyswarm.size.top": "3"})


def test_wrong_value_names_its_label():
    with pytest.raises(InvalidLabel, match=r"^label pyswarm\.size: give a number$"):
        read({"pyswarm.size": "many"})


def test_first_setting_is_required():
    with pytest.raises(InvalidLabel, match=r"maximum: it needs a size: add a label such as pyswarm\.size=3$"):
        read({"pyswarm.size.maximum": "4"})


@pytest.mark.parametrize(
    "labels", [{"pyswarm.size": "many"}, {"pyswarm.size.maximum": "4"}, {"pyswarm.size": "3", "pyswarm.size.top": "4"}]
)
def test_wrong_labels_are_refused_in_a_request_and_ignored_in_a_stored_spec(labels):
    with pytest.raises(ServiceRefused, match=r"^service web: label pyswarm\.size"):
        FAMILY.checked(ServiceSpec("web", labels))
    assert FAMILY.valid(labels) is None
