"""Judges all paths to a node by a sample of them, so that the probes do not grow with the number of networks."""

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import NamedTuple

from worker.network.peers.frames import Frame
from worker.network.peers.link import PERIOD, Link


class Path(NamedTuple):
    node_id: str
    network_id: str


class PathGroup:
    """The plain paths to one node, or the encrypted ones. They share a UDP port, so they mostly fail together."""

    def __init__(self, link: Link) -> None:
        self.link = link
        """It counts a response on any of the paths. While it is unreachable, so are all paths."""
        self.paths: deque[Path] = deque()
        """In the order of their next probes."""
        self._broken: deque[Path] = deque()
        """The paths whose own links are unreachable, in the same order."""
        self._doubtful: dict[Path, Link] = {}
        self._last_good: list[Path] = []
        """The path that has last responded, if any. Probing it tells a broken network from a dead node."""

    @property
    def is_in_doubt(self) -> bool:
        return self.link.is_in_doubt or bool(self._doubtful)

    def follow(self, paths: Sequence[Path], links: Mapping[Path, Link]) -> None:
        """Replace the paths. New ones come first, and the others keep their order, so that each gets its turn."""
        wanted, known = set(paths), set(self.paths)
        new = [path for path in paths if path not in known]
        self.paths = deque([*new, *(path for path in self.paths if path in wanted)])
        broken = chain(self._broken, (path for path in new if not links[path].is_reachable))
        self._broken = deque(path for path in broken if path in wanted)
        self._doubtful = {path: link for path, link in self._doubtful.items() if path in wanted}
        self._last_good = [path for path in self._last_good if path in wanted]

    def next_turn(self) -> list[Path]:
        """Return the next path, and the next broken one, which would otherwise wait for all others to recover."""
        paths = [next(_in_turn(self.paths))]
        if self._broken:
            paths += [next(_in_turn(self._broken)), *self._last_good]
        return paths

    def next_sample(self, size: int) -> list[Path]:
        """Return up to `size` paths that settle the doubt."""
        # Responses from far away miss a fast period. If that added paths, the doubt would never end.
        is_failing = any(link.silence >= PERIOD for link in (self.link, *self._doubtful.values()))
        others = _in_turn(self.paths if is_failing else self._broken)
        candidates = chain(self._last_good, self._doubtful, others)
        return list(islice(_distinct(candidates), size))

    def record_round(self, seconds: float, responses: Mapping[Path, Sequence[Frame]]) -> None:
        """Record a round in which some paths were probed. `responses` has those that have responded."""
        if responses and not responses.keys() & self._last_good:
            self._last_good = [next(iter(responses))]
        frames = responses[self._last_good[0]] if responses else ()
        self.link = self.link.after(seconds, frames, has_sent_large=False, has_leader=False)

    def record_link(self, path: Path, before: Link, link: Link) -> None:
        """Record that a round has changed the path's own link from `before` to `link`."""
        if link.is_in_doubt:
            self._doubtful[path] = link
        else:
            self._doubtful.pop(path, None)
        if before.is_reachable and not link.is_reachable:
            self._broken.append(path)
        elif link.is_reachable and not before.is_reachable:
            self._broken.remove(path)


def _in_turn(paths: deque[Path]) -> Iterator[Path]:
    """Yield each path once, and move those that were taken to the end."""
    for _ in range(len(paths)):
        paths.rotate(-1)
        yield paths[-1]


def _distinct(paths: Iterator[Path]) -> Iterator[Path]:
    seen = set()
    for path in paths:
        if path not in seen:
            seen.add(path)
            yield path
