"""Which states before the start an agent reports."""

import pytest

from core.model import TaskState
from tests.support.data.tasks import make_task
from tests.support.fakes.fake_executor import FakeExecutor, Script
from worker.tasks.worker import BRIEF_STATE


@pytest.mark.parametrize(("seconds", "early"), [(BRIEF_STATE / 2, []), (BRIEF_STATE * 2, [TaskState.PREPARING])])
async def test_state_before_the_start_is_reported_only_if_it_lasts(cluster, start_agent, seconds, early):
    start_agent(executor=FakeExecutor(script=lambda task: Script(prepare_delay=seconds)))
    session = await cluster.managers["m1:2377"].session()
    session.welcome()
    session.complete(make_task())
    await session.until(lambda s: any(status.state is TaskState.RUNNING for status in s.statuses().values()))
    states = [update.status.state for message in session.received for update in message.status.updates]
    assert [state for state in states if state < TaskState.STARTING] == early
