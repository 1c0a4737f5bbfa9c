import pytest

from worker.executor.docker.config import endpoint_config
from worker.network import Attachment
from worker.network.default_route import corrections

FRONT = Attachment("front", ("10.0.1.5",), "", "10.0.1.1")
FRONT_IPV6 = Attachment("front6", ("10.0.2.5", "fd00:2::5"), "", "10.0.2.1")
BACK = Attachment("back", ("10.0.3.5",), "", "10.0.3.1", internal=True)
BACK_IPV6 = Attachment("back6", ("10.0.4.5", "fd00:4::5"), "", "10.0.4.1", internal=True)


@pytest.mark.parametrize("attachments", [(), (BACK_IPV6,), (FRONT, BACK), (FRONT, FRONT_IPV6, BACK_IPV6)])
def test_routes_stay_if_the_engine_chooses_the_right_network(attachments: tuple[Attachment, ...]) -> None:
    assert corrections(attachments) == []


def test_internal_network_has_a_lower_priority_for_the_default_route() -> None:
    assert [endpoint_config(each).get("GwPriority", 0) for each in (FRONT, BACK_IPV6)] == [0, -1]
