import pytest

from pyswarm.client.progress.older_daemons import status_from
from tests.support.data.statuses import managers_status


@pytest.fixture(params=[managers_status, status_from], ids=["manager", "daemon of 0.3.0"])
def status(request: pytest.FixtureRequest):
    """The function that makes a status from a service, its tasks and the nodes."""
    return request.param
