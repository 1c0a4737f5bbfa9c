"""Generic resources that a node offers."""

import pytest

from core.errors import InvalidArgument
from core.model import GenericResource
from pyswarm.cli.machine.daemon import parse_generic_resources


def test_number_is_a_count_and_other_text_is_a_name() -> None:
    assert parse_generic_resources(["gpu=UUID1", "ssd=3", " gpu = UUID2 "]) == (
        GenericResource("gpu", id="UUID1"),
        GenericResource("gpu", id="UUID2"),
        GenericResource("ssd", value=3),
    )


def test_flag_accepts_several_resources() -> None:
    assert parse_generic_resources(["gpu=a,gpu=b,ssd=1"]) == parse_generic_resources(["gpu=a", "gpu=b", "ssd=1"])
    assert parse_generic_resources([]) == ()


@pytest.mark.parametrize(
    ("texts", "reason"),
    [
        (["gpu"], "write it like gpu=UUID1 or ssd=3"),
        (["=3"], "write it like"),
        (["gpu="], "write it like"),
        (["gpu=a=b"], "write it like"),
        (["gpu=a,"], "write it like"),
        (["ssd=-1"], "give a positive count"),
        (["ssd=0"], "give a positive count"),
        (["ssd=99999999999999999999"], "give a positive count"),
        (["gpu=a", "gpu=3"], "give one count, or a name for each"),
        (["ssd=1", "ssd=2"], "give one count, or a name for each"),
        (["gpu=a", "gpu=a"], "has a duplicate name"),
    ],
)
def test_invalid_resource_is_refused(texts: list[str], reason: str) -> None:
    with pytest.raises(InvalidArgument, match=reason):
        parse_generic_resources(texts)
