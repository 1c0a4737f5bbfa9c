"""Spreads the judging of a large release over several turns of the leader, so that none of them takes long."""

from collections.abc import Callable, Iterator, Sequence
from itertools import chain, islice
from operator import is_
from typing import NamedTuple

from core.limits import MANY_SERVICES
from core.model import Release, Service, ServiceSpec, StoreObject
from core.settings.releases import Progress
from manager.releases.standing import Standing
from manager.rules.releases import unpacked
from manager.state.store import View

_DECODED_IN_A_TURN = 500


class _Known(NamedTuple):
    objects: Sequence[StoreObject]
    """The service and its tasks, as they were judged."""
    standing: Standing


class Rounds:
    """Judges each service of a stack once in a round, and again when it or one of its tasks has changed.

    Between these times, a service keeps its standing. One that has changed counts as updating until it is judged.
    """

    def __init__(self) -> None:
        self._phase = ("", "")
        self._undecoded: Iterator[ServiceSpec] = iter(())
        self._known: dict[str, _Known] = {}
        self._judged_in_round: set[str] = set()
        self._left_for_round = 0
        self._left_for_changes = 0
        self.is_complete = True
        """Whether the round has reached all services."""

    def begin_turn(self, release: Release) -> None:
        if self._phase != (release.id, release.state):
            self._phase = (release.id, release.state)
            specs = unpacked(release.specs)
            self._undecoded = chain(specs.wanted.values(), specs.earlier.values())
            self._known.clear()
            self.is_complete = True
        if self.is_complete:
            self._judged_in_round.clear()
        self.is_complete = True
        self._left_for_round = self._left_for_changes = MANY_SERVICES // 2

    def decode_some(self) -> bool:
        """Decode some of the release's specs, because a step may read them all. Return whether more may be left."""
        return len(list(islice(self._undecoded, _DECODED_IN_A_TURN))) == _DECODED_IN_A_TURN

    def standing(self, view: View, service: Service, judge: Callable[[], Standing], now: int) -> Standing:
        """Return the result of `judge` if this turn has time for it, and otherwise what is known."""
        objects: list[StoreObject] = [service, *view.tasks_of_service(service.id)]
        known = self._known.get(service.id)
        if known is not None and not _are_same(known.objects, objects):
            known = None
        if service.id not in self._judged_in_round and self._left_for_round:
            self._left_for_round -= 1
        elif known is None and self._left_for_changes:
            self._left_for_changes -= 1
        else:
            self.is_complete &= service.id in self._judged_in_round
            return known.standing if known else Standing(Progress.UPDATING, active_until=now)
        self._judged_in_round.add(service.id)
        self._known[service.id] = _Known(objects, judge())
        return self._known[service.id].standing


def _are_same(some: Sequence[StoreObject], others: Sequence[StoreObject]) -> bool:
    return len(some) == len(others) and all(map(is_, some, others, strict=False))
