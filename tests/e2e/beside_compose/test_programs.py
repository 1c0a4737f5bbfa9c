"""Real programs meet all events on both sides. A record is stored before each event, and looked up after it."""

import pytest

from tests.e2e.beside_compose.events import Event, cause
from tests.e2e.beside_compose.programs import NOTES, POSTGRES, RABBITMQ, REDIS, WORDPRESS, Program
from tests.e2e.beside_compose.sides import Compose, Side, let_node_report

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def expected_losses(program: Program, side: Side) -> list[str]:
    if program is RABBITMQ and isinstance(side, Compose):  # see "Host names" in the manual's page
        return ["jobs: new variable", "jobs: new image"]
    return []


@pytest.mark.parametrize("program", [POSTGRES, WORDPRESS, REDIS, RABBITMQ, NOTES], ids=str)
def test_program_serves_its_data_after_each_event(side: Side, program: Program) -> None:
    program.install(side)
    side.use("stacks/other-service.yaml", "compose.override.yaml")
    first_start, *later_events = Event
    assert cause(first_start, side)

    losses = []
    for event in later_events:
        record = f"before_{event.name.lower()}"
        for store in program.stores:
            store.add(side, record)
        let_node_report()
        assert cause(event, side)
        losses += [f"{store.name}: {event}" for store in program.stores if not store.has(side, record)]
    assert losses == expected_losses(program, side)
