"""The epoch tells a recovered cluster from the one that it replaces. Both have the same id and root certificate."""

import json
from typing import NamedTuple


class Epoch(NamedTuple):
    """Each forced new cluster and each restore begins an epoch. Of two epochs, the higher number wins."""

    number: int = 0
    """The time (ns) of the recovery, but more than the previous number. 0 if the cluster was never recovered."""
    founder: str = ""
    """The id of the node on which it was recovered."""
    managers: tuple[str, ...] = ()
    """The addresses (host:port) of its managers, as far as they are known."""

    def to_text(self) -> str:
        return json.dumps(self)

    @classmethod
    def from_text(cls, text: str) -> Epoch:
        """Raises ValueError."""
        match json.loads(text):
            case [int(number), str(founder), list(managers)]:
                return cls(number, founder, tuple(map(str, managers)))
        raise ValueError("not an epoch")


FIRST_EPOCH = Epoch()
