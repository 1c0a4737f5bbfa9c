"""The ports that `port-forward` accepts."""

import pytest

from core.errors import InvalidArgument
from pyswarm.cli.task.port_forward import parse_ports


@pytest.mark.parametrize(("text", "ports"), [("15432:5432", (15432, 5432)), ("80", (80, 80)), (":80", (0, 80))])
def test_ports_are_read(text: str, ports: tuple[int, int]):
    assert parse_ports(text) == ports


@pytest.mark.parametrize("text", ["", "x", "80:", "0:80", "80:0", "70000", "80:70000", "1:2:3", "-1", "\u0661"])
def test_invalid_ports_are_refused(text: str):
    with pytest.raises(InvalidArgument, match="write LOCAL:REMOTE, such as 15432:5432"):
        parse_ports(text)
