"""pyswarm corrects defects of the Raft library pysyncobj. If a correction is disabled, the defect returns.

docs/internals/raft.md explains the ids of the defects.
"""

from pathlib import Path

import pytest

from tests.support.raft_sim.broken import FUZZED_RULES, RULES, Patch, without
from tests.support.raft_sim.fuzz import run_seed
from tests.support.raft_sim.invariants import Violation
from tests.support.raft_sim.member import Member
from tests.support.raft_sim.other_defects import OTHERS
from tests.support.raft_sim.reproduced_defects import REPRODUCED, Scenario
from tests.support.raft_sim.simulated import simulated
from tests.support.raft_sim.stage import Stage
from tests.support.raft_sim.stock import StockMember

SCENARIOS = REPRODUCED | OTHERS
SEED = 1
SEEDS = range(5)
"""The seeds of the fuzz test.

If a patch disables a rule of the Raft package, such as "each request is applied once", at least one seed must fail.
"""


def run_scenario(scenario: Scenario, folder: Path, kind: type[Member] | type[StockMember]) -> None:
    setup = SCENARIOS[scenario]
    with simulated(SEED, folder, setup.members, setup.batch, setup.timing, kind=kind) as world:
        scenario(Stage(world))


def scenarios_of(rule: str) -> list[Scenario]:
    return [scenario for scenario in SCENARIOS if scenario.__name__.startswith(rule.split()[0] + "_")]


def finds_defect(scenario: Scenario, folder: Path) -> bool:
    try:
        run_scenario(scenario, folder, Member)
    except Violation as violation:
        print(f"{scenario.__name__}: {violation}")
        return True
    return False


def fails(seed: int, folder: Path) -> bool:
    try:
        run_seed(seed, folder)
    except Violation as violation:
        print(f"seed {seed}: {violation}")
        return True
    return False


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
def test_defect_is_corrected(scenario: Scenario, tmp_path: Path) -> None:
    run_scenario(scenario, tmp_path, Member)


@pytest.mark.parametrize("scenario", REPRODUCED, ids=lambda scenario: scenario.__name__)
def test_stock_pysyncobj_has_the_defect(scenario: Scenario, tmp_path: Path) -> None:
    with pytest.raises(Violation) as violation:
        run_scenario(scenario, tmp_path, StockMember)
    print(violation.value)


@pytest.mark.parametrize("rule", RULES)
@pytest.mark.slow
def test_defect_returns_if_its_correction_is_disabled(rule: str, tmp_path: Path) -> None:
    with without(RULES[rule]):
        assert any(finds_defect(scenario, tmp_path / scenario.__name__) for scenario in scenarios_of(rule))


@pytest.mark.parametrize("patches", FUZZED_RULES.values(), ids=FUZZED_RULES.keys())
@pytest.mark.slow
def test_fuzz_test_fails_if_a_rule_is_disabled(patches: tuple[Patch, ...], tmp_path: Path) -> None:
    with without(patches):
        assert any(fails(seed, tmp_path / str(seed)) for seed in SEEDS)


def test_every_scenario_belongs_to_a_correction() -> None:
    covered = {scenario for rule in RULES for scenario in scenarios_of(rule)}
    assert covered == set(SCENARIOS)
