import pytest

from core.errors import InvalidArgument
from core.settings.label_families import InvalidLabel, read_family


def number(text):
    if not text.isdigit():
        raise InvalidArgument("give a number")
    return int(text)


def read(labels):
    return read_family(labels, "pyswarm.size", {"pyswarm.size": number, "pyswarm.size.maximum": number})


def test_only_the_labels_of_the_family_are_read():
    assert read({"pyswarm.size": " 3 ", "pyswarm.other": "x", "size": "y"}) == {"pyswarm.size": 3}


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
